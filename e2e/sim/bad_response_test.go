package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/logbuf"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// faultFixture is an agent whose way to the server is broken for one call, and what
// the test holds against it.
type faultFixture struct {
	*simcluster.Cluster
	cfg    agent.Config
	faults *faultnet.Injector
	log    *logbuf.Buffer
	agent  *simcluster.Agent // nil where the agent does not run
}

// maxBackoff is how long an agent that waited for better weather may go on
// waiting after it came.
func maxBackoff(bad faultnet.BadResponse) time.Duration {
	return max(30*time.Second, bad.RetryAfter+2*time.Second)
}

// testBadResponses has one agent live through all weather on one call, one after the
// other: begin is done before it, during while it lasts, and after once it is
// over and the agent has had the time to notice.
func testBadResponses(t *testing.T, endpoint api.AnyEndpoint, cfg agent.Config, hooks func(*faultFixture) faultHooks) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		s := &faultFixture{Cluster: sc, log: &logbuf.Buffer{}}
		s.cfg, _ = sc.Join("web-1", cfg)
		s.cfg.Log = slog.New(slog.NewTextHandler(s.log, nil))
		s.cfg, s.faults = sc.InjectFaults(s.cfg)
		h := hooks(s)
		if !h.noAgent {
			s.agent = sc.StartAgent(s.cfg)
			time.Sleep(time.Minute)
		}
		for _, bad := range badResponses() {
			s.runCase(endpoint, bad, h)
		}
	})
}

// badResponses is all weather, and with the race detector some of it.
func badResponses() (selected []faultnet.BadResponse) {
	for i, bad := range faultnet.BadResponses {
		if !build.Race || i%3 == 0 || bad.RetryAfter > 0 {
			selected = append(selected, bad)
		}
	}
	return selected
}

type faultHooks struct {
	noAgent    bool          // no agent runs
	extraDelay time.Duration // what after may take longer than the agent's own pause
	trigger    func()
	during     func(t *testing.T, bad faultnet.BadResponse)
	recovered  func() error // nil once all is well again
}

func (s *faultFixture) runCase(endpoint api.AnyEndpoint, bad faultnet.BadResponse, h faultHooks) {
	s.log.TakeWarnings()
	before := s.faults.Requests(endpoint, time.Time{})
	s.faults.Inject(endpoint, bad.Handler)
	if h.trigger != nil {
		h.trigger()
	}
	if s.agent != nil {
		time.Sleep(40 * time.Second)
	}
	h.during(s.T, bad)
	s.expectLogged(bad)
	if n := s.faults.Requests(endpoint, time.Time{}) - before; n == 0 || bad.RetryAfter > 0 && n > 1 || n > 20 {
		s.T.Errorf("%s: it was asked %d times in that time", bad.Name, n)
	}
	if s.agent != nil {
		select {
		case <-s.agent.Done:
			s.T.Fatalf("%s: the agent ended with %v", bad.Name, s.agent.Stop())
		default:
		}
	}
	if status, err := agent.ReadStatus(s.cfg); err != nil || status.Name != "web-1" {
		s.T.Errorf("%s: the agent is %+v, %v", bad.Name, status, err)
	}
	s.faults.Reset()
	if h.recovered == nil {
		return
	}
	cleared := time.Now()
	for err := h.recovered(); err != nil; err = h.recovered() {
		if time.Since(cleared) > maxBackoff(bad)+h.extraDelay {
			s.T.Fatalf("%s: %v later %v", bad.Name, time.Since(cleared), err)
		}
		time.Sleep(2 * time.Second)
	}
}

// expectLogged wants the weather in the log: in one message that names it, and in few.
func (s *faultFixture) expectLogged(bad faultnet.BadResponse) {
	s.T.Helper()
	lines := s.log.TakeWarnings()
	found := false
	for _, line := range lines {
		all := true
		for _, fragment := range bad.WantLog {
			all = all && strings.Contains(line, fragment)
		}
		found = found || all
	}
	if !found || len(lines) > 4 {
		s.T.Errorf("%s: want one message with %q, got %d:\n%s", bad.Name, bad.WantLog, len(lines), strings.Join(lines, "\n"))
	}
}

