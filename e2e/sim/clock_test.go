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
func TestAgentToleratesClockSkew(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, skew := range map[string]time.Duration{
		"30 years behind": -30 * 365 * day, "10 minutes behind": -10 * time.Minute, "3 seconds behind": -3 * time.Second,
		"10 hours ahead": 10 * time.Hour, "2 years ahead": 2 * 365 * day,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{Clock: func() time.Time { return time.Now().Add(skew) }})
				p := sc.StartAgent(cfg)
				time.Sleep(time.Minute)
				n := sc.Node("web-1")
				cond := conditionOf(t, n, api.ConditionClock)
				if n.ClockSkewS == nil || *n.ClockSkewS != int64(skew/time.Second) || (cond.Status == api.ConditionTrue) != (skew.Abs() <= api.MaxSkew) {
					t.Errorf("operators are told %+v", cond)
				}
				startBy := time.Now().Add(time.Minute)
				c := simcluster.Must(sc, api.SendCommand, api.SendCommandRequest{
					WriteOptions: api.WriteOptions{Wait: 10}, Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`), StartBy: &startBy,
				})
				if c.Reason == "start_deadline_exceeded" || !c.State.Terminal() {
					t.Errorf("a command is %s, %s", c.State, c.Reason)
				}
				p.Stop()
				sc.StopServer()
				time.Sleep(14 * time.Hour) // past the half of the certificate's life
				sc.StartServer()
				sc.StartAgent(cfg)
				time.Sleep(time.Minute)
				if n := sc.Node("web-1"); n.Presence != api.Online || time.Until(*n.CertificateExpiresAt) < 23*time.Hour {
					t.Errorf("after half a day it is %s, and its certificate ends at %v", n.Presence, n.CertificateExpiresAt)
				}
			})
		})
	}
}

// Who stands in the way cannot set an agent's clock with an answer that was
// given before, and so have it take a certificate that has expired.
func TestReplayedTrustDocumentCannotSetClock(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		faults, replays := faultnet.New(), 0
		t.Cleanup(faults.Close)
		faults.Inject(api.GetTrust, func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			r.URL.RawQuery = "nonce=before"
			resp, err := next.RoundTrip(r)
			if err != nil {
				panic(http.ErrAbortHandler) // the agent dials no more for a while
			}
			replays++
			defer resp.Body.Close()
			w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
			if _, err := io.Copy(w, resp.Body); err != nil {
				t.Error(err)
			}
		})
		token := simcluster.Must(sc, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
		cfg := agent.Config{
			StateDir: filepath.Join(t.TempDir(), "state"), Dial: sc.DialFromAgent, WrapTransport: faults.Wrap, Log: sc.Log,
			Clock: func() time.Time { return time.Now().AddDate(2, 0, 0) },
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		joined, err := agent.Join(ctx, cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
		if joined.NodeID != "" || err == nil || replays == 0 {
			t.Errorf("joined as %+v, %v, and was told an old time %d times", joined, err, replays)
		}
	})
}

// A machine that slept finds that time has passed, though no timer did: it
// renews within a minute, also what has expired meanwhile.
func TestCertificateRenewedAfterSuspend(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{Clock: sc.Now})
		sc.StartAgent(cfg)
		night := 13*time.Hour + 15*time.Minute // past every node's half life
		for _, suspended := range []time.Duration{0, night, night, -2 * time.Hour, 30 * time.Hour, 6 * 24 * time.Hour} {
			sc.ClockOffset.Add(int64(suspended))
			time.Sleep(time.Minute)
			n := sc.Node("web-1")
			if remaining := n.CertificateExpiresAt.Sub(sc.Now()); n.Presence != api.Online || remaining < 12*time.Hour {
				t.Errorf("a minute after %v it is %s, and its certificate holds for %v", suspended, n.Presence, remaining)
			}
		}
	})
}

// A certificate that ends while the server is away is renewed when it is back.
func TestCertificateExpiresDuringOutage(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{Clock: sc.Now})
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.StopServer()
		sc.ClockOffset.Add(int64(api.CertificateTTL))
		time.Sleep(10 * time.Minute)
		sc.StartServer()
		time.Sleep(time.Minute)
		if n := sc.Node("web-1"); n.Presence != api.Online || n.CertificateExpiresAt.Sub(sc.Now()) < 23*time.Hour {
			t.Errorf("it is %s, and its certificate ends at %v", n.Presence, n.CertificateExpiresAt)
		}
	})
}

// Whatever a server says for a while, a node stays who it is: it may be one that
// was restored, or not be well. Only node_revoked is for good.
func TestAgentKeepsIdentityAfterServerErrors(t *testing.T) {
	t.Parallel()
	bodies := map[api.Code]string{"of_a_newer_server": `{"code": "of_a_newer_server", "status": 403, "action": "stop", "detail": "out"}`}
	for _, code := range []api.Code{api.NodeUnknown, api.CertificateInvalid, api.NotOwner, api.NotFound, api.CommandLost, api.Internal} {
		body, err := json.Marshal(api.Errorf(code, "not now"))
		if err != nil {
			t.Fatal(err)
		}
		bodies[code] = string(body)
	}
	for code, body := range bodies {
		t.Run(string(code), func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, joined := sc.Join("web-1", agent.Config{})
				cfg, faults := sc.InjectFaults(cfg)
				p := sc.StartAgent(cfg)
				time.Sleep(time.Minute)
				status := code.Status()
				if code.Description() == "" {
					status = http.StatusForbidden
				}
				for _, endpoint := range api.AgentEndpoints {
					faults.Inject(endpoint, faultnet.Respond(status, "application/problem+json", body))
				}
				time.Sleep(10 * time.Minute)
				faults.Reset()
				time.Sleep(api.SlowRetryInterval + 30*time.Second)
				select {
				case <-p.Done:
					t.Errorf("the agent ended with %v", p.Stop())
				default:
				}
				if n := sc.Node("web-1"); n.Presence != api.Online || n.ID != joined.NodeID {
					t.Errorf("it is %s", n.Presence)
				}
				sc.ExpectAck("web-1", "after all", 10*time.Second)
			})
		})
	}
}
