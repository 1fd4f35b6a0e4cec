package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/logbuf"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// faultFixture is a fleet with one node, web-1, whose requests pass through a
// fault injector and whose log is captured.
type faultFixture struct {
	*simfleet.Fleet
	cfg    agent.Config
	faults *faultnet.Injector
	log    *logbuf.Buffer
	agent  *simfleet.Agent // nil if faultHooks.noAgent is set
}

// maxBackoff returns the longest time an agent may wait before retrying after
// the given response.
func maxBackoff(bad faultnet.BadResponse) time.Duration {
	return max(30*time.Second, bad.RetryAfter+2*time.Second)
}

// testBadResponses injects each bad response into one endpoint in turn. It
// verifies that the agent logs the problem, backs off, keeps running and
// recovers. The hooks add endpoint-specific checks.
func testBadResponses(t *testing.T, endpoint api.AnyEndpoint, cfg agent.Config, hooks func(*faultFixture) faultHooks) {
	testenv.SkipIfShort(t)
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		fx := &faultFixture{Fleet: sim, log: &logbuf.Buffer{}}
		fx.cfg, _ = sim.Join("web-1", cfg)
		fx.cfg.Log = slog.New(slog.NewTextHandler(fx.log, nil))
		fx.cfg, fx.faults = sim.InjectFaults(fx.cfg)
		h := hooks(fx)
		if !h.noAgent {
			fx.agent = sim.StartAgent(fx.cfg)
			time.Sleep(time.Minute)
		}
		for _, bad := range badResponses() {
			fx.runCase(endpoint, bad, h)
		}
	})
}

// badResponses returns all cases under make test-full and a sample otherwise.
func badResponses() (selected []faultnet.BadResponse) {
	for i, bad := range faultnet.BadResponses {
		if testenv.IsFull() || i%3 == 0 || bad.RetryAfter > 0 {
			selected = append(selected, bad)
		}
	}
	return selected
}

// faultHooks customizes testBadResponses. Only during is required.
type faultHooks struct {
	noAgent    bool                                         // do not start the agent
	extraDelay time.Duration                                // recovery time allowed in addition to maxBackoff
	trigger    func()                                       // makes the agent call the endpoint
	during     func(t *testing.T, bad faultnet.BadResponse) // runs while the fault is active
	recovered  func() error                                 // polled after the fault is removed
}

func (fx *faultFixture) runCase(endpoint api.AnyEndpoint, bad faultnet.BadResponse, h faultHooks) {
	fx.log.TakeWarnings()
	before := fx.faults.Requests(endpoint, time.Time{})
	fx.faults.Inject(endpoint, bad.Handler)
	if h.trigger != nil {
		h.trigger()
	}
	if fx.agent != nil {
		time.Sleep(40 * time.Second)
	}
	h.during(fx.T, bad)
	fx.expectLogged(bad)
	if n := fx.faults.Requests(endpoint, time.Time{}) - before; n == 0 || bad.RetryAfter > 0 && n > 1 || n > 20 {
		fx.T.Errorf("%s: agent sent %d requests, want 1 to 20 (exactly 1 with Retry-After)", bad.Name, n)
	}
	if fx.agent != nil {
		select {
		case <-fx.agent.Done:
			fx.T.Fatalf("%s: agent exited: %v", bad.Name, fx.agent.Stop())
		default:
		}
	}
	if status, err := agent.ReadStatus(fx.cfg); err != nil || status.Name != "web-1" {
		fx.T.Errorf("%s: ReadStatus() = %+v, %v, want node web-1", bad.Name, status, err)
	}
	fx.faults.Reset()
	if h.recovered == nil {
		return
	}
	cleared := time.Now()
	for err := h.recovered(); err != nil; err = h.recovered() {
		if time.Since(cleared) > maxBackoff(bad)+h.extraDelay {
			fx.T.Fatalf("%s: not recovered after %v: %v", bad.Name, time.Since(cleared), err)
		}
		time.Sleep(2 * time.Second)
	}
}

// expectLogged verifies that the agent logged at most four warnings and that
// one of them describes the bad response.
func (fx *faultFixture) expectLogged(bad faultnet.BadResponse) {
	fx.T.Helper()
	// TestBadReportResponses deliberately triggers the warning ignored below.
	lines := slices.DeleteFunc(fx.log.TakeWarnings(), func(line string) bool {
		return strings.Contains(line, "command verification failed")
	})
	found := false
	for _, line := range lines {
		found = found || !slices.ContainsFunc(bad.WantLog, func(fragment string) bool {
			return !strings.Contains(line, fragment)
		})
	}
	if !found || len(lines) > 4 {
		fx.T.Errorf("%s: want at most 4 warnings, one containing %q; got %d:\n%s",
			bad.Name, bad.WantLog, len(lines), strings.Join(lines, "\n"))
	}
}

