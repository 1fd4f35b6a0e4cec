package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"database/sql"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// The prefixes make a leaked token easy to find and to name.
const (
	OperatorPrefix = "bkn_op_"
	JoinPrefix     = "bkn_join_"
)

// NewToken makes a token of 32 random bytes, and the hash that is all that is
// kept of it.
func NewToken(prefix string) (token, hash string) {
	token = prefix + strings.ToLower(rand.Text()+rand.Text())
	return token, TokenHash(token)
}

// TokenHash is how a token is looked up. It is a plain hash because the token
// is as random as a key: there is nothing to guess.
func TokenHash(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

// Operators knows the operators' tokens.
type Operators struct {
	store *store.Store

	mu   sync.Mutex
	used map[string]time.Time // by id, since the last Flush
}

// NewOperators returns an Operators backed by st.
func NewOperators(st *store.Store) *Operators {
	return &Operators{store: st}
}

// CreateAdminToken makes an operator token that may do everything and has no end, for the owner
// of the machine.
func (o *Operators) CreateAdminToken(ctx context.Context) (token string, err error) {
	token, hash := NewToken(OperatorPrefix)
	err = o.store.Mutate(ctx, func(tx *store.Tx) error {
		_, err := insert(tx, api.OperatorToken{Scope: api.ScopeAdmin}, hash)
		return err
	})
	return token, err
}

// HasTokens reports whether there is an operator token at all.
func (o *Operators) HasTokens(ctx context.Context) (any bool, err error) {
	err = o.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) > 0 FROM operator_tokens`).Scan(&any)
	})
	return any, err
}

// Operator is who holds a token.
type Operator struct {
	ID    string // of the token
	Name  string // "" of those that the machine's owner minted
	Scope api.Scope
}

// RequireScope refuses what the token's scope does not include.
func (o Operator) RequireScope(needed api.Scope) error {
	if o.Scope.Includes(needed) {
		return nil
	}
	return api.Errorf(api.InsufficientScope, "the call needs an operator token of scope %s, and this one has %s", needed, o.Scope)
}

// Authenticate says whose operator token a request carries. One that is unknown, one that
// was revoked and one that has run out are told alike, after the same work: the
// database finds none of them.
func (o *Operators) Authenticate(r *http.Request) (Operator, error) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") { // RFC 9110 section 11.1
		return Operator{}, api.Errorf(api.OperatorTokenMissing, "send an operator token as Authorization: Bearer bkn_op_…")
	}
	var by Operator
	var now time.Time
	var kept string
	hash := TokenHash(strings.TrimSpace(token))
	err := o.store.View(r.Context(), func(tx *store.Tx) error {
		now = tx.Now
		return tx.QueryRow(`
			SELECT hash, id, name, scope FROM operator_tokens WHERE hash = $1 AND revoked_at = 0 AND (expires_at = 0 OR expires_at > $2)`,
			hash, now.UnixMilli()).Scan(&kept, &by.ID, &by.Name, &by.Scope)
	})
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return Operator{}, err
	}
	if subtle.ConstantTimeCompare([]byte(hash), []byte(kept)) != 1 {
		return Operator{}, api.Errorf(api.OperatorTokenInvalid, "this operator token is not known here, or is good no more")
	}
	o.use(by.ID, now)
	return by, nil
}

type operatorKey struct{}

// WithOperator returns the context of a call by the holder of a token.
func WithOperator(ctx context.Context, by Operator) context.Context {
	return context.WithValue(ctx, operatorKey{}, by)
}

// OperatorFrom is the holder of the token that came with a call; the zero Operator
// where none did.
func OperatorFrom(ctx context.Context) Operator {
	by, _ := ctx.Value(operatorKey{}).(Operator)
	return by
}
