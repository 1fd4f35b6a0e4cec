package agent

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

const (
	maxEvents   = 100 // events that wait to be reported; older ones give way
	maxReported = 100 // deployments in one report: with the events it stays below api.MaxBody
	maxRefused  = 50  // refusals at a time; the rest is sent with the next look
)

// event keeps something noticed for the next report.
func (a *Agent) event(kind, message string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := api.EventReport{Kind: kind, Message: api.Truncate(message, api.MaxMessage), At: a.cfg.Clock().UTC()}
	a.noticed.events = append(a.noticed.events, e)
	if extra := len(a.noticed.events) - maxEvents; extra > 0 {
		a.noticed.events = a.noticed.events[extra:]
	}
	a.report.raise()
}

// The moments of a reconcile at which tests kill the agent.
const (
	instancesSeen = "instances seen"
	reportSent    = "report sent"
)

// observe looks at what really runs and reports what the server does not know.
// An engine that does not answer is silence, not "nothing runs".
func (a *Agent) observe(ctx context.Context) (time.Duration, error) {
	looking, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	versions, health := a.apps.Runtimes(looking)
	if ctx.Err() != nil {
		return 0, ctx.Err() // who is told to stop learns nothing of runtimes
	}
	a.noticeRuntimes(versions, health)
	asOf := a.asOf()
	seen, silent := a.apps.Observe(looking)
	for runtime, err := range silent {
		a.cfg.Log.Debug("instances not observed", "runtime", runtime, "err", err)
	}
	report := a.news(asOf, seen, silent)
	report.Events = a.takeEvents()
	if cut(&report) {
		a.report.raise() // the next look tells the rest
	}
	if len(report.Events)+len(report.Deployments)+len(report.UnexpectedInstances) == 0 {
		return a.cfg.Intervals.Observe, nil
	}
	fault.At(instancesSeen)
	return a.cfg.Intervals.Observe, a.post(ctx, report)
}

// post sends a report; where it is refused, its halves. So what the server will never
// take costs nobody else's news.
func (a *Agent) post(ctx context.Context, report api.Report) (err error) {
	left, refusals := []api.Report{report}, 0
	for len(left) > 0 && refusals < maxRefused {
		next := left[0]
		_, answer := link.Call(ctx, a.link, api.PostReport, next, 0)
		if answer != nil && !refused(answer) {
			err = answer
			break
		}
		if answer == nil {
			fault.At(reportSent)
		} else {
			refusals++
			if first, second, ok := halves(next); ok {
				left = append([]api.Report{first, second}, left[1:]...)
				continue
			}
			a.cfg.Log.Error("the server refuses a part of a report, which is left out", "err", answer, "events", next.Events, "deployments", next.Deployments, "found", next.UnexpectedInstances)
			a.askWhatIsActive() // the answer says what is ours
		}
		a.told(next)
		left = left[1:]
	}
	for _, rest := range slices.Backward(left) {
		a.giveBack(rest.Events)
	}
	return err
}

// halves parts a report that is about more than one thing.
func halves(r api.Report) (first, second api.Report, ok bool) {
	first.AsOf, second.AsOf = r.AsOf, r.AsOf
	switch e, d, f := len(r.Events), len(r.Deployments), len(r.UnexpectedInstances); {
	case e > 0 && d+f > 0:
		first.Events, second.Deployments, second.UnexpectedInstances = r.Events, r.Deployments, r.UnexpectedInstances
	case d > 0 && f > 0:
		first.Deployments, second.UnexpectedInstances = r.Deployments, r.UnexpectedInstances
	default:
		first.Events, second.Events = r.Events[:e/2], r.Events[e/2:]
		first.Deployments, second.Deployments = r.Deployments[:d/2], r.Deployments[d/2:]
		first.UnexpectedInstances, second.UnexpectedInstances = r.UnexpectedInstances[:f/2], r.UnexpectedInstances[f/2:]
		return first, second, e+d+f > 1
	}
	return first, second, true
}

