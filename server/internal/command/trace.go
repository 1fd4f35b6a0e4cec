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

// Origin identifies the operator and the trace that requested a command.
type Origin struct {
	Operator string
	Trace    trace.Context
}

func originFrom(ctx context.Context) Origin {
	return Origin{auth.OperatorFrom(ctx).DisplayName(), trace.FromContext(ctx)}
}

// commandSpan builds the trace span of a finished command. It has a child for each
// state that the command passed through, and one for its execution on the node.
func commandSpan(c Command, to api.State, data transitionData, end time.Time) trace.Span {
	span := trace.Span{
		Context: c.Trace, Parent: c.ParentTrace,
		Step: trace.Step{Name: "command " + c.Kind, Start: *store.Time(c.CreatedAt), End: end},
		Attributes: map[string]string{
			"beckon.command.id":    c.ID,
			"beckon.command.state": string(to),
			"beckon.node.id":       c.NodeID,
			"beckon.node.name":     c.Node,
		},
	}
	if to.Failure() {
		span.Failure = cmp.Or(data.reason, string(to))
	}
	steps := []trace.Step{{Name: "queued", Start: span.Start}, {Name: "delivered"}, {Name: "acked"}}
	for i, at := range []*time.Time{store.Time(c.DeliveredAt), store.Time(c.AckedAt)} {
		if at != nil {
			steps[i].End, steps[i+1].Start = *at, *at
		}
	}
	if r := data.result; r != nil {
		if r.Error != "" && to.Failure() {
			span.Failure = r.Error
		}
		if r.StartedAt != nil && r.FinishedAt != nil {
			steps = append(steps, trace.Step{Name: "run on " + c.Node, Start: *r.StartedAt, End: *r.FinishedAt})
		}
	}
	for _, s := range steps {
		if s.Start.IsZero() {
			continue
		}
		s.End = cmp.Or(s.End, end)
		span.Steps = append(span.Steps, s)
	}
	return span
}
