package command

import (
	"cmp"
	"context"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// origin is who asked for something, and where in which trace.
type origin struct {
	by    string
	trace trace.Context
}

func originOf(ctx context.Context) origin {
	operator := auth.OperatorFrom(ctx)
	return origin{cmp.Or(operator.Name, operator.ID), trace.FromContext(ctx)}
}

// life is what a trace tells of a command that ended: how long it waited for its node,
// for the agent's ack, how long it ran there, and until the result had come.
func life(c Command, to api.State, ch change, ended time.Time) trace.Span {
	w := trace.Span{
		Context: c.Trace, Parent: c.TraceAbove,
		Step: trace.Step{Name: "command " + c.Kind, Start: *store.Time(c.CreatedAt), End: ended},
		Attributes: map[string]string{
			"beckon.command.id": c.ID, "beckon.command.state": string(to), "beckon.node.id": c.NodeID, "beckon.node.name": c.Node,
		},
	}
	if to.Failure() {
		w.Failure = cmp.Or(ch.reason, string(to))
	}
	steps := []trace.Step{{Name: "queued", Start: w.Start}, {Name: "delivered"}, {Name: "acked"}}
	for i, at := range []*time.Time{store.Time(c.DeliveredAt), store.Time(c.AckedAt)} {
		if at != nil {
			steps[i].End, steps[i+1].Start = *at, *at
		}
	}
	if r := ch.result; r != nil {
		if r.Error != "" && to.Failure() {
			w.Failure = r.Error
		}
		if r.StartedAt != nil && r.FinishedAt != nil {
			steps = append(steps, trace.Step{Name: "run on " + c.Node, Start: *r.StartedAt, End: *r.FinishedAt})
		}
	}
	for _, s := range steps {
		if s.Start.IsZero() {
			continue
		}
		s.End = cmp.Or(s.End, ended)
		w.Steps = append(w.Steps, s)
	}
	return w
}
