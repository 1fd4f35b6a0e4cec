// Package heartbeat reports the node's presence and health to the server and
// acts on the responses. A hello is an optional part of a heartbeat with host
// details that rarely change. See PROTOCOL.md, "Heartbeat".
package heartbeat

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/nudge"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// requestTimeout leaves time for a retry on a new connection before the server
// marks the node offline.
const requestTimeout = 12 * time.Second

// Agent is the part of a heartbeat that depends on the kind of node. The Sender
// calls it from a single goroutine.
type Agent interface {
	// BuildRequest returns the node's capacity, health and config digest. The
	// Sender adds the fields that describe the process and its connection.
	BuildRequest() (api.HeartbeatRequest, error)
	// Hello describes the node.
	Hello() *api.Hello
	// RecordRequest receives the result of each heartbeat request.
	RecordRequest(err error)
	// HandleResponse acts on a response before [nudge.Router] wakes the loops whose
	// cursors have changed.
	HandleResponse(res api.HeartbeatResponse, sentHello bool) error
	// RecordAttempt receives the result of a whole heartbeat attempt, including the
	// certificate renewal that follows a request with an expired certificate.
	RecordAttempt(err error)
	// NewSession returns the current session with a new random part.
	NewSession() api.AgentSession
}

// Config holds the dependencies of a Sender.
type Config struct {
	Agent   Agent
	Node    *state.Node
	Status  *status.TransportTracker
	Trigger *status.HeartbeatTrigger
	Renewer *enroll.Renewer
	Router  nudge.Router
	Client  *serverclient.Client
	Runner  *loop.Runner
	Jitter  *retry.Jitter
	Clock   func() time.Time // local clock
	Log     *slog.Logger

	// Alive, if not nil, is called before each attempt, regardless of its result.
	// Setting it limits the time between attempts to about [api.SlowRetryInterval].
	Alive func()
}

// Sender sends heartbeats. It is the only loop that changes the node's identity
// or switches servers.
type Sender struct {
	cfg      Config
	failover failover

	seq          int64
	nextAt       time.Time     // next scheduled heartbeat; zero at startup and after a failure
	loggedOffset time.Duration // last clock offset logged
}

// NewSender returns a Sender.
func NewSender(cfg Config) *Sender {
	return &Sender{cfg: cfg, failover: failover{node: cfg.Node, client: cfg.Client, log: cfg.Log}}
}

// Run sends heartbeats until ctx is done or the node is revoked.
func (s *Sender) Run(ctx context.Context) error {
	return s.cfg.Runner.RunPrimary(ctx, "heartbeat", s.cfg.Trigger.Wakeup, s.step)
}

func (s *Sender) step(ctx context.Context) (time.Duration, error) {
	if s.cfg.Alive != nil {
		s.cfg.Alive()
	}
	usedHTTP1 := s.cfg.Client.HTTP1Forced()
	interval, err := s.send(ctx)
	s.cfg.Agent.RecordAttempt(err)
	if err != nil {
		s.nextAt = time.Time{}
		if !errors.Is(err, api.Overloaded) { // a hello would add to the load
			s.cfg.Trigger.RequestHello() // the server may have been restarted or replaced
		}
		s.failover.recordFailure(err, usedHTTP1)
		return 0, err
	}
	if interval == 0 {
		return 0, nil
	}
	if s.cfg.Alive != nil {
		interval = min(interval, api.SlowRetryInterval)
	}
	return s.schedule(interval), nil
}

// schedule returns the delay until the next regular heartbeat. The schedule
// starts at a random offset, so that agents that connect together do not keep
// sending at the same moment. Extra heartbeats do not shift it.
func (s *Sender) schedule(interval time.Duration) time.Duration {
	now := time.Now()
	switch {
	case s.nextAt.IsZero():
		s.nextAt = now.Add(s.cfg.Jitter.UpTo(interval))
	case !now.Before(s.nextAt), s.nextAt.Sub(now) > interval:
		s.nextAt = now.Add(interval)
	}
	return s.nextAt.Sub(now)
}

// send sends one heartbeat. It returns the interval requested by the server, or 0
// if another heartbeat is needed immediately.
func (s *Sender) send(ctx context.Context) (time.Duration, error) {
	s.cfg.Renewer.RenewIfDue(ctx)
	req, err := s.buildRequest()
	if err != nil {
		return 0, err
	}
	sentAt := s.cfg.Clock()
	callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := serverclient.Call(callCtx, s.cfg.Client, api.Heartbeat, req, 0)
	s.cfg.Agent.RecordRequest(err)
	if errors.Is(err, api.Overloaded) && req.Hello != nil {
		s.cfg.Trigger.RequestHello()
	}
	if retry.NeedsRenewal(err) { // RenewIfDue can miss a renewal if the clock is wrong
		s.cfg.Trigger.RequestHello() // the rejected request may have carried a hello
		return 0, s.cfg.Renewer.Renew(ctx)
	}
	if err != nil {
		return 0, err
	}
	s.logClockOffset(s.cfg.Client.SyncClock(res.ServerTime, sentAt))
	s.cfg.Node.ConfirmIdentity()
	s.failover.recordSuccess()
	return s.handleResponse(res, req.Hello != nil)
}

func (s *Sender) buildRequest() (api.HeartbeatRequest, error) {
	req, err := s.cfg.Agent.BuildRequest()
	if err != nil {
		return req, err
	}
	s.seq++
	req.Seq = s.seq
	req.Process = hostinfo.ProcessStats()
	req.TransportStatus = new(s.cfg.Status.Transport())
	req.Proxy = s.cfg.Client.InterceptingProxy()
	req.ClockSkewS = s.cfg.Client.SkewSeconds()
	if s.cfg.Trigger.TakeHello() {
		req.Hello = s.cfg.Agent.Hello()
	}
	return req, nil
}

func (s *Sender) handleResponse(res api.HeartbeatResponse, sentHello bool) (time.Duration, error) {
	for _, warning := range res.Warnings {
		s.cfg.Log.Warn("the server ignored part of the heartbeat", "warning", warning)
	}
	if err := s.cfg.Agent.HandleResponse(res, sentHello); err != nil {
		return 0, err
	}
	if sentHello {
		approved := res.Cursors.Commands != nil
		s.cfg.Node.UpdateRegistration(res.Name, approved)
	}
	s.cfg.Router.Route(res.Cursors)
	if res.NewSessionRequested {
		s.cfg.Log.Error("another process is using this agent session: the machine was cloned while running")
		s.cfg.Client.SetSession(s.cfg.Agent.NewSession().String())
	}
	if !sentHello && res.HelloRequested {
		s.cfg.Trigger.RequestHello()
		return 0, nil
	}
	return max(time.Duration(res.NextHeartbeatS)*time.Second, time.Second), nil
}

// logClockOffset logs significant changes in clock skew. The agent compensates for
// skew, but other software on the machine may not.
func (s *Sender) logClockOffset(behind time.Duration) {
	if (behind - s.loggedOffset).Abs() < api.MaxSkew {
		return
	}
	s.loggedOffset = behind
	if behind.Abs() < api.MaxSkew {
		s.cfg.Log.Info("the local clock is synchronized again")
		return
	}
	s.cfg.Log.Warn("the local clock is wrong; using the server's time", "behind", behind.Round(time.Second).String())
}
