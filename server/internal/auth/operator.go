package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Token prefixes make leaked tokens easy to search for and identify.
const (
	OperatorPrefix   = "bkn_op_"
	JoinPrefix       = "bkn_join_"
	SessionPrefix    = "bkn_ses_"
	SignInLinkPrefix = "bkn_link_"
)

// NewToken generates a token with at least 256 bits of randomness. Only its
// hash should be stored.
func NewToken(prefix string) (token, hash string) {
	token = prefix + strings.ToLower(rand.Text()+rand.Text())
	return token, TokenHash(token)
}

// TokenHash returns the hex SHA-256 hash under which a token is stored. Tokens
// are too random to guess, so a slow or salted hash is unnecessary.
func TokenHash(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

// Operators manages and authenticates operator tokens and console sessions.
type Operators struct {
	store *store.Store

	mu       sync.Mutex
	lastUsed map[string]time.Time // token ID to the time of its last use, until Flush stores it
	revoked  chan struct{}        // see NextRevocation
}

// NewOperators returns an Operators backed by st.
func NewOperators(st *store.Store) *Operators {
	o := &Operators{store: st, revoked: make(chan struct{})}
	st.Bus().Subscribe(revocationTopic, bus.Handler{
		Receive: func(string) { o.signalRevocation() }, Resync: o.signalRevocation,
	})
	return o
}

// adminName is the name of the first admin token.
const adminName = "admin"

// CreateAdminToken creates an admin token that never expires. It is for commands
// run on the server host. The token is named "admin", "admin-2" and so on.
func (o *Operators) CreateAdminToken(ctx context.Context) (token string, err error) {
	token, hash := NewToken(OperatorPrefix)
	for {
		err = o.store.Mutate(ctx, func(tx *store.Tx) error {
			name, err := unusedAdminName(tx)
			if err == nil {
				_, err = insert(tx, api.OperatorToken{Name: name, Scope: api.ScopeAdmin}, hash)
			}
			return err
		})
		if !o.store.IsUniqueViolation(err) { // otherwise, a concurrent call took the name
			return token, err
		}
	}
}

// unusedAdminName also skips the names of revoked tokens, so that the audit log
// does not show one name for two tokens.
func unusedAdminName(tx *store.Tx) (string, error) {
	used, err := tx.QueryStrings(`SELECT name FROM operator_tokens WHERE name LIKE $1`, adminName+"%")
	if err != nil {
		return "", fmt.Errorf("list admin token names: %w", err)
	}
	name := adminName
	for n := 2; slices.Contains(used, name); n++ {
		name = fmt.Sprintf("%s-%d", adminName, n)
	}
	return name, nil
}

// errTokensExist rolls back CreateFirstToken.
var errTokensExist = errors.New("operator tokens exist")

// CreateFirstToken is like [Operators.CreateAdminToken], but returns "" if any
// operator token has ever been created. Only one of several concurrent calls
// creates a token, even on different servers.
func (o *Operators) CreateFirstToken(ctx context.Context) (string, error) {
	token, hash := NewToken(OperatorPrefix)
	err := o.store.Mutate(ctx, func(tx *store.Tx) error {
		var exists bool
		if err := tx.QueryRow(`SELECT EXISTS (SELECT 1 FROM operator_tokens)`).Scan(&exists); err != nil {
			return err
		}
		if exists {
			return errTokensExist
		}
		_, err := insert(tx, api.OperatorToken{Name: adminName, Scope: api.ScopeAdmin}, hash)
		return err
	})
	switch {
	case errors.Is(err, errTokensExist), o.store.IsUniqueViolation(err):
		return "", nil
	case err != nil:
		return "", err
	}
	return token, nil
}

// Operator identifies the token or user that authenticated a request.
type Operator struct {
	ID    string // token ID, or the ID of an OpenID Connect user
	Name  string
	Scope api.Scope
	Apps  []string // names of the apps that the token is limited to; nil for no limit

	ExpiresAt *time.Time // of the token or session; nil for no expiry
	SessionID string     // empty without a console session
	Method    string     // how the session started, such as api.AuthLink
}

// Authorize returns [api.InsufficientScope] unless the token may use the
// endpoint. An app-limited token may use only endpoints that enforce its limit.
func (o Operator) Authorize(endpoint api.EndpointInfo) error {
	if o.Apps != nil && !endpoint.AllowAppLimitedTokens {
		return api.Errorf(api.InsufficientScope,
			"this request requires an operator token without an app limit, but the token is limited to: %s",
			strings.Join(o.Apps, ", "))
	}
	return o.RequireScope(endpoint.Scope)
}

// RequireScope returns an error unless the token's scope includes required.
func (o Operator) RequireScope(required api.Scope) error {
	if o.Scope.Includes(required) {
		return nil
	}
	return api.Errorf(api.InsufficientScope,
		"this request requires an operator token with scope %s, but the token has %s", required, o.Scope)
}

// Authenticate returns the operator for the request's bearer token, which is an
// operator token or a session credential. It returns [api.OperatorTokenMissing]
// or [api.OperatorTokenInvalid] if there is no valid one.
func (o *Operators) Authenticate(r *http.Request) (Operator, error) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") { // RFC 9110 section 11.1
		return Operator{}, api.Errorf(api.OperatorTokenMissing,
			"missing operator token; send the header Authorization: Bearer bkn_op_…")
	}
	if token = strings.TrimSpace(token); strings.HasPrefix(token, SessionPrefix) {
		return o.AuthenticateSession(r.Context(), token)
	}
	return o.AuthenticateToken(r.Context(), token)
}