// No weather is a join: nothing is believed, and the token stays good.
func TestBadJoinResponses(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		faults, log := faultnet.New(), &logbuf.Buffer{}
		t.Cleanup(faults.Close)
		for _, bad := range badResponses() {
			token := simcluster.Must(sc, api.CreateJoinToken, api.CreateJoinTokenRequest{AllowMachineReuse: true, AutoApprove: true})
			cfg := agent.Config{
				StateDir: filepath.Join(t.TempDir(), "state"), Dial: sc.DialFromAgent, WrapTransport: faults.Wrap, Log: slog.New(slog.NewTextHandler(log, nil)),
			}
			opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
			s := &faultFixture{Cluster: sc, log: log}
			faults.Inject(api.Join, bad.Handler)
			before := faults.Requests(api.Join, time.Time{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			joined, err := agent.Join(ctx, cfg, opts)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) || joined.NodeID != "" {
				t.Errorf("%s: joined as %+v, %v", bad.Name, joined, err)
			}
			if _, err := agent.ReadStatus(cfg); !errors.Is(err, agent.ErrNotJoined) {
				t.Errorf("%s: the folder says %v", bad.Name, err)
			}
			if n := faults.Requests(api.Join, time.Time{}) - before; n < 1 || bad.RetryAfter > 0 && n > 1 || n > 15 {
				t.Errorf("%s: it was asked %d times", bad.Name, n)
			}
			s.expectFirstWarning(bad)
			faults.Reset()
			if joined, err = agent.Join(t.Context(), cfg, opts); err != nil || joined.NodeID != token.NodeID {
				t.Errorf("%s: mended, joined as %+v, %v", bad.Name, joined, err)
			}
		}
	})
}

// expectFirstWarning is said for who tells of each failure, to a person who watches.
func (s *faultFixture) expectFirstWarning(bad faultnet.BadResponse) {
	s.T.Helper()
	lines := s.log.TakeWarnings()
	for _, fragment := range bad.WantLog {
		if len(lines) == 0 || !strings.Contains(lines[0], fragment) {
			s.T.Errorf("%s: want %q in the first of %q", bad.Name, fragment, lines)
		}
	}
}

// No weather is a heartbeat: the node counts as silent.
func TestBadHeartbeatResponses(t *testing.T) {
	testBadResponses(t, api.Heartbeat, agent.Config{}, func(s *faultFixture) faultHooks {
		return faultHooks{
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if n := s.Node("web-1"); n.Presence != api.Offline {
					t.Errorf("%s: the node is %s", bad.Name, n.Presence)
				}
			},
			recovered: func() error {
				if n := s.Node("web-1"); n.Presence != api.Online {
					return fmt.Errorf("the node is %s", n.Presence)
				}
				return nil
			},
		}
	})
}

// No weather is news of cursors: work comes with the heartbeat.
func TestBadLongPollResponses(t *testing.T) {
	testBadResponses(t, api.GetCursors, agent.Config{Wake: "long_poll"}, func(s *faultFixture) faultHooks {
		return faultHooks{
			extraDelay: time.Minute, // a poll that waited, and a heartbeat
			trigger:    func() { time.Sleep(40 * time.Second) },
			during: func(t *testing.T, bad faultnet.BadResponse) {
				s.ExpectTransport("web-1", bad.Name, "interval", "no long poll: not an answer of the server")
				s.ExpectAck("web-1", bad.Name, 11*time.Second)
			},
			recovered: func() error {
				if wake := s.Node("web-1").Wake; wake.Transport != "long_poll" || !strings.Contains(wake.Reason, "switched off") {
					return fmt.Errorf("it is on rung %s, because %q", wake.Transport, wake.Reason)
				}
				return nil
			},
		}
	})
}

// No weather is a stream: polls take its place.
func TestBadStreamResponses(t *testing.T) {
	testBadResponses(t, api.Stream, agent.Config{}, func(s *faultFixture) faultHooks {
		return faultHooks{
			trigger: func() { // a stream that is open would stay so, and who remembers that none works tries none
				s.agent.Stop()
				if err := os.Remove(filepath.Join(s.cfg.StateDir, "memo.json")); err != nil {
					s.T.Error(err)
				}
				s.agent = s.StartAgent(s.cfg)
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				s.ExpectTransport("web-1", bad.Name, "long_poll", "no stream: not an answer of the server")
				s.ExpectAck("web-1", bad.Name, 100*time.Millisecond)
			},
		}
	})
}

