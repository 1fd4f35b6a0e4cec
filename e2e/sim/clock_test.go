package sim

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// A machine whose clock is wrong joins, works and renews like any other.
func TestWrongClock(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, wrong := range map[string]time.Duration{
		"30 years behind": -30 * 365 * day, "10 minutes behind": -10 * time.Minute, "3 seconds behind": -3 * time.Second,
		"10 hours ahead": 10 * time.Hour, "2 years ahead": 2 * 365 * day,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, _ := w.Join("web-1", agent.Config{Clock: func() time.Time { return time.Now().Add(wrong) }})
				p := w.StartAgent(cfg)
				time.Sleep(time.Minute)
				n := w.Node("web-1")
				right := conditionOf(t, n, api.ConditionClock)
				if n.ClockSkewS == nil || *n.ClockSkewS != int64(wrong/time.Second) || (right.Status == api.ConditionTrue) != (wrong.Abs() <= api.MaxSkew) {
					t.Errorf("operators are told %+v", right)
				}
				soon := time.Now().Add(time.Minute)
				c := simcluster.Must(w, api.SendCommand, api.SendCommandRequest{
					WriteOptions: api.WriteOptions{Wait: 10}, Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`), StartBy: &soon,
				})
				if c.Reason == "start_deadline_exceeded" || !c.State.Terminal() {
					t.Errorf("a command is %s, %s", c.State, c.Reason)
				}
				p.Stop()
				w.StopServer()
				time.Sleep(14 * time.Hour) // past the half of the certificate's life
				w.StartServer()
				w.StartAgent(cfg)
				time.Sleep(time.Minute)
				if n := w.Node("web-1"); n.Presence != api.Online || time.Until(*n.CertificateExpiresAt) < 23*time.Hour {
					t.Errorf("after half a day it is %s, and its certificate ends at %v", n.Presence, n.CertificateExpiresAt)
				}
			})
		})
	}
}

// Who stands in the way cannot set an agent's clock with an answer that was
// given before, and so have it take a certificate that has expired.
func TestTimeThatWasRepeated(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		way, repeated := faultnet.New(), 0
		t.Cleanup(way.Close)
		way.Inject(api.GetTrust, func(out http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			r.URL.RawQuery = "nonce=before"
			answer, err := next.RoundTrip(r)
			if err != nil {
				panic(http.ErrAbortHandler) // the agent dials no more for a while
			}
			repeated++
			defer answer.Body.Close()
			out.Header().Set("Content-Type", answer.Header.Get("Content-Type"))
			if _, err := io.Copy(out, answer.Body); err != nil {
				t.Error(err)
			}
		})
		token := simcluster.Must(w, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
		cfg := agent.Config{
			StateDir: filepath.Join(t.TempDir(), "state"), Dial: w.DialFromAgent, WrapTransport: way.Wrap, Log: w.Log,
			Clock: func() time.Time { return time.Now().AddDate(2, 0, 0) },
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		joined, err := agent.Join(ctx, cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
		if joined.NodeID != "" || err == nil || repeated == 0 {
			t.Errorf("joined as %+v, %v, and was told an old time %d times", joined, err, repeated)
		}
	})
}

// A machine that slept finds that time has passed, though no timer did: it
// renews within a minute, also what has expired meanwhile.
func TestSuspend(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{Clock: w.Now})
		w.StartAgent(cfg)
		night := 13*time.Hour + 15*time.Minute // past every node's half life
		for _, slept := range []time.Duration{0, night, night, -2 * time.Hour, 30 * time.Hour, 6 * 24 * time.Hour} {
			w.ClockOffset.Add(int64(slept))
			time.Sleep(time.Minute)
			n := w.Node("web-1")
			if left := n.CertificateExpiresAt.Sub(w.Now()); n.Presence != api.Online || left < 12*time.Hour {
				t.Errorf("a minute after %v it is %s, and its certificate holds for %v", slept, n.Presence, left)
			}
		}
	})
}

// A certificate that ends while the server is away is renewed when it is back.
func TestExpiryWhileTheServerIsAway(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{Clock: w.Now})
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		w.StopServer()
		w.ClockOffset.Add(int64(api.CertificateTTL))
		time.Sleep(10 * time.Minute)
		w.StartServer()
		time.Sleep(time.Minute)
		if n := w.Node("web-1"); n.Presence != api.Online || n.CertificateExpiresAt.Sub(w.Now()) < 23*time.Hour {
			t.Errorf("it is %s, and its certificate ends at %v", n.Presence, n.CertificateExpiresAt)
		}
	})
}

// Whatever a server says for a while, a node stays who it is: it may be one that
// was restored, or not be well. Only node_revoked is for good.
func TestRefusalsThatPass(t *testing.T) {
	t.Parallel()
	refusals := map[api.Code]string{"of_a_newer_server": `{"code": "of_a_newer_server", "status": 403, "action": "stop", "detail": "out"}`}
	for _, code := range []api.Code{api.NodeUnknown, api.CertificateInvalid, api.NotOwner, api.NotFound, api.CommandLost, api.Internal} {
		text, err := json.Marshal(api.Errorf(code, "not now"))
		if err != nil {
			t.Fatal(err)
		}
		refusals[code] = string(text)
	}
	for code, text := range refusals {
		t.Run(string(code), func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, joined := w.Join("web-1", agent.Config{})
				cfg, way := w.InjectFaults(cfg)
				p := w.StartAgent(cfg)
				time.Sleep(time.Minute)
				status := code.Status()
				if code.Description() == "" {
					status = http.StatusForbidden
				}
				for _, call := range api.AgentEndpoints {
					way.Inject(call, faultnet.Respond(status, "application/problem+json", text))
				}
				time.Sleep(10 * time.Minute)
				way.Reset()
				time.Sleep(api.SlowRetryInterval + 30*time.Second)
				select {
				case <-p.Done:
					t.Errorf("the agent ended with %v", p.Stop())
				default:
				}
				if n := w.Node("web-1"); n.Presence != api.Online || n.ID != joined.NodeID {
					t.Errorf("it is %s", n.Presence)
				}
				w.ExpectAck("web-1", "after all", 10*time.Second)
			})
		})
	}
}
