package auth

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Create implements [api.CreateOperatorToken]. The name of an expired token can
// be reused; the name of an active one yields [api.NameTaken].
func (o *Operators) Create(
	ctx context.Context, req api.CreateOperatorTokenRequest,
) (res api.CreatedOperatorToken, err error) {
	token, hash := NewToken(OperatorPrefix)
	err = idempotency.Mutate(ctx, o.store, &res, func(tx *store.Tx) error {
		t := api.OperatorToken{Name: req.Name, Scope: req.Scope}
		t.Apps = slices.Compact(slices.Sorted(slices.Values(req.Apps))) // nil if empty
		if req.ExpiresInS != nil {
			expiresAt := tx.Now.Add(time.Duration(*req.ExpiresInS) * time.Second)
			t.ExpiresAt = &expiresAt
		}
		_, err := tx.Exec(`
			UPDATE operator_tokens SET revoked_at = expires_at
			WHERE name = $1 AND revoked_at = 0 AND expires_at BETWEEN 1 AND $2`,
			req.Name, tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("free the name of an expired token: %w", err)
		}
		t, err = insert(tx, t, hash)
		res = api.CreatedOperatorToken{OperatorToken: t, Token: token}
		return err
	})
	if o.store.IsUniqueViolation(err) {
		err = api.Errorf(api.NameTaken,
			"operator token %q already exists; revoke it or choose another name", req.Name).WithCause(err)
	}
	return res, err
}

// insert stores a new token under its hash and records an event.
func insert(tx *store.Tx, t api.OperatorToken, hash string) (api.OperatorToken, error) {
	t.ID, t.State, t.CreatedAt = tx.NewID("opt"), api.OperatorTokenActive, tx.Now
	_, err := tx.Exec(`
		INSERT INTO operator_tokens (id, hash, name, scope, apps, created_at, expires_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7)`,
		t.ID, hash, t.Name, t.Scope, store.JSON(t.Apps), t.CreatedAt.UnixMilli(), store.Millis(t.ExpiresAt))
	if err != nil {
		return t, fmt.Errorf("store operator token: %w", err)
	}
	message := t.Name + ", with scope " + string(t.Scope)
	if t.Apps != nil {
		message += ", limited to " + strings.Join(t.Apps, ", ")
	}
	return t, event.Record(tx, api.Event{Kind: "operator_token_created", Subject: t.ID, Message: message})
}

// Reissue handles an idempotent retry of Create. The original secret is not
// stored, so Reissue replaces it with a new one under the same ID. It returns
// [api.Conflict] if the token has been used or revoked, or has expired.
func (o *Operators) Reissue(
	ctx context.Context, original api.CreatedOperatorToken,
) (res api.CreatedOperatorToken, err error) {
	if err := o.Flush(store.WithoutHooks(ctx)); err != nil {
		return res, err
	}
	token, hash := NewToken(OperatorPrefix)
	err = o.store.Mutate(ctx, func(tx *store.Tx) error {
		updated, err := tx.ExecAffected(`
			UPDATE operator_tokens SET hash = $2
			WHERE id = $1 AND used_at = 0 AND revoked_at = 0 AND (expires_at = 0 OR expires_at > $3)`,
			original.ID, hash, tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("replace operator token: %w", err)
		}
		if !updated {
			return api.Errorf(api.Conflict, "cannot reissue the operator token for this idempotency key: "+
				"it was used or revoked, or has expired")
		}
		return event.Record(tx, api.Event{Kind: "operator_token_replaced", Subject: original.ID, Message: original.Name})
	})
	return api.CreatedOperatorToken{OperatorToken: original.OperatorToken, Token: token}, err
}

const selectTokens = `SELECT id, name, scope, apps, created_at, expires_at, used_at, revoked_at FROM operator_tokens `

// List implements [api.ListOperatorTokens]. It returns the newest tokens first.
func (o *Operators) List(
	ctx context.Context, req api.ListOperatorTokensRequest,
) (page api.Page[api.OperatorToken], err error) {
	err = o.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(selectTokens+`WHERE ($1 = '' OR id < $1) ORDER BY id DESC LIMIT $2`,
			req.After, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list operator tokens: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scanToken(tx.Now), func(t api.OperatorToken) string { return t.ID })
		return err
	})
	return page, err
}

