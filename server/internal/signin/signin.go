// Package signin signs browsers in to the console with an operator token, a
// single-use link or OpenID Connect. It owns the cookies and the CSRF check;
// package auth stores and authenticates the sessions. See docs/sign-in.md.
//
// Methods that take a ResponseWriter use it only to set cookies. Their errors are of
// type [*api.Error], have a detail that can be shown to the user, and have already
// been audited or logged.
package signin

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Operations in the audit log.
const (
	opToken   = "POST /sign-in"
	opLink    = "POST " + api.SignInLinkPath
	opOIDC    = "GET " + callbackPath
	opSignOut = "POST /sign-out"
	opOrigin  = "console origin check"
)

// IsSessionOperation reports whether an audited operation is a sign-in or sign-out.
func IsSessionOperation(operation string) bool {
	switch operation {
	case opToken, opLink, opOIDC, opSignOut:
		return true
	}
	return false
}

// MaxPerHour limits the sign-ins and links of one token or user. Each adds a
// permanent audit entry, and even a read-only token can request them. Each
// server counts separately, which still bounds the log's growth.
const MaxPerHour = 120

// Config holds the dependencies and settings of a [Service].
type Config struct {
	Store     *store.Store
	Operators *auth.Operators
	Audit     *audit.Service
	Clock     func() time.Time
	Log       *slog.Logger

	PublicURL string      // from ParsePublicURL; optional without OIDC
	OIDC      *OIDCConfig // must be valid; nil disables OpenID Connect
}

// Service signs browsers in and out. It is safe for concurrent use.
type Service struct {
	cfg     Config
	origins *http.CrossOriginProtection
	oidc    *relyingParty // nil if disabled

	mu     sync.Mutex
	hour   time.Time
	counts map[string]int // sign-ins and links in that hour, by operator ID
}

// New returns a Service. It does not contact the identity provider.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, origins: http.NewCrossOriginProtection(), counts: map[string]int{}}
	if cfg.OIDC != nil {
		s.oidc = newRelyingParty(*cfg.OIDC, cfg.PublicURL+callbackPath, cfg.Clock)
	}
	return s
}

// Start signs out OpenID Connect users if the settings that gave them access
// have changed.
func (s *Service) Start(ctx context.Context) error {
	return s.cfg.Operators.EndStaleSessions(ctx, s.cfg.OIDC.configID())
}

// Credential returns the browser's session credential, or "" if it has none.
// The operator API accepts it as a bearer token while the session is valid.
func (s *Service) Credential(r *http.Request) string {
	if value := s.cookie(r, sessionCookie); strings.HasPrefix(value, auth.SessionPrefix) {
		return value
	}
	return ""
}

// CreateLink implements [api.CreateSignInLink].
func (s *Service) CreateLink(ctx context.Context, _ api.CreateSignInLinkRequest) (api.SignInLink, error) {
	if err := s.checkRateLimit(auth.OperatorFrom(ctx)); err != nil {
		return api.SignInLink{}, err
	}
	link, err := s.cfg.Operators.CreateLink(ctx)
	if s.cfg.PublicURL != "" {
		link.URL = s.cfg.PublicURL + api.SignInLinkPath + "#" + link.Code
	}
	return link, err
}

// WithToken starts a session with the permissions of an operator token. It
// returns [api.OperatorTokenInvalid] unless the token is active.
func (s *Service) WithToken(w http.ResponseWriter, r *http.Request, token string) error {
	operator, err := s.cfg.Operators.AuthenticateToken(r.Context(), strings.TrimSpace(token))
	if err == nil {
		err = s.startSession(w, r, opToken, auth.SessionParams{Operator: operator, Method: api.AuthToken}, "")
	}
	return s.recordFailure(r, opToken, operator, err)
}

