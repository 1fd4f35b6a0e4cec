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
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// restoreHint explains how a node with valid credentials can be unknown.
const restoreHint = "the server may have been restored from an older backup"

// Authorize checks that an authenticated node may use the agent API, and returns
// c with the node's approval status and current session filled in. Its errors
// are those of [Service.CheckJoined] and [Service.CheckSignedMode].
func (s *Service) Authorize(ctx context.Context, c auth.Caller) (auth.Caller, error) {
	err := s.store.View(ctx, func(tx *store.Tx) error {
		if err := s.loadCaller(tx, &c); err != nil {
			return err
		}
		return s.CheckSignedMode(tx, c)
	})
	return c, err
}

// CheckJoined returns nil if the node is active or awaiting approval,
// [api.NodeRevoked] if it was revoked or has left, and [api.NodeUnknown]
// otherwise.
func (s *Service) CheckJoined(tx *store.Tx, id string) error {
	return s.loadCaller(tx, &auth.Caller{Node: id})
}

func (s *Service) loadCaller(tx *store.Tx, c *auth.Caller) error {
	var status api.NodeStatus
	err := tx.QueryRow(`SELECT status, agent_session FROM nodes WHERE id = $1`, c.Node).Scan(&status, &c.ActiveSession)
	c.AwaitingApproval = status == api.StatusAwaiting
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return api.Errorf(api.NodeUnknown, "unknown node %s; %s", c.Node, restoreHint)
	case err != nil:
		return fmt.Errorf("check node: %w", err)
	case status == api.StatusLeft:
		return s.revokedError(c.Node, "has left", tx.Now)
	case status == api.StatusRevoked:
		return s.revokedError(c.Node, "was revoked", tx.Now)
	case !status.Joined():
		return api.Errorf(api.NodeUnknown, "node %s has status %s; %s", c.Node, status, restoreHint)
	}
	return nil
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
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		row, err := Find(tx, req.Node)
		if err != nil {
			return err
		}
		if _, err := tx.Exec(`UPDATE nodes SET allow_signed = $2 WHERE id = $1`, row.ID, req.Allow); err != nil {
			return fmt.Errorf("store signed mode permission: %w", err)
		}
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
