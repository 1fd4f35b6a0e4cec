package secret

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Retention of the read log. maxReads applies per node, and separately to
// successful and denied reads so that denials cannot evict successes.
const (
	readRetention = 30 * 24 * time.Hour
	maxReads      = 1000
)

// Rate limits that keep denied reads from flooding the event log. A denial
// produces no event if, within eventCooldown, the node already reported a denial for
// the same user and secret set, or for maxDeniedPairs different pairs of user and
// secret set.
const (
	eventCooldown  = time.Hour
	maxDeniedPairs = 20
)

// RecordReads handles [api.PostSecretReads]. It ignores duplicate entries.
func (s *Service) RecordReads(
	ctx context.Context, req api.SecretReadsRequest,
) (res api.SecretReadsResponse, err error) {
	caller := auth.CallerFrom(ctx)
	return res, s.store.Update(ctx, func(tx *store.Tx) error {
		seen := map[[2]string]bool{}
		for _, r := range req.Reads {
			if pair := [2]string{r.Set, r.User}; r.Denied && !seen[pair] {
				seen[pair] = true
				if err := recordDenial(tx, caller.Node, r); err != nil {
					return err
				}
			}
			_, err := tx.Exec(`
				INSERT INTO secret_reads (node_id, id, secret, version, local_user, command, at, denied, received_at)
				VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9) ON CONFLICT DO NOTHING`,
				caller.Node, r.ID, r.Set, r.Version, r.User, r.Command,
				tx.ClampMillis(r.At), r.Denied, tx.Now.UnixMilli())
			if err != nil {
				return fmt.Errorf("store read: %w", err)
			}
		}
		_, err := tx.Exec(`
			DELETE FROM secret_reads WHERE node_id = $1 AND id IN (
				SELECT id FROM (
					SELECT id, ROW_NUMBER() OVER (PARTITION BY denied ORDER BY received_at DESC, at DESC, id DESC) AS n
					FROM secret_reads WHERE node_id = $1
				) AS ranked WHERE n > $2)`, caller.Node, maxReads)
		if err != nil {
			return fmt.Errorf("prune secret reads: %w", err)
		}
		return nil
	})
}

// recordDenial records an event for a denied read. It is rate-limited because
// any local user can trigger denials.
func recordDenial(tx *store.Tx, nodeID string, r api.SecretRead) error {
	var suppress bool
	err := tx.QueryRow(`
		SELECT COUNT(DISTINCT secret || ' ' || local_user) >= $6
			OR COUNT(CASE WHEN id = $2 OR secret = $3 AND local_user = $4 THEN 1 END) > 0
		FROM secret_reads WHERE node_id = $1 AND (id = $2 OR denied AND received_at > $5)`,
		nodeID, r.ID, r.Set, r.User, tx.Now.Add(-eventCooldown).UnixMilli(), maxDeniedPairs).Scan(&suppress)
	if err != nil {
		return fmt.Errorf("check recent denials: %w", err)
	}
	if suppress {
		return nil
	}
	return event.Record(tx, api.Event{
		Kind: "secret_read_denied", NodeID: nodeID,
		Message: fmt.Sprintf("user %q was denied access to secret set %s (command %q)", r.User, r.Set, r.Command),
	})
}

// recentReads returns the 50 most recent reads of a set.
func recentReads(tx *store.Tx, s set) ([]api.NodeSecretRead, error) {
	rows, err := tx.Query(`
		SELECT r.node_id, n.name, r.id, r.secret, r.version, r.local_user, r.command, r.at, r.denied
		FROM secret_reads r JOIN nodes n ON n.id = r.node_id
		WHERE r.secret = $1 AND r.received_at >= $2 ORDER BY r.received_at DESC, r.at DESC, r.id DESC LIMIT 50`,
		s.name, s.created)
	if err != nil {
		return nil, fmt.Errorf("list reads: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (r api.NodeSecretRead, err error) {
		var at int64
		err = row.Scan(&r.NodeID, &r.Node, &r.ID, &r.Set, &r.Version, &r.User, &r.Command, &at, &r.Denied)
		r.At = time.UnixMilli(at).UTC()
		return r, err
	})
}

// Sweep prunes the records of reads and deliveries.
func (s *Service) Sweep(ctx context.Context) error {
	return s.store.Update(ctx, func(tx *store.Tx) error {
		cutoff := tx.Now.Add(-readRetention).UnixMilli()
		if _, err := tx.Exec(`DELETE FROM secret_reads WHERE received_at < $1`, cutoff); err != nil {
			return err
		}
		return pruneDeliveries(tx, cutoff)
	})
}
