package access

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A use is an SSH login attempt with the public key of a grant. Uses and expired
// grants are kept for the retention period, with at most maxUses uses per node.
const (
	retention = 30 * 24 * time.Hour
	maxUses   = 1000
)

// eventCooldown is how long a grant must be unused on a node before its next
// use there produces an event.
const eventCooldown = time.Hour

// RecordUses handles [api.PostAccessLog]. It ignores duplicate entries and
// entries for grants whose node selector does not match the calling node.
func (s *Service) RecordUses(ctx context.Context, req api.AccessLogRequest) (res api.AccessLogResponse, err error) {
	nodeID := auth.CallerFrom(ctx).Node
	return res, s.store.Update(ctx, func(tx *store.Tx) error {
		n, err := node.Find(tx, nodeID)
		if err != nil {
			return err
		}
		for _, u := range req.Uses {
			grants, err := queryGrants(tx, `WHERE g.id = $1`, u.GrantID)
			if err != nil {
				return err
			}
			if len(grants) == 0 || !n.Matches(grants[0].NodeSelector) {
				continue
			}
			if err := recordUse(tx, n, grants[0], u); err != nil {
				return err
			}
		}
		_, err = tx.Exec(`
			DELETE FROM grant_uses WHERE node_id = $1
				AND id <= (SELECT id FROM grant_uses WHERE node_id = $1 ORDER BY id DESC LIMIT 1 OFFSET $2)`,
			n.ID, maxUses)
		return err
	})
}

func recordUse(tx *store.Tx, n node.Row, g api.Grant, u api.AccessLogEntry) error {
	var usedRecently bool
	err := tx.QueryRow(`SELECT COUNT(*) > 0 FROM grant_uses WHERE node_id = $1 AND grant_id = $2 AND received_at > $3`,
		n.ID, g.ID, tx.Now.Add(-eventCooldown).UnixMilli()).Scan(&usedRecently)
	if err != nil {
		return fmt.Errorf("check recent grant uses: %w", err)
	}
	inserted, err := tx.ExecAffected(`
		INSERT INTO grant_uses (id, node_id, entry_id, grant_id, at, received_at)
		VALUES ($1, $2, $3, $4, $5, $6)
		ON CONFLICT (node_id, entry_id) DO NOTHING`,
		tx.NewID("use"), n.ID, u.ID, g.ID, tx.ClampMillis(u.At), tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("store grant use: %w", err)
	}
	if usedRecently || !inserted {
		return nil
	}
	return event.Record(tx, api.Event{Kind: "access_used", NodeID: n.ID, Subject: g.ID, Message: describe(g)})
}

// loadLastUse sets g.LastUsedAt and g.LastUsedNode.
func loadLastUse(tx *store.Tx, g *api.Grant) error {
	var at int64
	err := tx.QueryRow(`
		SELECT u.at, n.name FROM grant_uses u JOIN nodes n ON n.id = u.node_id
		WHERE u.grant_id = $1 ORDER BY u.at DESC, u.id DESC LIMIT 1`, g.ID).
		Scan(&at, &g.LastUsedNode)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read last grant use: %w", err)
	}
	g.LastUsedAt = store.Time(at)
	return nil
}

// ListUses handles [api.ListAccessLog]. It returns uses newest first.
func (s *Service) ListUses(ctx context.Context, req api.ListAccessLogRequest) (page api.Page[api.GrantUse], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT u.id, u.at, g.id, g.local_user, g.fingerprint, g.comment, n.id, n.name
			FROM grant_uses u JOIN grants g ON g.id = u.grant_id JOIN nodes n ON n.id = u.node_id
			WHERE ($1 = '' OR u.id < $1) AND ($2 = '' OR g.local_user = $2) AND ($3 = '' OR n.id = $3 OR n.name = $3)
			ORDER BY u.id DESC LIMIT $4`, req.After, req.User, req.Node, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list uses: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), func(row store.Scanner) (u api.GrantUse, err error) {
			var at int64
			err = row.Scan(&u.ID, &at, &u.GrantID, &u.User, &u.Fingerprint, &u.Comment, &u.NodeID, &u.Node)
			u.At = time.UnixMilli(at).UTC()
			return u, err
		}, func(u api.GrantUse) string { return u.ID })
		return err
	})
	return page, err
}

// Sweep prunes uses and expired grants older than 30 days.
func (s *Service) Sweep(ctx context.Context) error {
	return s.store.Update(ctx, func(tx *store.Tx) error {
		cutoff := tx.Now.Add(-retention).UnixMilli()
		for _, query := range []string{
			`DELETE FROM grant_uses
			WHERE received_at < $1 OR grant_id IN (SELECT id FROM grants WHERE expires_at < $1)`,
			`DELETE FROM grants WHERE expires_at < $1`,
		} {
			if _, err := tx.Exec(query, cutoff); err != nil {
				return fmt.Errorf("prune grants: %w", err)
			}
		}
		return nil
	})
}
