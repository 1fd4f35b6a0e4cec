package node

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// restoreHint explains why a node with valid credentials can be unknown.
const restoreHint = "the server may have been restored from an older backup"

// Authorize checks that an authenticated node may use the agent API, and returns
// c with the node's kind, approval status and current session filled in. Its
// errors are those of [Service.CheckJoined] and [Service.CheckSignedMode].
func (s *Service) Authorize(ctx context.Context, c auth.Caller) (auth.Caller, error) {
	state, err := s.joinedState(ctx, c.Node)
	c.Kind, c.AwaitingApproval, c.ActiveSession = state.kind, state.status == api.StatusAwaitingApproval, state.session
	if err != nil || !c.Signed || s.allowSigned || state.allowSigned {
		return c, err
	}
	signed := auth.Caller{Node: c.Node, Signed: true}
	return c, s.store.View(ctx, func(tx *store.Tx) error { return s.CheckSignedMode(tx, signed) })
}

// CheckJoined returns nil if the node is active or awaiting approval,
// [api.NodeRevoked] if it was revoked or has left, and [api.NodeUnknown]
// otherwise.
func (s *Service) CheckJoined(tx *store.Tx, id string) error {
	state, err := loadAgentState(tx, id)
	if err != nil {
		return err
	}
	return s.checkStatus(id, state.status, tx.Now)
}

func (s *Service) checkStatus(id string, status api.NodeStatus, now time.Time) error {
	switch {
	case status == api.StatusLeft:
		return s.revokedError(id, "has left", now)
	case status == api.StatusRevoked:
		return s.revokedError(id, "was revoked", now)
	case !status.Joined():
		return notJoinedError(id, status)
	}
	return nil
}

func notJoinedError(id string, status api.NodeStatus) error {
	return api.Errorf(api.NodeUnknown, "node %s has status %s; %s", id, status, restoreHint)
}

// revokedError returns an [api.NodeRevoked] error with a signed proof of the
// revocation, because a TLS-intercepting proxy could forge an unsigned error.
func (s *Service) revokedError(id, reason string, now time.Time) error {
	err := api.Errorf(api.NodeRevoked, "node %s %s; join again with a new token", id, reason)
	proof := s.authority.Signer().Sign(seal.TagRevoked, id, now.UnixMilli(), []byte("{}"))
	err.Revoked = &proof
	return err
}

// CheckSignedMode returns [api.SigningNotAllowed] if c uses signed mode (request
// signatures instead of a client certificate) without an operator's permission.
// See PROTOCOL.md, "Signed mode".
func (s *Service) CheckSignedMode(tx *store.Tx, c auth.Caller) error {
	if !c.Signed || s.allowSigned {
		return nil
	}
	var name string
	var allowed bool
	err := tx.QueryRow(`SELECT name, allow_signed FROM nodes WHERE id = $1`, c.Node).Scan(&name, &allowed)
	switch {
	case errors.Is(err, sql.ErrNoRows): // a join whose pending node was deleted; it fails later
		return nil
	case err != nil:
		return fmt.Errorf("read signed mode permission: %w", err)
	case !allowed:
		return api.Errorf(api.SigningNotAllowed,
			"a proxy intercepts TLS between node %s and this server, and signed mode is not allowed; "+
				"run `beckon node allow-signed %s`, or start the server with --allow-signed", name, name)
	}
	return nil
}

// AllowSigned implements [api.AllowSigned].
func (s *Service) AllowSigned(ctx context.Context, req api.AllowSignedRequest) (n api.Node, err error) {
	err = idempotency.Mutate(ctx, s.store, &n, func(tx *store.Tx) error {
		row, err := Find(tx, req.Node)
		if err != nil {
			return err
		}
		if _, err := tx.Exec(`UPDATE nodes SET allow_signed = $2 WHERE id = $1`, row.ID, req.Allow); err != nil {
			return fmt.Errorf("store signed mode permission: %w", err)
		}
		Invalidate(tx, row.ID)
		if n, err = s.Load(tx, row.ID); err != nil {
			return err
		}
		message := n.Name + " must present its client certificate"
		if req.Allow {
			message = n.Name + " may use signed mode behind a TLS-intercepting proxy"
		}
		return event.Record(tx, api.Event{Kind: "node_signing_changed", NodeID: n.ID, Message: message})
	})
	return n, err
}