// A bad response does not complete a join, and the token remains usable.
func TestBadJoinResponses(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		faults, log := faultnet.New(), &logbuf.Buffer{}
		t.Cleanup(faults.Close)
		for _, bad := range badResponses() {
			token := simfleet.Must(sim, api.CreateJoinToken, api.CreateJoinTokenRequest{
				AllowMachineReuse: true, AutoApprove: true,
			})
			cfg := agent.Config{
				StateDir:      filepath.Join(t.TempDir(), "state"),
				Dial:          sim.DialFromAgent,
				WrapTransport: faults.Wrap,
				Log:           slog.New(slog.NewTextHandler(log, nil)),
			}
			opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
			fx := &faultFixture{Fleet: sim, log: log}
			faults.Inject(api.Join, bad.Handler)
			before := faults.Requests(api.Join, time.Time{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			joined, err := agent.Join(ctx, cfg, opts)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) || joined.NodeID != "" {
				t.Errorf("%s: Join() = %+v, %v, want it to retry until the deadline", bad.Name, joined, err)
			}
			if _, err := agent.ReadStatus(cfg); !errors.Is(err, agent.ErrNotJoined) {
				t.Errorf("%s: ReadStatus() = %v, want ErrNotJoined", bad.Name, err)
			}
			if n := faults.Requests(api.Join, time.Time{}) - before; n < 1 || bad.RetryAfter > 0 && n > 1 || n > 15 {
				t.Errorf("%s: agent sent %d requests, want 1 to 15 (exactly 1 with Retry-After)", bad.Name, n)
			}
			fx.expectFirstWarning(bad)
			faults.Reset()
			if joined, err = agent.Join(t.Context(), cfg, opts); err != nil || joined.NodeID != token.NodeID {
				t.Errorf("%s: Join() without the fault = %+v, %v, want success", bad.Name, joined, err)
			}
		}
	})
}

// expectFirstWarning verifies that the first warning describes the bad
// response. It allows any number of warnings, because an interactive join logs
// every failed attempt.
func (fx *faultFixture) expectFirstWarning(bad faultnet.BadResponse) {
	fx.T.Helper()
	lines := fx.log.TakeWarnings()
	for _, fragment := range bad.WantLog {
		if len(lines) == 0 || !strings.Contains(lines[0], fragment) {
			fx.T.Errorf("%s: want %q in the first warning, got %q", bad.Name, fragment, lines)
		}
	}
}

// The node is offline while its heartbeats get bad responses.
func TestBadHeartbeatResponses(t *testing.T) {
	testBadResponses(t, api.Heartbeat, agent.Config{}, func(fx *faultFixture) faultHooks {
		return faultHooks{
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if n := fx.Node("web-1"); n.Presence != api.Offline {
					t.Errorf("%s: presence = %s, want offline", bad.Name, n.Presence)
				}
			},
			recovered: func() error {
				if n := fx.Node("web-1"); n.Presence != api.Online {
					return fmt.Errorf("presence = %s, want online", n.Presence)
				}
				return nil
			},
		}
	})
}

// When long polls fail, heartbeat responses notify the agent of commands.
func TestBadLongPollResponses(t *testing.T) {
	testenv.SkipUnlessFull(t)
	testBadResponses(t, api.GetCursors, agent.Config{Transport: "long_poll"}, func(fx *faultFixture) faultHooks {
		return faultHooks{
			extraDelay: time.Minute, // one full long poll plus a heartbeat
			trigger:    func() { time.Sleep(40 * time.Second) },
			during: func(t *testing.T, bad faultnet.BadResponse) {
				fx.ExpectTransport("web-1", bad.Name, "interval", "long poll failed: response is not from the server")
				fx.ExpectAck("web-1", bad.Name, 11*time.Second)
			},
			recovered: func() error {
				transportStatus := fx.Node("web-1").TransportStatus
				if transportStatus.Transport != "long_poll" || !strings.Contains(transportStatus.Reason, "disabled") {
					return fmt.Errorf("transport = %s (reason %q), want long_poll", transportStatus.Transport, transportStatus.Reason)
				}
				return nil
			},
		}
	})
}

// When the event stream fails, the agent falls back to long polling.
func TestBadStreamResponses(t *testing.T) {
	testBadResponses(t, api.Stream, agent.Config{}, func(fx *faultFixture) faultHooks {
		return faultHooks{
			trigger: func() {
				// Restart the agent to close any open stream, and delete the cached
				// transport so that it tries the stream again.
				fx.agent.Stop()
				if err := os.Remove(filepath.Join(fx.cfg.StateDir, "cache.json")); err != nil {
					fx.T.Error(err)
				}
				fx.agent = fx.StartAgent(fx.cfg)
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				fx.ExpectTransport("web-1", bad.Name, "long_poll", "stream failed: response is not from the server")
				fx.ExpectAck("web-1", bad.Name, 100*time.Millisecond)
			},
		}
	})
}

