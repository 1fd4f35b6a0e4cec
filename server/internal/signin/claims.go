package signin

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// OIDCConfig configures sign-in with OpenID Connect.
type OIDCConfig struct {
	Issuer       string
	ClientID     string
	ClientSecret string   // empty for a public client
	ExtraScopes  []string // OAuth scopes to request besides openid, profile and email

	// Claim is the name or dotted path of the claim that determines access.
	Claim string
	// Grants maps values of the claim to scopes. A user gets the highest scope
	// that matches, and is denied if none does.
	Grants map[string]api.Scope
}

// Validate checks the settings without contacting the provider. A nil
// configuration is valid.
func (c *OIDCConfig) Validate(publicURL string) error {
	if c == nil {
		return nil
	}
	u, err := url.Parse(c.Issuer)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "https" && !isLoopbackHTTP(u):
		return fmt.Errorf("--oidc-issuer must be an https:// URL, got %q", c.Issuer)
	case publicURL == "":
		return errors.New("--oidc-issuer requires --public-url, to which the provider redirects")
	case c.ClientID == "":
		return errors.New("--oidc-issuer requires --oidc-client-id")
	case c.Claim == "":
		return errors.New("--oidc-claim must not be empty")
	case len(c.Grants) == 0:
		return errors.New("--oidc-issuer requires --oidc-grant, because users are denied by default")
	}
	for value, scope := range c.Grants {
		if value == "" || !scope.Includes(api.ScopeRead) {
			return fmt.Errorf("--oidc-grant: invalid grant %q (expected VALUE=read, operate, deploy or admin)",
				value+"="+string(scope))
		}
	}
	return nil
}

func isLoopbackHTTP(u *url.URL) bool {
	return u.Scheme == "http" && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// configID returns a digest of the settings that determine access, or "" if c is
// nil.
func (c *OIDCConfig) configID() string {
	if c == nil {
		return ""
	}
	settings := fmt.Appendf(nil, "%q %q %q %q", c.Issuer, c.ClientID, c.Claim, c.Grants) // sorted by key
	return fmt.Sprintf("%x", sha256.Sum256(settings))
}

// authorize maps a user's claims to an operator. If no grant matches, it returns
// [api.InsufficientScope] and, for the audit log, an operator without a scope.
func (c *OIDCConfig) authorize(user claims) (auth.Operator, error) {
	id := sha256.Sum256([]byte(c.Issuer + "\x00" + user.text("sub")))
	operator := auth.Operator{ID: fmt.Sprintf("usr_%x", id[:16]), Name: user.name()}
	if c.Claim == "email" && user.verifiedEmail() == "" {
		return operator, api.Errorf(api.InsufficientScope,
			"%s has no access: the identity provider reported no verified email address", operator.Name)
	}
	for _, value := range user.values(c.Claim) {
		if scope, ok := c.Grants[value]; ok && !operator.Scope.Includes(scope) {
			operator.Scope = scope
		}
	}
	if operator.Scope == "" {
		return operator, api.Errorf(api.InsufficientScope,
			"%s has no access: the %s claim is missing or matches no --oidc-grant; ask an administrator",
			operator.Name, c.Claim)
	}
	return operator, nil
}

// claims holds the claims of an ID token or UserInfo response.
type claims map[string]any

func (c claims) text(name string) string {
	s, _ := c[name].(string)
	return s
}

func (c claims) verifiedEmail() string {
	if fmt.Sprint(c["email_verified"]) != "true" { // some providers send a string
		return ""
	}
	return c.text("email")
}

// name returns the user's display name. Users may be able to choose their user
// name, so a prefix distinguishes it from token names and verified addresses.
func (c claims) name() string {
	return sanitize(cmp.Or(c.verifiedEmail(), "oidc:"+cmp.Or(c.text("preferred_username"), c.text("sub"))))
}

// values returns a string claim, the strings in an array, or the keys of an
// object that are not false or null. If no claim has the exact name,
// dots in it select nested claims.
func (c claims) values(name string) (values []string) {
	switch v := c[name].(type) {
	case string:
		return []string{v}
	case map[string]any:
		for key, value := range v {
			if value != nil && value != false {
				values = append(values, key)
			}
		}
	case []any:
		for _, item := range v {
			if s, ok := item.(string); ok {
				values = append(values, s)
			}
		}
	case nil:
		first, rest, _ := strings.Cut(name, ".")
		if nested, ok := c[first].(map[string]any); ok {
			return claims(nested).values(rest)
		}
	}
	return values
}

// merge adds the claims from other that c lacks. It always takes email and
// email_verified from the same source, so that one address cannot be marked as
// verified on the basis of another.
func (c claims) merge(other claims) {
	if c.verifiedEmail() == "" {
		c["email"], c["email_verified"] = other["email"], other["email_verified"]
	}
	for name, value := range other {
		if c[name] == nil {
			c[name] = value
		}
	}
}
