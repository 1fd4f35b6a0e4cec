package auth

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// MaxLinks limits the unused sign-in links of one token. Creating a link beyond the
// limit deletes the oldest one.
const MaxLinks = 10

// CreateLink stores a sign-in link for the operator token in ctx, and leaves its
// URL empty. It returns [api.InsufficientScope] if the caller is a console session,
// which could otherwise renew itself forever.
func (o *Operators) CreateLink(ctx context.Context) (link api.SignInLink, err error) {
	op := OperatorFrom(ctx)
	if op.SessionID != "" {
		return link, api.Errorf(api.InsufficientScope,
			"a console session cannot create sign-in links; run `beckon console` with an operator token")
	}
	code, hash := NewToken(SignInLinkPrefix)
	err = o.store.Mutate(ctx, func(tx *store.Tx) error {
		link = api.SignInLink{Code: code, ExpiresAt: op.limitExpiry(tx.Now.Add(api.SignInLinkTTL))}
		_, err := tx.Exec(`
			DELETE FROM sign_in_links WHERE token_id = $1 AND id NOT IN (
				SELECT id FROM sign_in_links WHERE token_id = $1 ORDER BY id DESC LIMIT $2)`,
			op.ID, MaxLinks-1)
		if err != nil {
			return fmt.Errorf("delete old sign-in links: %w", err)
		}
		_, err = tx.Exec(`INSERT INTO sign_in_links (id, hash, token_id, expires_at) VALUES ($1, $2, $3, $4)`,
			tx.NewID("lnk"), hash, op.ID, link.ExpiresAt.UnixMilli())
		if err != nil {
			return fmt.Errorf("store sign-in link: %w", err)
		}
		tx.AddAuditNote("sign-in link created")
		return nil
	})
	return link, err
}

// AuthenticateLink returns the operator token that created a sign-in link, or
// [api.OperatorTokenInvalid]. The caller must then call [ConsumeLink].
func (o *Operators) AuthenticateLink(ctx context.Context, code string) (op Operator, err error) {
	var expires int64
	err = o.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`
			SELECT t.id, t.name, t.scope, t.apps, t.expires_at
			FROM sign_in_links l JOIN operator_tokens t ON t.id = l.token_id
			WHERE l.hash = $1 AND l.expires_at > $2 AND t.revoked_at = 0`,
			TokenHash(code), tx.Now.UnixMilli()).
			Scan(&op.ID, &op.Name, &op.Scope, store.JSON(&op.Apps), &expires)
	})
	if errors.Is(err, sql.ErrNoRows) {
		err = invalidLink()
	}
	op.ExpiresAt = store.Time(expires)
	return op, err
}

// ConsumeLink deletes a sign-in link. It returns [api.OperatorTokenInvalid] if
// another request did so first.
func ConsumeLink(tx *store.Tx, code string) error {
	deleted, err := tx.ExecAffected(`DELETE FROM sign_in_links WHERE hash = $1`, TokenHash(code))
	if err == nil && !deleted {
		return invalidLink()
	}
	return err
}

func invalidLink() error {
	return api.Errorf(api.OperatorTokenInvalid,
		"the sign-in link is invalid, expired or already used; run `beckon console` for a new one")
}
