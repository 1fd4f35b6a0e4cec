package auth

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// MaxSessions limits the sessions of one token or user. Signing in beyond the limit
// deletes the oldest session.
const MaxSessions = 20

// activeSessions matches the sessions that are valid at the time $1. It checks
// the token on every use, so that a sign-in cannot race with a revocation.
const activeSessions = ` FROM sessions WHERE expires_at > $1 AND NOT EXISTS (
	SELECT 1 FROM operator_tokens t WHERE t.id = sessions.actor_id AND t.revoked_at <> 0) `

const selectSessions = `
	SELECT id, actor_id, name, scope, apps, method, address, user_agent, created_at, expires_at` +
	activeSessions

// AuthenticateSession returns the operator for a session credential, or
// [api.OperatorTokenInvalid].
func (o *Operators) AuthenticateSession(ctx context.Context, credential string) (Operator, error) {
	var op Operator
	var now time.Time
	var expires int64
	err := o.store.View(ctx, func(tx *store.Tx) error {
		now = tx.Now
		return tx.QueryRow(
			`SELECT id, actor_id, name, scope, apps, method, expires_at`+activeSessions+`AND hash = $2`,
			now.UnixMilli(), TokenHash(credential)).
			Scan(&op.SessionID, &op.ID, &op.Name, &op.Scope, store.JSON(&op.Apps), &op.Method, &expires)
	})
	if errors.Is(err, sql.ErrNoRows) {
		err = api.Errorf(api.OperatorTokenInvalid, "the session has expired or was revoked; sign in again")
	}
	if err != nil {
		return Operator{}, err
	}
	op.ExpiresAt = store.Time(expires)
	if op.Method != api.AuthOIDC {
		o.recordUse(op.ID, now)
	}
	return op, nil
}

// SessionParams describes a session to create.
type SessionParams struct {
	Operator           Operator
	Method             string // api.AuthToken, api.AuthLink or api.AuthOIDC
	OIDCConfigID       string // see [Operators.EndStaleSessions]
	Address, UserAgent string
	Replaces           string // the browser's previous credential, if any
}

// CreateSession stores a session and returns its credential and lifetime.
func CreateSession(tx *store.Tx, p SessionParams) (credential string, ttl time.Duration, err error) {
	credential, hash := NewToken(SessionPrefix)
	op, id := p.Operator, tx.NewID("ses")
	expires := op.limitExpiry(tx.Now.Add(api.SessionTTL))
	_, err = tx.Exec(`
		DELETE FROM sessions WHERE hash = $1 OR actor_id = $2 AND id NOT IN (
			SELECT id FROM sessions WHERE actor_id = $2 AND hash <> $1 ORDER BY id DESC LIMIT $3)`,
		TokenHash(p.Replaces), op.ID, MaxSessions-1)
	if err != nil {
		return "", 0, fmt.Errorf("delete replaced sessions: %w", err)
	}
	_, err = tx.Exec(`
		INSERT INTO sessions (id, hash, actor_id, name, scope, apps, method, policy, address,
			user_agent, created_at, expires_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)`,
		id, hash, op.ID, op.Name, op.Scope, store.JSON(op.Apps), p.Method, p.OIDCConfigID, p.Address,
		p.UserAgent, tx.Now.UnixMilli(), expires.UnixMilli())
	if err != nil {
		return "", 0, fmt.Errorf("store session: %w", err)
	}
	return credential, expires.Sub(tx.Now), event.Record(tx, api.Event{
		Kind: "session_started", Subject: id,
		Message: fmt.Sprintf("%s, by %s, with scope %s", op.DisplayName(), p.Method, op.Scope),
	})
}

// limitExpiry returns t, or the operator's own expiry if that is earlier.
func (o Operator) limitExpiry(t time.Time) time.Time {
	if o.ExpiresAt != nil && o.ExpiresAt.Before(t) {
		return *o.ExpiresAt
	}
	return t
}

// Identity implements [api.GetIdentity].
func (o *Operators) Identity(ctx context.Context, _ api.IdentityRequest) (api.Identity, error) {
	op := OperatorFrom(ctx)
	return api.Identity{
		Name: op.DisplayName(), Scope: op.Scope, Apps: op.Apps,
		Method: cmp.Or(op.Method, api.AuthBearer), ExpiresAt: op.ExpiresAt,
	}, nil
}

