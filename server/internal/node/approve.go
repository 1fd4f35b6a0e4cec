package node

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Approve is api.ApproveNode. A try is counted before the code is looked at, so
// that many at once are not more than one after the other.
func (s *Service) Approve(ctx context.Context, req api.ApproveNodeRequest) (n api.Node, err error) {
	code, err := seal.ParseApprovalCode(req.Code)
	if err != nil {
		return n, err
	}
	// One at a time: each hash takes 64 MiB. Who waits here has counted nothing.
	s.hashing.Lock()
	defer s.hashing.Unlock()
	if err := ctx.Err(); err != nil {
		return n, err
	}
	a, err := s.try(ctx, req.Node)
	if err != nil {
		return n, err
	}
	if !code.Matches(a.key, a.hash) {
		return n, s.refuse(ctx, a)
	}
	err = s.contend(ctx, func(tx *store.Tx) error {
		if err := s.approve(tx, a.id); err != nil {
			return err
		}
		n, err = s.get(tx, a.id)
		return err
	})
	return n, err
}

// awaiting is a node that awaits approval, after a try was counted.
type awaiting struct {
	id, name string
	left     int // tries
	hash     []byte
	key      ed25519.PublicKey // with which it joined
}

// try counts one. It stands whatever becomes of the request.
func (s *Service) try(ctx context.Context, ref string) (a awaiting, err error) {
	err = s.Store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) error {
		row, err := Find(tx, ref)
		if err != nil {
			return err
		}
		if row.Status != api.StatusAwaiting {
			return notAwaiting(row)
		}
		if _, _, err := prospect(tx, row.ID); err != nil {
			return err // before it counts: another code would not help
		}
		if err := mayLabel(tx, row); err != nil {
			return err
		}
		a = awaiting{id: row.ID, name: row.Name}
		var hash, key string
		err = tx.QueryRow(`
			UPDATE nodes SET approval_tries = approval_tries + 1 WHERE id = $1 AND approval_tries < $2
			RETURNING $2 - approval_tries, approval_hash, approval_key`, row.ID, api.MaxApprovalAttempts).Scan(&a.left, &hash, &key)
		if errors.Is(err, sql.ErrNoRows) {
			return api.Errorf(api.ApprovalLocked, "%d wrong codes were given for node %s; revoke it, and join the machine again with a new token",
				api.MaxApprovalAttempts, row.Name)
		}
		if err != nil {
			return fmt.Errorf("count approval: %w", err)
		}
		return a.read(hash, key)
	})
	return a, err
}

// mayLabel leaves it to admins to approve a machine that gives itself labels: by them
// it gets secrets and logins, which others may not give.
func mayLabel(tx *store.Tx, n Row) error {
	var own bool
	if err := tx.QueryRow(`SELECT own_labels FROM nodes WHERE id = $1`, n.ID).Scan(&own); err != nil {
		return fmt.Errorf("read whose labels the node has: %w", err)
	}
	if by := auth.OperatorFrom(tx.CallerContext()); own && !by.Scope.Includes(api.ScopeAdmin) {
		return api.Errorf(api.InsufficientScope, "node %s has given itself labels (it has %s), by which it may get secrets and logins: "+
			"its approval needs an operator token of scope admin, and this one has %s", n.Name, n.Labels, by.Scope)
	}
	return nil
}

func (a *awaiting) read(hash, key string) error {
	spki, err := base64.StdEncoding.DecodeString(key)
	if err != nil {
		return fmt.Errorf("read approval key: %w", err)
	}
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return fmt.Errorf("read approval key: %w", err)
	}
	a.key, _ = public.(ed25519.PublicKey) // no other joins
	if a.hash, err = base64.StdEncoding.DecodeString(hash); err != nil {
		return fmt.Errorf("read approval hash: %w", err)
	}
	return nil
}

// refuse tells of a wrong code.
func (s *Service) refuse(ctx context.Context, a awaiting) error {
	said := fmt.Sprintf("a wrong approval code; tries left: %d", a.left)
	if a.left == 0 {
		said = "a wrong approval code, and the last try: it cannot be approved any more"
	}
	err := s.Store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) error {
		return event.Record(tx, api.Event{Kind: "node_approval_failed", NodeID: a.id, Message: a.name + ": " + said})
	})
	if err != nil {
		return err
	}
	return api.Errorf(api.ApprovalCodeWrong, "node %s: %s; the agent shows the code on its machine, in its log and by `beckon-agent status`", a.name, said)
}

// approve has a node's work begin, and its cursors say so.
func (s *Service) approve(tx *store.Tx, id string) error {
	name, replaces, err := prospect(tx, id)
	if err != nil {
		return err
	}
	if replaces != "" {
		if err := s.revoke(tx, replaces, "node_replaced"); err != nil {
			return err
		}
	}
	won, err := tx.Changed(`
		UPDATE nodes SET status = 'active', name = $2, approval_hash = '', approval_key = '' WHERE id = $1 AND status = 'awaiting_approval'`, id, name)
	if err != nil {
		return fmt.Errorf("approve node: %w", err)
	}
	row, err := Find(tx, id)
	if err != nil {
		return err
	}
	if !won {
		return notAwaiting(row)
	}
	tx.After(func() { s.Hub.Nudge(id) })
	said := name + " was approved"
	if len(row.Labels) > 0 { // some may be the machine's own words
		said += ", with " + row.Labels.String()
	}
	return event.Record(tx, api.Event{Kind: "node_approved", NodeID: id, Message: said})
}

// prospect is what a node that awaits approval will be: its name, and which
// node it replaces. The error says what is in its way. One that nobody has named
// takes the name of the node it replaces, which had it until now.
func prospect(tx *store.Tx, id string) (name, replaces string, err error) {
	var machine, inherited string
	err = tx.QueryRow(`
		SELECT n.name, n.machine_lock, t.replaces, COALESCE(r.name, '')
		FROM nodes n JOIN join_tokens t ON t.node_id = n.id LEFT JOIN nodes r ON r.id = t.replaces WHERE n.id = $1`, id).
		Scan(&name, &machine, &replaces, &inherited)
	if err != nil {
		return "", "", fmt.Errorf("read awaiting node: %w", err)
	}
	if err := refuseDuplicate(tx, machine, "", replaces); err != nil {
		return "", "", err
	}
	if inherited == "" || !strings.HasSuffix(name, tailOf(id)) {
		return name, replaces, nil
	}
	taken, err := taken(tx, inherited, replaces, false)
	if !taken {
		name = inherited
	}
	return name, replaces, err
}

func notAwaiting(row Row) error {
	if row.Status == api.StatusPending {
		return api.Errorf(api.NotAwaitingApproval, "node %s is pending; run its join command on the machine first, which then shows the code", row.Name)
	}
	return api.Errorf(api.NotAwaitingApproval, "node %s is %s; there is nothing to approve", row.Name, row.Status)
}
