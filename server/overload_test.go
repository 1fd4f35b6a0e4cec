package server

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
)

// flood fills client's concurrency slots and its queue, so that its next request is
// rejected at once as overloaded. The returned function ends the flood.
func flood(t *testing.T, l *admission.Limiter, client string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range admission.ClientSlots + admission.MaxQueued {
		wg.Go(func() {
			for ctx.Err() == nil {
				if slot, err := l.Acquire(ctx, client); err == nil {
					<-ctx.Done()
					admission.ReleaseSlot(slot)
				}
			}
		})
	}
	for l.Stats().Queued < admission.MaxQueued {
		runtime.Gosched()
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (r response) wantOverloaded(t *testing.T, what string) {
	t.Helper()
	r.wantError(t, what, api.Overloaded)
	if seconds, err := strconv.Atoi(r.Header.Get("Retry-After")); err != nil || seconds < 1 {
		t.Errorf("%s: Retry-After = %q, want a delay", what, r.Header.Get("Retry-After"))
	}
}

func TestOverloadShedsOnlyTheFloodingClient(t *testing.T) {
	t.Parallel()
	var clockOffset atomic.Int64
	s := startServer(t, Config{
		AllowSigned: true, Clock: func() time.Time { return time.Now().Add(time.Duration(clockOffset.Load())) },
	})
	limiters := s.svc.Limiters
	id, certificate := s.join("noisy")
	_, otherCertificate := s.join("quiet")
	noisy, quiet := s.client(http2, certificate), s.client(http2, otherCertificate)
	const body = `{"cpu_cores": 1, "mem_bytes": 1, "disk_bytes": 1}`
	heartbeat := func(c *http.Client) response { return s.send(c, "POST", s.agentURL+api.Heartbeat.Path, body, nil) }
	get := func(path, token string) response {
		return s.send(http.DefaultClient, "GET", s.operatorURL+path, "", http.Header{"Authorization": {"Bearer " + token}})
	}

	// One node floods the server.
	heartbeat(noisy).decode(t, 200, new(any))
	if err := s.svc.Presence.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	stop := flood(t, &limiters.Heartbeat, id)
	got, signed := s.sendAndVerifySignature(s.client(http2, nil),
		s.sign(certificate, "POST", api.Heartbeat.Path, body))
	if got.wantOverloaded(t, "signed heartbeat"); !signed {
		t.Error("the response to a shed request is not signed")
	}
	for range 2 {
		clockOffset.Add(int64(20 * time.Second))
		heartbeat(noisy).wantOverloaded(t, "heartbeat of the flooding node")
		heartbeat(quiet).decode(t, 200, new(any))
	}
	var status api.Status
	get(api.GetStatus.Path, s.token).decode(t, 200, &status)
	if status.Nodes[api.Online] != 2 || status.HeartbeatIntervalS != 10 {
		t.Errorf("status = %+v, want 2 online nodes and an interval of 10 s", status)
	}
	stop()
	heartbeat(noisy).decode(t, 200, new(any))

	// One operator token floods the server.
	var token api.CreatedOperatorToken
	s.asAdmin("POST", api.CreateOperatorToken.Path, `{"name": "ci", "scope": "read"}`).decode(t, 201, &token)
	get(api.GetStatus.Path, token.Token).decode(t, 200, new(any))
	stop = flood(t, &limiters.Operator, token.ID)
	get(api.GetStatus.Path, token.Token).wantOverloaded(t, "flooding token")
	get(api.GetStatus.Path, s.token).decode(t, 200, new(any))
	stop()

	// Anonymous requests flood the server from an address that valid clients also use.
	stop = flood(t, &limiters.Anonymous, "127.0.0.1")
	get(api.GetStatus.Path, "bkn_op_guess").wantOverloaded(t, "invalid token")
	s.send(s.client(http2, nil), "POST", s.agentURL+api.Join.Path, "{}", nil).wantOverloaded(t, "join")
	for _, path := range []string{api.Healthz.Path, api.Readyz.Path} {
		get(path, "").decode(t, 200, new(any))
	}
	heartbeat(quiet).decode(t, 200, new(any))
	values := s.scrape().values
	stop()
	for class, want := range map[string]float64{"heartbeat": 3, "operator": 1, "anonymous": 2} {
		if got := values[fmt.Sprintf("beckon_shed_requests_total{class=%q}", class)]; got < want {
			t.Errorf("shed %s requests = %v, want at least %v", class, got, want)
		}
	}
}

func TestEveryKindOfClientIsThrottled(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	limiters := s.svc.Limiters
	id, certificate := s.join("web")
	revokedID, revokedCertificate := s.join("revoked")
	s.mustSucceed("POST", "/api/v1/nodes/revoked/revoke", "")
	var token api.CreatedOperatorToken
	s.asAdmin("POST", api.CreateOperatorToken.Path, `{"name": "ci", "scope": "read"}`).decode(t, 201, &token)
	header := http.Header{"Authorization": {"Bearer " + token.Token}}
	s.send(http.DefaultClient, "GET", s.operatorURL+api.GetStatus.Path, "", header).decode(t, 200, new(any))
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for _, tt := range []struct {
		name        string
		limiter     *admission.Limiter
		id          string
		client      *http.Client
		method, url string
	}{
		{"heartbeat", &limiters.Heartbeat, id, s.client(http2, certificate), "POST", s.agentURL + api.Heartbeat.Path},
		{"stream", &limiters.Agent, id, s.client(http2, certificate), "GET", s.agentURL + api.Stream.Path},
		{
			"revoked", &limiters.Agent, revokedID, s.client(http2, revokedCertificate),
			"GET", s.agentURL + api.Stream.Path,
		},
		{"token", &limiters.Operator, token.ID, http.DefaultClient, "GET", s.operatorURL + api.GetStatus.Path},
		{"join", &limiters.Anonymous, "127.0.0.1", s.client(http2, nil), "POST", s.agentURL + api.Join.Path},
		{"registry", &limiters.Anonymous, "127.0.0.1", http.DefaultClient, "GET", s.operatorURL + "/v2/"},
	} {
		for range admission.ClientBurst + admission.ClientRate*int(admission.MaxWait.Seconds()) {
			tt.limiter.Throttle(canceled, tt.id) // uses up the limit without waiting
		}
		ctx, cancel := context.WithCancel(t.Context())
		req, err := http.NewRequestWithContext(ctx, tt.method, tt.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header = header
		go func() {
			defer cancel()
			if resp, err := tt.client.Do(req); err == nil {
				resp.Body.Close()
			}
		}()
		for tt.limiter.Stats().Queued == 0 && ctx.Err() == nil {
			runtime.Gosched()
		}
		if ctx.Err() != nil {
			t.Errorf("%s: the request did not wait for the rate limit", tt.name)
		}
		for cancel(); tt.limiter.Stats().Queued > 0; {
			runtime.Gosched()
		}
	}
}

func TestPerNodeMetricsCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{NoPerNodeMetrics: true})
	s.populateFleet()
	scraped := s.scrape()
	for name, labels := range scraped.labels {
		if slices.Contains(labels, "node") && !strings.HasPrefix(name, "beckon_database_") {
			t.Errorf("%s has a series for each node", name)
		}
	}
	if got := scraped.values[`beckon_nodes{presence="online",status="active"}`]; got != 2 {
		t.Errorf("online nodes = %v, want 2", got)
	}
}