// AuthenticateToken returns the operator for an operator token. Unknown, revoked
// and expired tokens all yield the same [api.OperatorTokenInvalid] after the
// same query, so a client cannot distinguish them.
func (o *Operators) AuthenticateToken(ctx context.Context, token string) (Operator, error) {
	var operator Operator
	var expires, usedAt int64
	var storedHash string
	hash := TokenHash(token)
	now := o.store.Now()
	err := o.store.QueryRow(ctx, `
		SELECT hash, id, name, scope, apps, expires_at, used_at FROM operator_tokens
		WHERE hash = $1 AND revoked_at = 0 AND (expires_at = 0 OR expires_at > $2)`,
		hash, now.UnixMilli()).
		Scan(&storedHash, &operator.ID, &operator.Name, &operator.Scope, store.JSON(&operator.Apps), &expires, &usedAt)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return Operator{}, err
	}
	if subtle.ConstantTimeCompare([]byte(hash), []byte(storedHash)) != 1 {
		return Operator{}, api.Errorf(api.OperatorTokenInvalid, "the operator token is unknown, expired or revoked")
	}
	operator.ExpiresAt = store.Time(expires)
	o.recordUse(operator.ID, now)
	if usedAt == 0 && o.store.Bus().MultiServer() {
		// Store the token's first use immediately, because [Operators.Reissue] on
		// another server must refuse to replace a token that has been used. If the
		// write fails, for example on a full disk, the time stays buffered and the
		// request is still authenticated.
		_ = o.Flush(store.WithoutHooks(ctx))
	}
	return operator, nil
}

// CheckActive returns [api.OperatorTokenInvalid] if the token or session has expired
// or was revoked since it authenticated a request.
func (o Operator) CheckActive(tx *store.Tx) error {
	active := o.ExpiresAt == nil || o.ExpiresAt.After(tx.Now)
	err := tx.QueryRow(`
		SELECT $2 AND NOT EXISTS (SELECT 1 FROM operator_tokens WHERE id = $3 AND revoked_at <> 0)
			AND ($4 = '' OR EXISTS (SELECT 1`+activeSessions+`AND id = $4))`,
		tx.Now.UnixMilli(), active, o.ID, o.SessionID).Scan(&active)
	if err == nil && !active {
		return api.Errorf(api.OperatorTokenInvalid,
			"the token or session of %s has expired or was revoked", o.DisplayName())
	}
	return err
}

type operatorKey struct{}

// WithOperator returns a copy of ctx that carries operator and its app limit.
func WithOperator(ctx context.Context, operator Operator) context.Context {
	return context.WithValue(event.LimitToApps(ctx, operator.Apps), operatorKey{}, operator)
}

// OperatorFrom returns the operator stored in ctx, or the zero Operator.
func OperatorFrom(ctx context.Context) Operator {
	operator, _ := ctx.Value(operatorKey{}).(Operator)
	return operator
}

// DisplayName returns the name of the token, or its ID if it has none.
func (o Operator) DisplayName() string { return cmp.Or(o.Name, o.ID) }

// HasScope reports whether the operator in ctx has at least the given scope.
func HasScope(ctx context.Context, scope api.Scope) bool {
	return OperatorFrom(ctx).Scope.Includes(scope)
}

// AllowedApps returns the names of the apps that the operator in ctx is limited
// to, or nil if there is no limit.
func AllowedApps(ctx context.Context) []string { return OperatorFrom(ctx).Apps }

// RequireApp returns [api.InsufficientScope] unless the operator in ctx may
// access the named app. The error quotes ref, which is the name or ID in the
// request, so that an ID does not reveal the name of another app.
func RequireApp(ctx context.Context, name, ref string) error {
	if apps := AllowedApps(ctx); apps != nil && !slices.Contains(apps, name) {
		return api.Errorf(api.InsufficientScope,
			"the operator token cannot access %q because it is limited to these apps: %s",
			api.Truncate(ref, 64), strings.Join(apps, ", "))
	}
	return nil
}
