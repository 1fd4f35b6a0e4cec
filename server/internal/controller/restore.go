package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/upgrade"
)

// PauseAfterRestore marks the desired state in a restored database as possibly out of
// date, so that the controller does not act on it until an operator has reviewed it. It
// also marks every active machine as unreported, which means that the machine has not
// reported its apps since the restore. Call it together with [fleetpause.Set].
func PauseAfterRestore(tx *store.Tx) error {
	_, err := tx.Exec(`
		INSERT INTO unreported_nodes (node_id, restored_at) SELECT id, $1 FROM nodes WHERE `+node.IsActiveMachine+`
		ON CONFLICT (node_id) DO UPDATE SET restored_at = excluded.restored_at, reconnected_at = 0`,
		tx.Now.UnixMilli())
	if err == nil {
		_, err = tx.Exec(`UPDATE apps SET removal_restored = removing`)
	}
	if err != nil {
		return fmt.Errorf("pause convergence: %w", err)
	}
	if err := ingress.ResetAfterRestore(tx); err != nil {
		return err
	}
	if err := mesh.ResetAfterRestore(tx); err != nil {
		return err
	}
	if err := upgrade.ResetAfterRestore(tx); err != nil {
		return err
	}
	return rollout.PauseAfterRestore(tx)
}

// NodeReported records that a node has compared its apps with the deployments
// that the server listed at asOf.
func NodeReported(tx *store.Tx, nodeID string, asOf time.Time) error {
	_, err := tx.Exec(`DELETE FROM unreported_nodes WHERE node_id = $1 AND restored_at <= $2`,
		nodeID, asOf.UnixMilli())
	return err
}

// expireUnreported stops waiting for a node's first report after a restore if the
// backup lists no apps on the node and it has been connected for ReportTimeout.
// The timeout restarts after a server outage, during which nodes could not report.
func (c *Controller) expireUnreported(ctx context.Context) error {
	const (
		seenAt              = `(SELECT seen_at FROM nodes WHERE id = unreported_nodes.node_id)`
		reconnected         = `reconnected_at = 0 AND ` + seenAt + ` > restored_at`
		timedOutWithoutApps = `$2 AND reconnected_at > 0 AND ` + seenAt + ` >= reconnected_at + $1 AND NOT EXISTS (
			SELECT 1 FROM deployments d WHERE d.node_id = unreported_nodes.node_id
				AND d.state IN ('running', 'degraded', 'stopped') AND d.created_at <= restored_at)`
	)
	var due bool
	timeoutMS := c.cfg.ReportTimeout.Milliseconds()
	noRecentOutage := c.cfg.Presence.IdleTime(time.Time{}, c.cfg.Store.Now()) >= c.cfg.ReportTimeout
	err := c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) > 0 FROM unreported_nodes WHERE `+reconnected+` OR `+timedOutWithoutApps,
			timeoutMS, noRecentOutage).Scan(&due)
	})
	if err != nil || !due {
		return err
	}
	return c.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`UPDATE unreported_nodes SET reconnected_at = ` + seenAt + ` WHERE ` + reconnected)
		if err == nil {
			_, err = tx.Exec(`DELETE FROM unreported_nodes WHERE `+timedOutWithoutApps, timeoutMS, noRecentOutage)
		}
		return err
	})
}

func describeFleet(tx *store.Tx) (f api.Fleet, err error) {
	since, err := fleetpause.Since(tx)
	if err != nil {
		return f, err
	}
	if !since.IsZero() {
		f.Paused, f.PausedAt = true, &since
	}
	err = tx.QueryRow(`
		SELECT COUNT(*) FROM unreported_nodes u JOIN nodes n ON n.id = u.node_id
		WHERE n.status = 'active'`).Scan(&f.UnreportedNodes)
	return f, err
}

// GetFleet implements [api.GetFleet].
func (c *Controller) GetFleet(ctx context.Context, _ api.FleetRequest) (res api.Fleet, err error) {
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		res, err = describeFleet(tx)
		return err
	})
	return res, err
}

// ResumeFleet implements [api.ResumeFleet].
func (c *Controller) ResumeFleet(ctx context.Context, _ api.ResumeFleetRequest) (res api.Fleet, err error) {
	err = idempotency.Mutate(ctx, c.cfg.Store, &res, func(tx *store.Tx) error {
		if res, err = describeFleet(tx); err != nil || !res.Paused {
			return err
		}
		res.Paused, res.PausedAt = false, nil
		tx.AfterCommit(c.Wake)
		if err := fleetpause.Clear(tx); err != nil {
			return err
		}
		if err := event.Record(tx, api.Event{Kind: "fleet_resumed"}); err != nil {
			return err
		}
		if err := c.cfg.Ingress.FleetResumed(tx); err != nil {
			return err
		}
		if err := c.cfg.Mesh.FleetResumed(tx); err != nil {
			return err
		}
		if err := c.cfg.Upgrades.FleetResumed(tx); err != nil {
			return err
		}
		return rollout.ResumeAfterRestore(tx)
	})
	return res, err
}
