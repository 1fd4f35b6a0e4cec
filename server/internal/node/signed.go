package node

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// LookupSigningKey finds who signs with the key that has a hash, and the key. Like its
// certificate it is good until an end, which is Until, and for as long as its CA is.
// The error is api.NodeUnknown.
func (s *Service) LookupSigningKey(ctx context.Context, hash string) (c auth.Caller, key ed25519.PublicKey, err error) {
	var text string
	var until int64
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT node_id, identity_key, expires_at, ca_sha256 FROM node_keys WHERE hash = $1`, hash).
			Scan(&c.Node, &text, &until, &c.CA)
	})
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return c, nil, api.Errorf(api.NodeUnknown, "no node is known here by the key that signed; the server may have been restored from an older backup")
	case err != nil:
		return c, nil, fmt.Errorf("find the node's key: %w", err)
	}
	c.ExpiresAt, c.Signed, c.Key = time.UnixMilli(until).UTC(), true, hash
	if key, err = base64.StdEncoding.DecodeString(text); err != nil {
		return c, nil, fmt.Errorf("read the node's key: %w", err)
	}
	return c, key, nil
}

// maySign refuses a caller that signs though nobody has allowed it.
func (s *Service) maySign(tx *store.Tx, c auth.Caller) error {
	if !c.Signed || s.AllSigned {
		return nil
	}
	var name string
	var allowed bool
	err := tx.QueryRow(`SELECT name, allow_signed FROM nodes WHERE id = $1`, c.Node).Scan(&name, &allowed)
	switch {
	case errors.Is(err, sql.ErrNoRows): // a token whose node is gone, which its join finds out
		return nil
	case err != nil:
		return fmt.Errorf("read whether the node may sign: %w", err)
	case !allowed:
		return api.Errorf(api.SigningNotAllowed, "a proxy opens TLS between node %s and this server, and nobody has allowed that here: "+
			"run `beckon node allow-signed %s`, or the server with --allow-signed", name, name)
	}
	return nil
}

// AllowSigned is api.AllowSigned.
func (s *Service) AllowSigned(ctx context.Context, req api.AllowSignedRequest) (n api.Node, err error) {
	err = s.Store.Mutate(ctx, func(tx *store.Tx) error {
		row, err := Find(tx, req.Node)
		if err != nil {
			return err
		}
		if err := allowSigned(tx, row.ID, req.Allow); err != nil {
			return err
		}
		if n, err = s.get(tx, row.ID); err != nil {
			return err
		}
		said := map[bool]string{true: "may sign its requests, behind a proxy that opens TLS", false: "must show its certificate"}[req.Allow]
		return event.Record(tx, api.Event{Kind: "node_signing_changed", NodeID: n.ID, Message: n.Name + " " + said})
	})
	return n, err
}

func allowSigned(tx *store.Tx, node string, allow bool) error {
	if _, err := tx.Exec(`UPDATE nodes SET allow_signed = $2 WHERE id = $1`, node, allow); err != nil {
		return fmt.Errorf("store whether the node may sign: %w", err)
	}
	return nil
}

// proxyOf is who opens TLS on the way of a heartbeat, as far as its agent says it.
func proxyOf(c auth.Caller, req api.HeartbeatRequest) *api.Proxy {
	if !c.Signed {
		return nil
	}
	said := cmp.Or(req.Proxy, &api.Proxy{})
	return &api.Proxy{Issuer: api.Truncate(said.Issuer, 255), SHA256: api.Truncate(said.SHA256, 64)}
}