// WithLink consumes a sign-in link and starts a session for its token. It
// returns [api.OperatorTokenInvalid] unless the link is valid and unused.
func (s *Service) WithLink(w http.ResponseWriter, r *http.Request, code string) error {
	operator, err := s.cfg.Operators.AuthenticateLink(r.Context(), code)
	if err == nil {
		err = s.startSession(w, r, opLink, auth.SessionParams{Operator: operator, Method: api.AuthLink}, code)
	}
	return s.recordFailure(r, opLink, operator, err)
}

// SignOut ends the browser's session, if it has one, and deletes the cookie. On
// error the browser remains signed in.
func (s *Service) SignOut(w http.ResponseWriter, r *http.Request) error {
	operator, err := s.cfg.Operators.AuthenticateSession(r.Context(), s.Credential(r))
	if err == nil {
		ctx := s.cfg.Audit.WithAction(r.Context(), newAction(r, opSignOut, operator))
		_, err = s.cfg.Operators.RevokeSession(ctx, api.RevokeSessionRequest{ID: operator.SessionID})
	}
	if err != nil && !errors.Is(err, api.OperatorTokenInvalid) && !errors.Is(err, api.NotFound) {
		return s.recordFailure(r, opSignOut, operator, err)
	}
	s.deleteCookie(w, r, sessionCookie)
	return nil
}

// startSession replaces the browser's session with a new one. If linkCode is
// set, it consumes that link in the same transaction.
func (s *Service) startSession(
	w http.ResponseWriter, r *http.Request, operation string, p auth.SessionParams, linkCode string,
) error {
	if err := s.checkRateLimit(p.Operator); err != nil {
		return err
	}
	action := newAction(r, operation, p.Operator)
	p.Address, p.UserAgent, p.Replaces = action.Address, sanitize(r.UserAgent()), s.Credential(r)
	var credential string
	var ttl time.Duration
	err := s.cfg.Store.Mutate(s.cfg.Audit.WithAction(r.Context(), action), func(tx *store.Tx) (err error) {
		if linkCode != "" {
			if err := auth.ConsumeLink(tx, linkCode); err != nil {
				return err
			}
		}
		credential, ttl, err = auth.CreateSession(tx, p)
		return err
	})
	if err == nil {
		s.setCookie(w, r, sessionCookie, credential, ttl)
	}
	return err
}

// checkRateLimit returns [api.Unavailable] once operator exceeds [MaxPerHour].
func (s *Service) checkRateLimit(operator auth.Operator) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock()
	if hour := now.Truncate(time.Hour); !hour.Equal(s.hour) {
		s.hour = hour
		clear(s.counts)
	}
	if s.counts[operator.ID]++; s.counts[operator.ID] <= MaxPerHour {
		return nil
	}
	retryAfter := s.hour.Add(time.Hour).Sub(now).Round(time.Second)
	e := api.Errorf(api.Unavailable, "too many sign-ins for %s; try again in %s", operator.DisplayName(), retryAfter)
	e.RetryAfter = retryAfter
	return e
}

// recordFailure audits a rejection, logs its internal cause, and returns err as an
// [*api.Error]. It returns nil if err is nil.
func (s *Service) recordFailure(r *http.Request, operation string, operator auth.Operator, err error) error {
	if err == nil {
		return nil
	}
	e := api.AsError(err)
	s.cfg.Audit.RecordRejection(r.Context(), newAction(r, operation, operator), e)
	if e.Unwrap() != nil && r.Context().Err() == nil {
		s.cfg.Log.Warn("console authentication failed", "operation", operation, "err", e.Unwrap())
	}
	return e
}

func newAction(r *http.Request, operation string, operator auth.Operator) audit.Action {
	address, _, _ := net.SplitHostPort(r.RemoteAddr) // empty if not host:port
	return audit.Action{ActorID: operator.ID, Actor: operator.Name, Address: address, Operation: operation}
}

// sanitize reduces untrusted text to one short, printable line.
func sanitize(text string) string {
	text = api.Printable(strings.ToValidUTF8(text, ""))
	return api.Truncate(strings.Join(strings.Fields(text), " "), 200)
}