func scanToken(now time.Time) func(store.Scanner) (api.OperatorToken, error) {
	return func(row store.Scanner) (t api.OperatorToken, err error) {
		var created, expires, used, revoked int64
		err = row.Scan(&t.ID, &t.Name, &t.Scope, store.JSON(&t.Apps), &created, &expires, &used, &revoked)
		if err != nil {
			return t, err
		}
		t.CreatedAt, t.ExpiresAt, t.LastUsedAt = time.UnixMilli(created).UTC(), store.Time(expires), store.Time(used)
		switch {
		case revoked > 0:
			t.State = api.OperatorTokenRevoked
		case expires > 0 && expires <= now.UnixMilli():
			t.State = api.OperatorTokenExpired
		default:
			t.State = api.OperatorTokenActive
		}
		return t, nil
	}
}

// Revoke implements [api.RevokeOperatorToken]. It is idempotent. A name refers
// to the unrevoked token with that name, or else to the most recent one. It returns
// [api.LastAdminToken] instead of revoking the only non-expiring admin token.
func (o *Operators) Revoke(ctx context.Context, req api.RevokeOperatorTokenRequest) (t api.OperatorToken, err error) {
	err = idempotency.Mutate(ctx, o.store, &t, func(tx *store.Tx) error {
		find := func(ref string) error {
			t, err = scanToken(tx.Now)(tx.QueryRow(selectTokens+`
				WHERE id = $1 OR name = $1 AND name <> '' ORDER BY revoked_at > 0, id DESC LIMIT 1`, ref))
			return err
		}
		switch err := find(req.Token); {
		case errors.Is(err, sql.ErrNoRows):
			return api.Errorf(api.NotFound, "operator token not found; see `beckon operator list`")
		case err != nil:
			return fmt.Errorf("find operator token: %w", err)
		case t.State == api.OperatorTokenRevoked:
			return nil
		}
		updated, err := tx.ExecAffected(`
			UPDATE operator_tokens SET revoked_at = $2
			WHERE id = $1 AND (scope <> 'admin' OR expires_at <> 0 OR EXISTS (
				SELECT 1 FROM operator_tokens o
				WHERE o.id <> $1 AND o.scope = 'admin' AND o.expires_at = 0 AND o.revoked_at = 0))`,
			t.ID, tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("revoke operator token: %w", err)
		}
		if !updated {
			return api.Errorf(api.LastAdminToken,
				"cannot revoke the last admin token that never expires; create another one first")
		}
		if err := find(t.ID); err != nil {
			return fmt.Errorf("read operator token: %w", err)
		}
		o.announceRevocation(tx)
		return event.Record(tx, api.Event{Kind: "operator_token_revoked", Subject: t.ID, Message: t.Name})
	})
	return t, err
}

// recordUse buffers a token's last-used time for the next Flush.
func (o *Operators) recordUse(id string, at time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lastUsed == nil {
		o.lastUsed = map[string]time.Time{}
	}
	o.lastUsed[id] = at
}

// Flush writes the buffered last-used times to the database. Buffering them
// saves each request a write. If the write fails, they stay buffered.
func (o *Operators) Flush(ctx context.Context) error {
	o.mu.Lock()
	used := maps.Clone(o.lastUsed)
	o.mu.Unlock()
	if len(used) == 0 {
		return nil
	}
	err := o.store.Update(ctx, func(tx *store.Tx) error {
		for _, id := range slices.Sorted(maps.Keys(used)) { // a fixed order avoids deadlocks
			_, err := tx.Exec(`UPDATE operator_tokens SET used_at = $2 WHERE id = $1 AND used_at < $2`,
				id, used[id].UnixMilli())
			if err != nil {
				return fmt.Errorf("update operator token last-used time: %w", err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	// Retain uses that were recorded during the write.
	maps.DeleteFunc(o.lastUsed, func(id string, at time.Time) bool { return at.Equal(used[id]) })
	return nil
}