// noticeRuntimes has the server told at once when a runtime came, went or fails
// in another way than before.
func (a *Agent) noticeRuntimes(versions map[string]string, health map[string]api.RuntimeHealth) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !maps.Equal(versions, a.noticed.runtimes) {
		a.noticed.runtimes, a.noticed.helloDue = versions, true
		a.beatNow.raise()
	}
	var before map[string]api.RuntimeHealth
	if a.noticed.health != nil {
		before = a.noticed.health.Runtimes
	}
	if maps.Equal(health, before) {
		return
	}
	a.noticed.health = &api.Health{Runtimes: health}
	a.beatNow.raise()
	for name, now := range health {
		switch was, known := before[name]; {
		case now.Available && known && !was.Available:
			a.cfg.Log.Info("a runtime can be used again", "runtime", name)
		case !now.Available && now != was:
			a.cfg.Log.Warn("a runtime cannot be used; it is looked for again and again", "runtime", name, "err", now.Message)
		}
	}
}

// asOf is when the server said what it believes to be here; zero before.
func (a *Agent) asOf() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.noticed.activeAt
}

// news is what the server believes and is not so, and what it has not been told. What a
// command changes is its result's to tell: that an instance is gone is told when none is
// at work, since nobody can tell whose it was. What was seen is held against what the
// server had said before: where it has said more since, or is about to, there is
// another look.
func (a *Agent) news(asOf time.Time, seen []api.UnexpectedInstance, silent map[api.Runtime]error) (r api.Report) {
	idle := a.dispatcher.Idle()
	if unsent, err := a.journal.List(journal.Finished); err != nil || len(unsent) > 0 {
		return r
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.noticed.helloDue || asOf.IsZero() || !asOf.Equal(a.noticed.activeAt) {
		return r
	}
	r.AsOf = &asOf
	tell := func(f api.UnexpectedInstance) {
		if a.noticed.active[f.DeploymentID] {
			r.Deployments = append(r.Deployments, f.DeploymentReport)
		} else if f.Validate() == nil { // one whose labels are damaged is nobody's
			r.UnexpectedInstances = append(r.UnexpectedInstances, f)
		}
	}
	here := map[string]bool{}
	for _, f := range seen {
		here[f.DeploymentID] = true
		if f.State != "" && !reflect.DeepEqual(a.noticed.reported[f.DeploymentID].DeploymentReport, f.DeploymentReport) {
			tell(f)
		}
	}
	for id, f := range a.noticed.reported {
		mayHide := len(silent) > 0 && (f.Instance == nil || silent[f.Instance.Runtime] != nil)
		if idle && !here[id] && !mayHide {
			f.State, f.Message, f.Instance = api.DeploymentRemoved, "its instance is not on the node any more", nil
			tell(f)
		}
	}
	return r
}

// cut leaves of a report what fits into one, and says whether there is more.
func cut(r *api.Report) (more bool) {
	if len(r.Deployments) > maxReported {
		r.Deployments, more = r.Deployments[:maxReported], true
	}
	if len(r.Events)+len(r.Deployments) > 0 && len(r.UnexpectedInstances) > 0 {
		r.UnexpectedInstances = nil
		return true
	}
	size := 0
	for i, f := range r.UnexpectedInstances {
		text, err := json.Marshal(f)
		if size += len(text); i > 0 && (err != nil || i == maxReported || size > api.MaxBody/2) {
			r.UnexpectedInstances = r.UnexpectedInstances[:i]
			return true
		}
	}
	return more
}

// told notes what the server knows now, unless it has said anew what it believes.
func (a *Agent) told(r api.Report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.AsOf == nil || !r.AsOf.Equal(a.noticed.activeAt) {
		return
	}
	for _, d := range r.Deployments {
		r.UnexpectedInstances = append(r.UnexpectedInstances, api.UnexpectedInstance{DeploymentReport: d})
	}
	for _, f := range r.UnexpectedInstances {
		a.noticed.reported[f.DeploymentID] = f
		if f.State == api.DeploymentRemoved {
			delete(a.noticed.active, f.DeploymentID)
			delete(a.noticed.reported, f.DeploymentID)
		}
	}
}

func (a *Agent) takeEvents() []api.EventReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	events := a.noticed.events
	a.noticed.events = nil
	return events
}

func (a *Agent) giveBack(events []api.EventReport) {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := append(events, a.noticed.events...)
	a.noticed.events = all[max(len(all)-maxEvents, 0):]
}