// testCommandStalls verifies that a command stays in state while endpoint
// fails, and then finishes without repeating a transition.
func testCommandStalls(t *testing.T, endpoint api.AnyEndpoint, state api.State) {
	testBadResponses(t, endpoint, agent.Config{}, func(fx *faultFixture) faultHooks {
		var c api.SendCommandResponse
		return faultHooks{
			trigger: func() { c = fx.SendCommand("web-1") },
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if got := fx.Command(c.ID); got.State != state || got.Result != nil {
					t.Errorf("%s: command is %s with result %v, want %s with none",
						bad.Name, got.State, got.Result, state)
				}
			},
			recovered: func() error {
				if state := fx.Command(c.ID).State; !state.Terminal() {
					return fmt.Errorf("command is still %s", state)
				}
				fx.ExpectLifecycleEvents(c.ID)
				return nil
			},
		}
	})
}

// A bad response is not mistaken for a list of commands, even an empty one.
func TestBadFetchResponses(t *testing.T) { testCommandStalls(t, api.FetchCommands, api.Queued) }

// A command does not run until the server confirms the ack.
func TestBadAckResponses(t *testing.T) { testCommandStalls(t, api.Ack, api.Delivered) }

// A result is resent until the server confirms it.
func TestBadResultResponses(t *testing.T) { testCommandStalls(t, api.PostResult, api.Acked) }

// Agent events are retained until the server accepts the report.
func TestBadReportResponses(t *testing.T) {
	testBadResponses(t, api.PostReport, agent.Config{}, func(fx *faultFixture) faultHooks {
		reported := func() int { return fx.CountEvents("agent_command_not_verified") }
		before := 0
		return faultHooks{
			trigger: func() {
				before = reported()
				// A command with a bad signature gives the agent an event to report.
				forged := `{"commands": [` +
					`{"data": "{}", "seq": 1, "signature": "AAAA", "key": "unknown", "state": "queued"}` +
					`], "more": false, "cursor": 0}`
				fx.faults.Inject(api.FetchCommands, faultnet.Respond(200, "application/json", forged))
				fx.SendCommand("web-1")
				time.Sleep(time.Second)
				fx.faults.Inject(api.FetchCommands, nil)
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if n := reported(); n != before {
					t.Errorf("%s: server received %d events, want 0", bad.Name, n-before)
				}
			},
			recovered: func() error {
				if reported() == before {
					return errors.New("event has not been reported")
				}
				return nil
			},
		}
	})
}

// The agent keeps its identity unless the server confirms the leave.
func TestBadLeaveResponses(t *testing.T) {
	testBadResponses(t, api.Leave, agent.Config{}, func(fx *faultFixture) faultHooks {
		return faultHooks{
			noAgent: true,
			during: func(t *testing.T, bad faultnet.BadResponse) {
				_, err := agent.Leave(t.Context(), fx.cfg, false)
				if _, ok := errors.AsType[*client.IntermediaryError](err); !ok {
					t.Errorf("%s: Leave() = %v, want an IntermediaryError", bad.Name, err)
				}
				if n := fx.Node("web-1"); n.Status != api.StatusActive {
					t.Errorf("%s: node status = %s, want active", bad.Name, n.Status)
				}
				fx.cfg.Log.Warn("leave failed", "err", err) // stands in for the CLI printing the error
			},
		}
	})
}

// The agent uses its old certificate until renewal succeeds.
func TestBadRenewResponses(t *testing.T) {
	testBadResponses(t, api.Renew, agent.Config{}, func(fx *faultFixture) faultHooks {
		var expiry time.Time
		return faultHooks{
			trigger: func() {
				fx.agent.Stop()
				fx.StopServer()
				time.Sleep(14 * time.Hour) // renewal is due after half the certificate's lifetime
				fx.StartServer()
				fx.agent = fx.StartAgent(fx.cfg)
				expiry = *fx.Node("web-1").CertificateExpiresAt
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				n := fx.Node("web-1")
				if n.Presence != api.Online || !n.CertificateExpiresAt.Equal(expiry) {
					t.Errorf("%s: node is %s, certificate expires %v; want online and %v",
						bad.Name, n.Presence, n.CertificateExpiresAt, expiry)
				}
			},
			extraDelay: 10 * time.Second, // renewal is attempted once per heartbeat
			recovered: func() error {
				if n := fx.Node("web-1"); !n.CertificateExpiresAt.After(expiry) {
					return fmt.Errorf("certificate still expires at %v", expiry)
				}
				return nil
			},
		}
	})
}

// A result that a proxy rejects with HTTP 413 raises one node event and is
// delivered once the limit is lifted.
func TestBlockedResultIsReportedAndRetained(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg, faults := sim.InjectFaults(cfg)
		faults.Inject(api.PostResult, faultnet.Respond(413, "text/html", "Too large"))
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		id := sim.SendCommand("web-1").ID
		time.Sleep(time.Minute)
		if got := sim.CountEvents("agent_request_too_large"); got != 1 {
			t.Errorf("got %d agent_request_too_large events, want 1", got)
		}
		faults.Reset()
		time.Sleep(time.Minute)
		if c := sim.Command(id); c.Result == nil {
			t.Errorf("command is %s and has no result", c.State)
		}
	})
}
