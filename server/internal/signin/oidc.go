package signin

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

const (
	startPath    = "/sign-in/oidc"
	callbackPath = startPath + "/callback"

	flowTTL         = 10 * time.Minute // for the user to sign in at the provider
	providerTimeout = 10 * time.Second // per request
)

// OIDCEnabled reports whether OpenID Connect is configured.
func (s *Service) OIDCEnabled() bool { return s.oidc != nil }

// StartOIDC begins an authorization code flow and returns the provider URL to
// redirect the browser to. It returns [api.Unavailable] if discovery fails.
func (s *Service) StartOIDC(w http.ResponseWriter, r *http.Request, next string) (redirectURL string, err error) {
	if s.oidc == nil {
		return "", oidcDisabled()
	}
	provider, err := s.oidc.discover(r.Context())
	if err != nil {
		return "", s.recordFailure(r, "GET "+startPath, auth.Operator{}, err)
	}
	// The flow's secrets are stored in a cookie, which binds them to this
	// browser and gives anonymous requests no way to fill the database.
	state, nonce, verifier := rand.Text(), rand.Text(), oauth2.GenerateVerifier()
	flow := url.Values{"state": {state}, "nonce": {nonce}, "verifier": {verifier}, "next": {LocalPath(next)}}
	s.setCookie(w, r, flowCookie, flow.Encode(), flowTTL)
	return s.oidc.oauth(provider).AuthCodeURL(state, oidc.Nonce(nonce), oauth2.S256ChallengeOption(verifier)), nil
}

// FinishOIDC handles the provider's redirect and starts a session. It returns
// the path given to [Service.StartOIDC], or "/" if that was not a local path. It
// returns [api.InsufficientScope] if no --oidc-grant rule gives the user access.
func (s *Service) FinishOIDC(w http.ResponseWriter, r *http.Request) (next string, err error) {
	if s.oidc == nil {
		return "", oidcDisabled()
	}
	flow, err := url.ParseQuery(s.cookie(r, flowCookie))
	if err != nil || !secretsMatch(flow.Get("state"), r.URL.Query().Get("state")) {
		return "", s.recordFailure(r, opOIDC, auth.Operator{}, api.Errorf(api.Invalid,
			"the sign-in expired or was started elsewhere; start again at %s", s.cfg.PublicURL))
	}
	s.deleteCookie(w, r, flowCookie)
	operator, err := s.oidc.authenticate(r.Context(), flow, r.URL.Query())
	if err == nil {
		params := auth.SessionParams{Operator: operator, Method: api.AuthOIDC, OIDCConfigID: s.cfg.OIDC.configID()}
		err = s.startSession(w, r, opOIDC, params, "")
	}
	if err != nil {
		return "", s.recordFailure(r, opOIDC, operator, err)
	}
	return LocalPath(flow.Get("next")), nil
}

func oidcDisabled() error {
	return api.Errorf(api.NotFound, "single sign-on is not configured; start the server with --oidc-issuer")
}

func secretsMatch(want, got string) bool {
	return want != "" && subtle.ConstantTimeCompare([]byte(want), []byte(got)) == 1
}

// relyingParty is a client of an OpenID Connect provider.
type relyingParty struct {
	cfg         OIDCConfig
	redirectURL string
	clock       func() time.Time
	client      *http.Client
	provider    atomic.Pointer[oidc.Provider] // nil until discovery succeeds
}

func newRelyingParty(cfg OIDCConfig, redirectURL string, clock func() time.Time) *relyingParty {
	return &relyingParty{
		cfg: cfg, redirectURL: redirectURL, clock: clock, client: &http.Client{Timeout: providerTimeout},
	}
}

// discover fetches the provider's metadata on first use.
func (p *relyingParty) discover(ctx context.Context) (*oidc.Provider, error) {
	if provider := p.provider.Load(); provider != nil {
		return provider, nil
	}
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.cfg.Issuer)
	if err != nil {
		return nil, providerUnavailable(err)
	}
	p.provider.Store(provider)
	return provider, nil
}

func providerUnavailable(cause error) error {
	return api.Errorf(api.Unavailable, "the identity provider is unreachable or misconfigured; "+
		"see the server log, or sign in with an operator token").WithCause(cause)
}

func (p *relyingParty) oauth(provider *oidc.Provider) *oauth2.Config {
	return &oauth2.Config{
		ClientID: p.cfg.ClientID, ClientSecret: p.cfg.ClientSecret,
		Endpoint: provider.Endpoint(), RedirectURL: p.redirectURL,
		Scopes: append([]string{oidc.ScopeOpenID, "profile", "email"}, p.cfg.ExtraScopes...),
	}
}

// authenticate returns the operator for the provider's authorization response.
func (p *relyingParty) authenticate(ctx context.Context, flow, response url.Values) (auth.Operator, error) {
	if code := response.Get("error"); code != "" {
		return auth.Operator{}, api.Errorf(api.OperatorTokenInvalid,
			"the identity provider refused the sign-in: %s", sanitize(code+" "+response.Get("error_description")))
	}
	provider, err := p.discover(ctx)
	if err != nil {
		return auth.Operator{}, err
	}
	user, err := p.exchange(oidc.ClientContext(ctx, p.client), provider, flow, response.Get("code"))
	if _, unreachable := errors.AsType[*url.Error](err); unreachable {
		return auth.Operator{}, providerUnavailable(err)
	}
	if err != nil {
		return auth.Operator{}, api.Errorf(api.OperatorTokenInvalid,
			"the sign-in could not be verified; try again, or see the server log").WithCause(err)
	}
	return p.cfg.authorize(user)
}

// exchange redeems an authorization code for the user's verified claims.
func (p *relyingParty) exchange(
	ctx context.Context, provider *oidc.Provider, flow url.Values, code string,
) (user claims, err error) {
	token, err := p.oauth(provider).Exchange(ctx, code, oauth2.VerifierOption(flow.Get("verifier")))
	if err != nil {
		return nil, fmt.Errorf("exchange authorization code: %w", err)
	}
	raw, _ := token.Extra("id_token").(string)
	idToken, err := provider.Verifier(&oidc.Config{ClientID: p.cfg.ClientID, Now: p.clock}).Verify(ctx, raw)
	if err == nil {
		err = idToken.Claims(&user)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("verify ID token: %w", err)
	case !secretsMatch(flow.Get("nonce"), idToken.Nonce):
		return nil, errors.New("the ID token has the wrong nonce")
	case user.text("sub") == "":
		return nil, errors.New("the ID token has no subject")
	case user.text("azp") != "" && user.text("azp") != p.cfg.ClientID:
		return nil, errors.New("the ID token was issued to another client")
	case provider.UserInfoEndpoint() == "", len(user.values(p.cfg.Claim)) > 0 && user.verifiedEmail() != "":
		return user, nil
	}

	// Many providers return profile claims only from the UserInfo endpoint.
	var more claims
	info, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if err == nil {
		err = info.Claims(&more)
	}
	if err != nil {
		return nil, fmt.Errorf("get UserInfo: %w", err)
	}
	if info.Subject != idToken.Subject {
		return nil, errors.New("the UserInfo response is for another subject")
	}
	user.merge(more)
	return user, nil
}
