package server

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// startStoppableServer is like startServer for a server that exits during the test.
// signal starts a graceful shutdown. exited waits for Run to return and returns its error.
func startStoppableServer(t *testing.T, cfg Config) (s *testServer, signal func(), exited func() error) {
	t.Helper()
	cfg.Log = slog.New(slog.DiscardHandler)
	server, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	token, err := server.FirstToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	listeners := Listeners{Agents: listen(t), Operators: listen(t)}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- server.Run(ctx, listeners) }()
	exited = sync.OnceValue(func() error { return <-done })
	t.Cleanup(func() { _ = exited() })
	s = &testServer{
		Server: server, t: t, token: token,
		agentURL: "https://" + listeners.Agents.Addr().String(), operatorURL: "http://" + listeners.Operators.Addr().String(),
	}
	s.awaitReadiness(http.StatusOK)
	return s, cancel, exited
}

// awaitReadiness waits until /readyz returns status on both listeners.
func (s *testServer) awaitReadiness(status int) {
	s.t.Helper()
	client := s.client(http1, nil)
	wait.For(s.t, "readiness", func() error {
		for _, url := range []string{s.agentURL, s.operatorURL} {
			if got := s.send(client, "GET", url+api.Readyz.Path, "", nil); got.StatusCode != status {
				return fmt.Errorf("%s = %d, want %d", url, got.StatusCode, status)
			}
		}
		return nil
	})
}

func TestDrainingServerFinishesRequests(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	cfg := Config{
		DataDir: t.TempDir(), Database: storetest.MigratedPostgres(t), Storage: t.TempDir(),
		SecretKeyFile: filepath.Join(t.TempDir(), "key"), ShutdownDelay: 3 * time.Second,
	}
	key := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("k"), 32))
	if err := os.WriteFile(cfg.SecretKeyFile, []byte(key+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, signal, exited := startStoppableServer(t, cfg)
	cfg.DataDir, cfg.ShutdownDelay = t.TempDir(), 0
	b := startServer(t, cfg)
	b.awaitReadiness(http.StatusOK)

	body, bodyWriter := io.Pipe()
	slow, err := http.NewRequestWithContext(t.Context(), "POST", a.operatorURL+"/api/v1/join-tokens", body)
	if err != nil {
		t.Fatal(err)
	}
	slow.Header.Set("Authorization", "Bearer "+a.token)
	signal()
	a.awaitReadiness(http.StatusServiceUnavailable)
	if got := a.asAdmin("GET", api.GetStatus.Path, ""); got.StatusCode != http.StatusOK || !got.Close {
		t.Errorf("while draining: status = %d, connection closed = %v; want 200 and true", got.StatusCode, got.Close)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		<-a.stopping
		time.Sleep(shutdownTimeout + time.Second) // longer than a server waits if no other is online
		io.WriteString(bodyWriter, "{}")
		bodyWriter.Close()
	})
	res, err := http.DefaultClient.Do(slow)
	if err != nil {
		t.Fatalf("slow request: %v", err)
	}
	res.Body.Close()
	if err := exited(); err != nil || res.StatusCode != http.StatusCreated || !b.svc.Membership.IsLeader() {
		t.Errorf("Run() = %v, slow request = %d, other server leads = %v; want nil, 201 and true",
			err, res.StatusCode, b.svc.Membership.IsLeader())
	}
}