func scanSession(caller Operator) func(store.Scanner) (api.Session, error) {
	return func(row store.Scanner) (s api.Session, err error) {
		var created, expires int64
		err = row.Scan(&s.ID, &s.ActorID, &s.Name, &s.Scope, store.JSON(&s.Apps), &s.Method,
			&s.Address, &s.UserAgent, &created, &expires)
		s.Name, s.Current = cmp.Or(s.Name, s.ActorID), s.ID == caller.SessionID
		s.CreatedAt, s.ExpiresAt = time.UnixMilli(created).UTC(), time.UnixMilli(expires).UTC()
		return s, err
	}
}

// ListSessions implements [api.ListSessions].
func (o *Operators) ListSessions(
	ctx context.Context, req api.ListSessionsRequest,
) (page api.Page[api.Session], err error) {
	err = o.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(selectSessions+`AND ($2 = '' OR id < $2) ORDER BY id DESC LIMIT $3`,
			tx.Now.UnixMilli(), req.After, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list sessions: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scanSession(OperatorFrom(ctx)),
			func(s api.Session) string { return s.ID })
		return err
	})
	return page, err
}

// RevokeSession implements [api.RevokeSession]. It returns [api.NotFound] if
// the session is not active.
func (o *Operators) RevokeSession(
	ctx context.Context, req api.RevokeSessionRequest,
) (s api.Session, err error) {
	err = idempotency.Mutate(ctx, o.store, &s, func(tx *store.Tx) error {
		row := tx.QueryRow(selectSessions+`AND id = $2`, tx.Now.UnixMilli(), req.ID)
		switch s, err = scanSession(OperatorFrom(ctx))(row); {
		case errors.Is(err, sql.ErrNoRows):
			return api.Errorf(api.NotFound, "session not found")
		case err != nil:
			return fmt.Errorf("find session: %w", err)
		}
		if _, err := tx.Exec(`DELETE FROM sessions WHERE id = $1`, s.ID); err != nil {
			return fmt.Errorf("delete session: %w", err)
		}
		o.announceRevocation(tx)
		return event.Record(tx, api.Event{Kind: "session_ended", Subject: s.ID, Message: s.Name})
	})
	return s, err
}

// CountSessions returns the number of active sessions.
func CountSessions(tx *store.Tx) (n int, err error) {
	err = tx.QueryRow(`SELECT COUNT(*)`+activeSessions, tx.Now.UnixMilli()).Scan(&n)
	return n, err
}

// EndStaleSessions deletes the OpenID Connect sessions that were created under a
// different OpenID Connect configuration. oidcConfigID identifies the current
// configuration. It writes only if there are such sessions, so that a server can
// normally start on a full disk.
func (o *Operators) EndStaleSessions(ctx context.Context, oidcConfigID string) error {
	const stale = ` FROM sessions WHERE policy <> '' AND policy <> $1`
	var n int
	err := o.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*)`+stale, oidcConfigID).Scan(&n)
	})
	if err != nil || n == 0 {
		return err
	}
	return o.store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`DELETE`+stale, oidcConfigID)
		return err
	})
}

// PruneSessions deletes expired sessions and sign-in links.
func (o *Operators) PruneSessions(ctx context.Context) error {
	return o.store.Update(ctx, func(tx *store.Tx) error {
		return deleteSignIns(tx, ` WHERE expires_at <= $1`, tx.Now.UnixMilli())
	})
}

// EndSessionsAfterRestore deletes all sessions and sign-in links, because they
// may have been revoked or used since the backup.
func EndSessionsAfterRestore(tx *store.Tx) error { return deleteSignIns(tx, "") }

func deleteSignIns(tx *store.Tx, where string, args ...any) error {
	for _, table := range []string{"sessions", "sign_in_links"} {
		if _, err := tx.Exec(`DELETE FROM `+table+where, args...); err != nil {
			return fmt.Errorf("delete %s: %w", table, err)
		}
	}
	return nil
}
