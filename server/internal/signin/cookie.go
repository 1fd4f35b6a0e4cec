package signin

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// Base names of the cookies.
const (
	sessionCookie = "beckon_session"
	flowCookie    = "beckon_oidc" // state of an OpenID Connect sign-in in progress
)

func isHTTPS(origin string) bool { return strings.HasPrefix(origin, "https://") }

// cookieName makes a name unique to the console's origin, because browsers
// share cookies between the ports of a host. The __Host- prefix stops other
// subdomains from setting the cookie.
func (s *Service) cookieName(r *http.Request, base string) string {
	origin := s.origin(r)
	if isHTTPS(origin) {
		base = "__Host-" + base
	}
	sum := sha256.Sum256([]byte(origin))
	return fmt.Sprintf("%s_%x", base, sum[:4])
}

func (s *Service) cookie(r *http.Request, base string) string {
	c, err := r.Cookie(s.cookieName(r, base))
	if err != nil {
		return ""
	}
	return c.Value
}

func (s *Service) setCookie(w http.ResponseWriter, r *http.Request, base, value string, ttl time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: s.cookieName(r, base), Value: value, Path: "/", MaxAge: int(ttl.Seconds()),
		HttpOnly: true, SameSite: http.SameSiteLaxMode,
		// Behind a TLS-terminating proxy, the Origin header shows that the browser uses
		// HTTPS even if no public URL is configured.
		Secure: isHTTPS(s.origin(r)) || isHTTPS(r.Header.Get("Origin")),
	})
}

func (s *Service) deleteCookie(w http.ResponseWriter, r *http.Request, base string) {
	s.setCookie(w, r, base, "", -time.Second)
}
