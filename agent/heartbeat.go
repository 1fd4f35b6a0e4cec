package agent

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
)

// heartbeat says that the node is alive. After the first answer, and after the
// first one that follows failures, it goes on at any part of the pace: a fleet
// that was woken together does not beat together. A server that was away may
// be a new one, which knows no hello.
func (a *Agent) heartbeat(ctx context.Context) (pause time.Duration, err error) {
	old := a.link.HTTP1Forced()
	pause, err = a.beat(ctx)
	a.silent.Store(err != nil)
	switch {
	case err != nil:
		a.offBeat = true
		a.askWhatIsActive()
		a.seek(err, old)
	case pause > 0:
		pause = a.rhythm(pause)
	}
	return pause, err
}

// rhythm is how long it is to the next beat. One that came in between, because
// there was something to say, does not move it.
func (a *Agent) rhythm(pace time.Duration) time.Duration {
	now := time.Now()
	switch {
	case a.offBeat:
		a.offBeat, a.beatAt = false, now.Add(rand.N(pace))
	case !now.Before(a.beatAt), a.beatAt.Sub(now) > pace:
		a.beatAt = now.Add(pace)
	}
	return a.beatAt.Sub(now)
}

// beatTimeout leaves time for another try, on another connection, before the node counts
// as offline.
const beatTimeout = 12 * time.Second

// beat first renews the certificate when that is due by the wall clock: no timer
// of half a day would live through a suspend.
func (a *Agent) beat(ctx context.Context) (pause time.Duration, err error) {
	a.renewIfDue(ctx)
	req, err := a.next()
	if err != nil {
		return 0, err
	}
	sent := a.cfg.Clock()
	within, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	res, err := link.Call(within, a.link, api.Heartbeat, req, 0)
	if untimely(err) {
		// A clock may be wrong, or was, so that it did not look due.
		if err := a.renew(ctx); err != nil {
			return 0, err
		}
		a.askWhatIsActive() // a hello may have gone with it
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	a.noticeClock(a.link.SyncClock(res.ServerTime, sent))
	a.settle()
	a.found()
	a.tell(nil)
	return a.answered(req, res)
}

// noticeClock tells of a clock that is wrong, and of how wrong it is when that has
// changed. It does no harm here; but what runs on this machine may go by it.
func (a *Agent) noticeClock(behind time.Duration) {
	if (behind - a.behind).Abs() < api.MaxSkew {
		return
	}
	a.behind = behind
	if behind.Abs() < api.MaxSkew {
		a.cfg.Log.Info("this machine's clock is right again")
		return
	}
	a.cfg.Log.Warn("this machine's clock is wrong; it is corrected by the server's here", "behind", behind.Round(time.Second).String())
}

// untimely reports whether the certificate is refused for the time alone.
func untimely(err error) bool {
	return errors.Is(err, api.CertificateExpired) || errors.Is(err, api.ClockSkew)
}

// next is the next heartbeat.
func (a *Agent) next() (api.HeartbeatRequest, error) {
	highest, err := a.journal.HighestSeq()
	if err != nil {
		return api.HeartbeatRequest{}, err
	}
	unsent, err := a.journal.List(journal.Finished)
	if err != nil {
		return api.HeartbeatRequest{}, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noticed.beats++
	req := a.capacity
	wake := a.noticed.wake
	req.Seq, req.Process, req.Wake = a.noticed.beats, hostinfo.Self(), &wake
	req.Proxy = a.link.InterceptingProxy()
	req.Applied, req.ConfigDigest = &api.Applied{Commands: highest}, a.memo.Config.Digest
	req.Health, req.ClockSkewS = a.noticed.health, a.link.Skew()
	if a.cfg.Clock().Round(0).Sub(a.noticed.sampledAt).Abs() < 2*a.memo.Config.MetricsInterval(a.cfg.Intervals.Metrics) { // not one of before a suspend
		req.Metrics = a.noticed.sample
	}
	a.noticed.sample = nil // should this heartbeat be lost, the next one is as good
	for _, e := range unsent[:min(len(unsent), 100)] {
		req.UnackedResults = append(req.UnackedResults, e.ID)
	}
	if a.noticed.helloDue {
		a.noticed.helloDue = false // what asks for one from now on means the next
		req.Hello = hostinfo.Hello()
		req.Hello.Tier, req.Hello.Runtimes = a.identity.Tier, a.noticed.runtimes
		req.Hello.Capabilities = []string{api.CapabilityConfigDigest}
	}
	return req, nil
}

// answered takes in what the server says. Where it has no hello of this
// process, the next heartbeat goes out at once.
func (a *Agent) answered(req api.HeartbeatRequest, res api.HeartbeatResponse) (time.Duration, error) {
	for _, warning := range res.Warnings {
		a.cfg.Log.Warn("the server ignored a part of the heartbeat", "warning", warning)
	}
	wanted, err := a.journal.RequeueResults(res.ResultsRequested)
	if err != nil {
		return 0, err
	}
	if wanted {
		a.results.raise()
	}
	if req.Hello != nil {
		a.learn(res)
	}
	a.notice(res.Cursors)
	if res.NewSessionRequested {
		a.cfg.Log.Error("another process says it is this one: the machine was copied while it ran")
		a.link.SetSession(a.journal.NewSession().String())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if req.Hello != nil {
		a.reconcile(res)
	}
	if res.HelloRequested && req.Hello == nil {
		a.noticed.helloDue = true
		return 0, nil
	}
	return max(time.Duration(res.NextHeartbeatS)*time.Second, time.Second), nil
}

// reconcile has all that is here told anew: the server may be another one, or have gone
// back to an earlier state. What ran a deployment is remembered, should that be silent
// now. a.mu is held.
func (a *Agent) reconcile(res api.HeartbeatResponse) {
	before := a.noticed.reported
	a.noticed.active, a.noticed.activeAt, a.noticed.reported = map[string]bool{}, res.ServerTime, map[string]api.UnexpectedInstance{}
	for _, id := range res.ActiveDeployments {
		a.noticed.active[id] = true
		a.noticed.reported[id] = api.UnexpectedInstance{DeploymentReport: api.DeploymentReport{DeploymentID: id, Instance: before[id].Instance}}
	}
	a.report.raise()
}

// notice compares cursors with what is known here. A node that awaits approval
// has none of commands: where it comes, the next hello's answer counts.
func (a *Agent) notice(c api.Cursors) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.Logs != nil && *c.Logs != a.noticed.listed {
		a.leases.raise()
	}
	if c.Trust != nil {
		a.noticeTrust(*c.Trust)
	}
	a.config.notice(c.Config)
	if c.Secrets != nil {
		a.sets.notice(strconv.FormatInt(*c.Secrets, 10))
	}
	if c.Access != nil {
		a.logins.notice(strconv.FormatInt(*c.Access, 10))
	}
	if c.Commands == nil || *c.Commands == a.noticed.fetched {
		return
	}
	a.fetch.raise()
	if a.identity.ApprovalCode != "" && !a.noticed.helloDue {
		a.noticed.helloDue = true
		a.beatNow.raise()
	}
}