// testCommandStalls wants a command to stay in a state while the weather lasts, and
// to end after it, each step once.
func testCommandStalls(t *testing.T, endpoint api.AnyEndpoint, state api.State) {
	testBadResponses(t, endpoint, agent.Config{}, func(s *faultFixture) faultHooks {
		var c api.SendCommandResponse
		return faultHooks{
			trigger: func() { c = s.SendCommand("web-1") },
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if got := s.Command(c.ID); got.State != state || got.Result != nil {
					t.Errorf("%s: the command is %s, result %v; want %s", bad.Name, got.State, got.Result, state)
				}
			},
			recovered: func() error {
				if state := s.Command(c.ID).State; !state.Terminal() {
					return fmt.Errorf("the command is %s", state)
				}
				s.ExpectLifecycleEvents(c.ID)
				return nil
			},
		}
	})
}

// No weather is a command, or the word that there is none.
func TestBadFetchResponses(t *testing.T) { testCommandStalls(t, api.FetchCommands, api.Queued) }

// No weather is an ack: nothing runs.
func TestBadAckResponses(t *testing.T) { testCommandStalls(t, api.Ack, api.Delivered) }

// No weather confirms a result: it is sent again.
func TestBadResultResponses(t *testing.T) { testCommandStalls(t, api.PostResult, api.Acked) }

// No weather takes a report: what was noticed is told later.
func TestBadReportResponses(t *testing.T) {
	testBadResponses(t, api.PostReport, agent.Config{}, func(s *faultFixture) faultHooks {
		reported := func() int { return strings.Count(strings.Join(s.Events(""), " "), "command_not_verified") }
		before := 0
		return faultHooks{
			trigger: func() {
				before = reported()
				forged := `{"commands": [{"data": "{}", "seq": 1, "signature": "AAAA", "key": "nobody", "state": "queued"}], "more": false, "cursor": 0}`
				s.faults.Inject(api.FetchCommands, faultnet.Respond(200, "application/json", forged))
				s.SendCommand("web-1")
				time.Sleep(time.Second)
				s.faults.Inject(api.FetchCommands, nil)
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if n := reported(); n != before {
					t.Errorf("%s: %d events were told", bad.Name, n-before)
				}
			},
			recovered: func() error {
				if reported() == before {
					return errors.New("no event was told")
				}
				return nil
			},
		}
	})
}

// No weather is a leave: the node stays who it is.
func TestBadLeaveResponses(t *testing.T) {
	testBadResponses(t, api.Leave, agent.Config{}, func(s *faultFixture) faultHooks {
		return faultHooks{
			noAgent: true,
			during: func(t *testing.T, bad faultnet.BadResponse) {
				_, err := agent.Leave(t.Context(), s.cfg, false)
				if _, ok := errors.AsType[*client.IntermediaryError](err); !ok {
					t.Errorf("%s: left with %v", bad.Name, err)
				}
				if n := s.Node("web-1"); n.Status != api.StatusActive {
					t.Errorf("%s: the node is %s", bad.Name, n.Status)
				}
				s.cfg.Log.Warn("left", "err", err) // as the command line says it
			},
		}
	})
}

// No weather is a certificate: the old one serves until there is a new one.
func TestBadRenewResponses(t *testing.T) {
	testBadResponses(t, api.Renew, agent.Config{}, func(s *faultFixture) faultHooks {
		var expiry time.Time
		return faultHooks{
			trigger: func() {
				s.agent.Stop()
				s.StopServer()
				time.Sleep(14 * time.Hour) // past the half of the certificate's life
				s.StartServer()
				s.agent = s.StartAgent(s.cfg)
				expiry = *s.Node("web-1").CertificateExpiresAt
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				n := s.Node("web-1")
				if n.Presence != api.Online || !n.CertificateExpiresAt.Equal(expiry) {
					t.Errorf("%s: it is %s, its certificate ends at %v, not at %v", bad.Name, n.Presence, n.CertificateExpiresAt, expiry)
				}
			},
			extraDelay: 10 * time.Second, // renewals come with heartbeats
			recovered: func() error {
				if n := s.Node("web-1"); !n.CertificateExpiresAt.After(expiry) {
					return fmt.Errorf("its certificate ends at %v still", expiry)
				}
				return nil
			},
		}
	})
}
