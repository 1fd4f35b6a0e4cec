package agent

import (
	"context"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// dispatchDeps adapts Agent to the interfaces in dispatch.Config.
type dispatchDeps struct{ a *Agent }

func (d dispatchDeps) SigningKeys() seal.Keys      { return d.a.signingKeys() }
func (d dispatchDeps) Tier() *int                  { return d.a.ceiling() }
func (d dispatchDeps) Record(kind, message string) { d.a.event(kind, message) }
func (d dispatchDeps) Notify()                     { d.a.results.raise() }

func (d dispatchDeps) Ack(ctx context.Context, id string) ([]api.SecretSet, error) {
	return d.a.ack(ctx, id)
}