func TestDatabaseOutagesCauseOnly503(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	proxy := storetest.NewProxy(t, storetest.MigratedPostgres(t))
	s := startServer(t, Config{Database: proxy.URL})
	_, certificate := s.join("web")
	node := s.client(http2, certificate)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var succeeded atomic.Int64
	for _, request := range []func() response{
		func() response { return s.asAdmin("GET", "/api/v1/nodes", "") },
		func() response { return s.asAdmin("GET", "/metrics", "") },
		func() response { return s.asAdmin("POST", "/api/v1/join-tokens", `{}`) },
		func() response {
			return s.asAdmin("POST", "/api/v1/commands", `{"node": "web", "kind": "diagnostics", "payload": {}}`)
		},
		func() response {
			return s.send(node, "POST", s.agentURL+api.Heartbeat.Path, heartbeatJSON, http.Header{"X-Agent-Session": {"e1.1.r1"}})
		},
	} {
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				if got := request(); got.StatusCode < 300 {
					succeeded.Add(1)
				} else if got.StatusCode != http.StatusServiceUnavailable || got.Header.Get("Retry-After") == "" {
					t.Errorf("%s = %d %s, want success or 503 with Retry-After", got.Request.URL.Path, got.StatusCode, got.body)
				}
			}
		})
	}
	for _, fail := range []func() (restore func()){proxy.Disconnect, proxy.Partition, proxy.Disconnect, proxy.Disconnect} {
		want := succeeded.Load() + 20
		wait.For(t, "requests to succeed", func() error {
			if succeeded.Load() < want || !s.svc.Membership.IsLeader() {
				return errors.New("not recovered")
			}
			return nil
		})
		restore := fail()
		s.awaitReadiness(http.StatusServiceUnavailable)
		s.asAdmin("GET", "/api/v1/nodes", "").wantError(t, "during the outage", api.Unavailable)
		restore()
		s.awaitReadiness(http.StatusOK)
	}
}

func TestCommandsDoNotExpireDuringDatabaseOutage(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	var offset atomic.Int64
	proxy := storetest.NewProxy(t, storetest.MigratedPostgres(t))
	s := startServer(t, Config{
		Database: proxy.URL, Clock: func() time.Time { return time.Now().Add(time.Duration(offset.Load())) },
	})
	_, certificate := s.join("web")
	var acked, ignored api.CommandStatus
	for _, c := range []*api.CommandStatus{&acked, &ignored} {
		s.asAdmin("POST", "/api/v1/commands", `{"node": "web", "kind": "diagnostics", "payload": {}, "expires_in_s": 60}`).
			decode(t, 201, c)
	}
	reconnect := proxy.Disconnect()
	s.awaitReadiness(http.StatusServiceUnavailable)
	offset.Add(int64(2 * time.Minute))
	reconnect()
	s.awaitReadiness(http.StatusOK)

	ack := func(id string) response {
		if err := s.svc.Commands.Expire(t.Context()); err != nil {
			t.Fatal(err)
		}
		return s.send(s.client(http2, certificate), "POST", s.agentURL+"/agent/v1/commands/"+id+"/ack",
			`{"capabilities": ["`+strings.Join(api.Capabilities(), `", "`)+`"]}`, http.Header{"X-Agent-Session": {"e1.1.r1"}})
	}
	ack(acked.ID).decode(t, 200, &api.AckResponse{})
	offset.Add(int64(time.Minute))
	ack(ignored.ID).wantError(t, "a minute after the outage", api.CommandExpired)
}

func TestServerExitsIfRestoredWhileDisconnected(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	url := storetest.Postgres(t)
	proxy := storetest.NewProxy(t, url)
	cfg := Config{DataDir: t.TempDir(), Database: proxy.URL}
	s, _, exited := startStoppableServer(t, cfg)
	var archive bytes.Buffer
	if _, err := Backup(t.Context(), cfg, &archive, ""); err != nil {
		t.Fatal(err)
	}
	reconnect := proxy.Disconnect()
	_, err := Restore(t.Context(), Config{DataDir: t.TempDir(), Database: url}, &archive, RestoreOptions{Replace: true})
	if err != nil {
		t.Fatal(err)
	}
	reconnect()
	if err := s.store.View(t.Context(), func(*store.Tx) error { return nil }); !errors.Is(err, api.Unavailable) {
		t.Errorf("View() after the restore = %v, want unavailable", err)
	}
	if err := exited(); !errors.Is(err, store.ErrDatabaseChanged) {
		t.Errorf("Run() = %v, want ErrDatabaseChanged", err)
	}
}
