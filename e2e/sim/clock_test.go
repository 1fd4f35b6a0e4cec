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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// An agent with a wrong clock can still join, run commands and renew.
func TestAgentToleratesClockSkew(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	const day = 24 * time.Hour
	for name, skew := range map[string]time.Duration{
		"30 years behind":   -30 * 365 * day,
		"10 minutes behind": -10 * time.Minute,
		"3 seconds behind":  -3 * time.Second,
		"10 hours ahead":    10 * time.Hour,
		"2 years ahead":     2 * 365 * day,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{Clock: func() time.Time { return time.Now().Add(skew) }})
				running := sim.StartAgent(cfg)
				time.Sleep(time.Minute)
				n := sim.Node("web-1")
				cond := conditionOf(t, n, api.ConditionClock)
				if n.ClockSkewS == nil || *n.ClockSkewS != int64(skew/time.Second) ||
					(cond.Status == api.ConditionTrue) != (skew.Abs() <= api.MaxSkew) {
					t.Errorf("reported skew or clock condition does not match a skew of %v: %+v", skew, cond)
				}
				startBy := time.Now().Add(time.Minute)
				c := simfleet.Must(sim, api.SendCommand, api.SendCommandRequest{
					WriteOptions: api.WriteOptions{Wait: 10},
					Node:         "web-1",
					Kind:         "stop",
					Payload:      []byte(`{"app_id": "app_1", "app": "web"}`),
					StartBy:      &startBy,
				})
				if c.Reason == "start_deadline_exceeded" || !c.State.Terminal() {
					t.Errorf("command is %s (%s), want it started in time and finished", c.State, c.Reason)
				}
				running.Stop()
				sim.StopServer()
				time.Sleep(14 * time.Hour) // renewal is due after half the certificate's lifetime
				sim.StartServer()
				sim.StartAgent(cfg)
				time.Sleep(time.Minute)
				n = sim.Node("web-1")
				if n.Presence != api.Online || time.Until(*n.CertificateExpiresAt) < 23*time.Hour {
					t.Errorf("node is %s, certificate expires %v; want online and renewed",
						n.Presence, n.CertificateExpiresAt)
				}
			})
		})
	}
}

// An attacker must not be able to set the agent's time by replaying a trust
// document (the server's signed list of its CAs and keys). That would make the
// agent accept an expired certificate.
func TestReplayedTrustDocumentCannotSetClock(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		faults, replays := faultnet.New(), 0
		t.Cleanup(faults.Close)
		faults.Inject(api.GetTrust, func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			r.URL.RawQuery = "nonce=stale"
			resp, err := next.RoundTrip(r)
			if err != nil {
				// An error is expected here: after repeated failures, the agent rate-limits
				// its own connection attempts.
				panic(http.ErrAbortHandler)
			}
			replays++
			defer resp.Body.Close()
			w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
			if _, err := io.Copy(w, resp.Body); err != nil {
				t.Error(err)
			}
		})
		token := simfleet.Must(sim, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
		cfg := agent.Config{
			StateDir:      filepath.Join(t.TempDir(), "state"),
			Dial:          sim.DialFromAgent,
			WrapTransport: faults.Wrap,
			Log:           sim.Log,
			Clock:         func() time.Time { return time.Now().AddDate(2, 0, 0) },
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		joined, err := agent.Join(ctx, cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
		if joined.NodeID != "" || err == nil || replays == 0 {
			t.Errorf("Join() = %+v, %v after %d replays, want an error after at least one", joined, err, replays)
		}
	})
}

// During a suspend the wall clock advances but timers do not. The agent must
// renew within a minute of resuming, even if its certificate has expired.
func TestCertificateRenewedAfterSuspend(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{Clock: sim.Now})
		sim.StartAgent(cfg)
		suspendDuration := 13*time.Hour + 15*time.Minute // later than any jittered renewal time
		jumps := []time.Duration{
			0, suspendDuration, suspendDuration, -2 * time.Hour, 30 * time.Hour, 6 * 24 * time.Hour,
		}
		for _, jump := range jumps {
			sim.ClockOffset.Add(int64(jump))
			time.Sleep(time.Minute)
			n := sim.Node("web-1")
			if remaining := n.CertificateExpiresAt.Sub(sim.Now()); n.Presence != api.Online ||
				remaining < 12*time.Hour {
				t.Errorf("after a clock jump of %v: node is %s, certificate valid for %v; want online and 12h",
					jump, n.Presence, remaining)
			}
		}
	})
}

// A certificate that expires during a server outage is renewed afterward.
func TestCertificateExpiresDuringOutage(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{Clock: sim.Now})
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.StopServer()
		sim.ClockOffset.Add(int64(api.CertificateTTL))
		time.Sleep(10 * time.Minute)
		sim.StartServer()
		time.Sleep(time.Minute)
		if n := sim.Node("web-1"); n.Presence != api.Online || n.CertificateExpiresAt.Sub(sim.Now()) < 23*time.Hour {
			t.Errorf("node is %s, certificate expires %v; want online and renewed", n.Presence, n.CertificateExpiresAt)
		}
	})
}

// Only node_revoked is permanent. Any other error may come from a restored or
// unhealthy server, so the agent must keep its identity and retry.
func TestAgentKeepsIdentityAfterServerErrors(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	bodies := map[api.Code]string{
		"future_code": `{"code": "future_code", "status": 403, "action": "stop", "detail": "injected"}`,
	}
	for _, code := range []api.Code{
		api.NodeUnknown, api.CertificateInvalid, api.NotOwner, api.NotFound, api.CommandLost, api.Internal,
	} {
		body, err := json.Marshal(api.Errorf(code, "injected"))
		if err != nil {
			t.Fatal(err)
		}
		bodies[code] = string(body)
	}
	for code, body := range bodies {
		t.Run(string(code), func(t *testing.T) {
			t.Parallel()
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, joined := sim.Join("web-1", agent.Config{})
				cfg, faults := sim.InjectFaults(cfg)
				running := sim.StartAgent(cfg)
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
				case <-running.Done:
					t.Errorf("agent exited: %v", running.Stop())
				default:
				}
				if n := sim.Node("web-1"); n.Presence != api.Online || n.ID != joined.NodeID {
					t.Errorf("node %s is %s, want %s online", n.ID, n.Presence, joined.NodeID)
				}
				sim.ExpectAck("web-1", "after recovery", 10*time.Second)
			})
		})
	}
}
