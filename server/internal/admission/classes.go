package admission

import (
	"context"
	"log/slog"
	"time"
)

// Limiters holds a limiter for each class of requests, so that one class cannot
// use up the slots of another. For example, heartbeats continue while other agent
// requests wait for a slow database.
type Limiters struct {
	Heartbeat Limiter // heartbeats, keyed by node
	Agent     Limiter // all other agent requests, keyed by node
	Operator  Limiter // operator requests, keyed by token or console session
	Anonymous Limiter // unauthenticated requests, keyed by client address
}

// Stats returns the statistics of each class, by name.
func (l *Limiters) Stats() map[string]Stats {
	return map[string]Stats{
		"heartbeat": l.Heartbeat.Stats(),
		"agent":     l.Agent.Stats(),
		"operator":  l.Operator.Stats(),
		"anonymous": l.Anonymous.Stats(),
	}
}

// quietPeriod is the time without shed requests after which an overload is over.
const quietPeriod = time.Minute

// Monitor logs when shedding starts and ends. It does not record events, which
// would add writes to a database that may be the cause of the overload.
type Monitor struct {
	limiters *Limiters
	log      *slog.Logger
	classes  map[string]overload
}

type overload struct {
	before, latest int64     // Stats.Shed before the overload and at the last check
	lastShedAt     time.Time // zero if the class is not overloaded
}

// NewMonitor returns a Monitor for limiters.
func NewMonitor(limiters *Limiters, log *slog.Logger) *Monitor {
	return &Monitor{limiters: limiters, log: log, classes: map[string]overload{}}
}

// Check logs the changes since its last call. It is not safe for concurrent use,
// and always returns nil.
func (m *Monitor) Check(ctx context.Context) error {
	for class, stats := range m.limiters.Stats() {
		o := m.classes[class]
		switch {
		case stats.Shed > o.latest:
			if o.lastShedAt.IsZero() {
				m.log.WarnContext(ctx, "overloaded; shedding requests", "class", class, "last_client", stats.LastShed)
			}
			o.latest, o.lastShedAt = stats.Shed, time.Now()
		case !o.lastShedAt.IsZero() && time.Since(o.lastShedAt) >= quietPeriod:
			m.log.InfoContext(ctx, "stopped shedding requests", "class", class, "shed", o.latest-o.before)
			o = overload{before: o.latest, latest: o.latest}
		}
		m.classes[class] = o
	}
	return nil
}
