package image_test

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Text that must not leak into an error or warning contains "canary".
const password = "canary-password"

// network serves requests in memory, by scheme and host.
type network map[string]http.HandlerFunc

func (n network) RoundTrip(r *http.Request) (*http.Response, error) {
	handler := n[r.URL.Scheme+"://"+r.URL.Host]
	if handler == nil {
		return nil, errors.New("connection refused")
	}
	w, received := httptest.NewRecorder(), r.Clone(r.Context())
	received.Body = cmp.Or(r.Body, io.ReadCloser(http.NoBody))
	defer received.Body.Close()
	handler(w, received)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	res := w.Result()
	res.Request = r
	return res, nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRegistry() http.HandlerFunc {
	return registry.New(registry.Logger(log.New(io.Discard, "", 0))).ServeHTTP
}

// push stores a new multi-platform image and returns the digest of its index.
func push(t *testing.T, to http.HandlerFunc, repositoryAndTag string) string {
	t.Helper()
	index, err := random.Index(16, 1, 2)
	must(t, err)
	tag, err := name.NewTag("push.test/" + repositoryAndTag)
	must(t, err)
	must(t, remote.WriteIndex(tag, index, remote.WithTransport(network{"https://push.test": to})))
	digest, err := index.Digest()
	must(t, err)
	return digest.String()
}

func requireAuth(challenge, authorization string, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != authorization {
			w.Header().Set("WWW-Authenticate", challenge)
			http.Error(w, "canary", http.StatusUnauthorized)
			return
		}
		next(w, r)
	}
}

func basicAuth(next http.HandlerFunc) http.HandlerFunc {
	return requireAuth(`Basic realm="test"`, "Basic "+base64.StdEncoding.EncodeToString([]byte("ci:"+password)), next)
}

func tokenAuth(realm string, next http.HandlerFunc) http.HandlerFunc {
	return requireAuth(fmt.Sprintf("Bearer realm=%q", realm), "Bearer token", next)
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
}

func redirect(origin string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, origin+r.URL.Path, http.StatusTemporaryRedirect)
	}
}

func config(t *testing.T, st *store.Store, transport http.RoundTripper) image.Config {
	v, err := vault.Open(t.Context(), st, filepath.Join(t.TempDir(), "key"))
	must(t, err)
	return image.Config{
		Store: st, Vault: v, Log: slog.New(slog.DiscardHandler), Transport: transport, AgentURL: "https://server.test",
	}
}

func sqlite(t *testing.T) *store.Store {
	return storetest.Open(t, "sqlite:"+filepath.Join(t.TempDir(), "db"), time.Now)
}

func login(t *testing.T, s *image.Service, host, password string) (api.RegistryLogin, error) {
	return s.PutLogin(t.Context(), api.PutRegistryLoginRequest{Host: host, Username: "ci", Password: password})
}

// resolve returns the digest of an image, or the warning about it.
func resolve(t *testing.T, s *image.Service, ref string) string {
	digests, warnings := s.Resolve(t.Context(), api.AppSpec{Services: map[string]api.Service{"web": {Image: ref}}})
	return digests["web"] + strings.Join(warnings, "\n")
}

func TestResolve(t *testing.T) {
	t.Parallel()
	hub := newRegistry()
	digest := push(t, hub, "library/nginx:latest")
	s := image.New(config(t, sqlite(t), network{
		"https://index.docker.io": hub,
		"https://no-head.test": func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodHead {
				hub(w, r)
			}
		},
	}))
	got, warnings := s.Resolve(t.Context(), api.AppSpec{Services: map[string]api.Service{
		"short":   {Image: "nginx"},
		"long":    {Image: "docker.io/library/nginx:latest", PullPolicy: api.PullAlways},
		"get":     {Image: "no-head.test/library/nginx"},
		"pinned":  {Image: "nginx:latest@" + digest},
		"missing": {Image: "nginx", PullPolicy: api.PullMissing},
		"never":   {Image: "nginx", PullPolicy: api.PullNever},
		"unknown": {Image: "nginx:0"},
		"process": {Archive: &api.Archive{}},
	}})
	if want := map[string]string{"short": digest, "long": digest, "get": digest}; !maps.Equal(got, want) {
		t.Errorf("Resolve() = %v, want %v", got, want)
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], "nginx:0: not found") {
		t.Errorf("warnings = %q, want one about nginx:0", warnings)
	}
	if resolved, failed := s.Lookups(); resolved != 2 || failed != 1 {
		t.Errorf("Lookups() = %d, %d; want 2, 1", resolved, failed)
	}
	if want, got := push(t, hub, "library/nginx:latest"), resolve(t, s, "nginx"); got != want {
		t.Errorf("digest after the tag moved = %s, want %s", got, want)
	}
}

func TestHangingRegistriesShareOneTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reg := newRegistry()
		digest := push(t, reg, "shop:1")
		s := image.New(config(t, sqlite(t), network{
			"https://fast.test": reg,
			"https://slow.test": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		}))
		start := time.Now()
		got, warnings := s.Resolve(t.Context(), api.AppSpec{Services: map[string]api.Service{
			"a": {Image: "slow.test/one"}, "b": {Image: "slow.test/two"}, "c": {Image: "fast.test/shop:1"},
		}})
		if time.Since(start) != 5*time.Second || got["c"] != digest ||
			strings.Count(fmt.Sprint(warnings), "did not respond") != 2 {
			t.Errorf("Resolve() = %v, %q after %s; want c and two timeouts after 5s", got, warnings, time.Since(start))
		}
	})
}

func TestPrivateRegistry(t *testing.T) {
	dockerConfig := t.TempDir() // must be ignored
	t.Setenv("DOCKER_CONFIG", dockerConfig)
	must(t, os.WriteFile(filepath.Join(dockerConfig, "config.json"),
		[]byte(`{"auths": {"basic.test": {"username": "ci", "password": "`+password+`"}}}`), 0o600))
	reg := newRegistry()
	digest := push(t, reg, "team/shop:1")
	s := image.New(config(t, sqlite(t), network{
		"https://basic.test":      basicAuth(reg),
		"https://index.docker.io": tokenAuth("https://auth.test", reg),
		"https://auth.test":       basicAuth(respond(200, `{"token": "token"}`)),
	}))
	for _, host := range []string{"basic.test", "docker.io"} {
		if got := resolve(t, s, host+"/team/shop:1"); !strings.Contains(got, "beckon registry login") {
			t.Errorf("%s: without a login, got %q, want a warning with a remedy", host, got)
		}
		if l, err := login(t, s, host, password); !l.Verified || err != nil {
			t.Errorf("PutLogin() = %+v, %v; want verified", l, err)
		}
		_, err := login(t, s, host, "canary")
		if !errors.Is(err, api.Invalid) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: PutLogin(wrong password) = %v, want invalid", host, err)
		}
		if got := resolve(t, s, host+"/team/shop:1"); got != digest {
			t.Errorf("%s: with a login, got %q, want %s", host, got, digest)
		}
	}
}

func TestCredentialsAndResponsesDoNotLeak(t *testing.T) {
	t.Parallel()
	reg := newRegistry()
	digest := push(t, reg, "shop:1")
	failIfRequested := func(_ http.ResponseWriter, r *http.Request) { t.Errorf("unexpected request to %s", r.URL) }
	s := image.New(config(t, sqlite(t), network{
		"http://10.0.0.1":         failIfRequested,
		"http://downgrade.test":   failIfRequested,
		"http://localhost":        failIfRequested,
		"https://downgrade.test":  redirect("http://downgrade.test"),
		"https://loopback.test":   redirect("http://localhost"),
		"https://http-realm.test": tokenAuth("http://downgrade.test", reg),
		"https://error.test":      respond(500, "canary"),
		"https://realm.test":      tokenAuth("https://internal.test", reg),
		"https://internal.test":   respond(200, `{"private": "canary"}`),
		"https://moved.test":      basicAuth(redirect("https://moved.test:444")),
		"https://moved.test:444":  requireAuth("Basic", "", reg), // rejects any credential
	}))
	for host, want := range map[string]string{
		"10.0.0.1":        "does not use HTTPS",
		"downgrade.test":  "does not use HTTPS",
		"loopback.test":   "does not use HTTPS",
		"http-realm.test": "no valid response",
		"error.test":      "HTTP status 500",
		"realm.test":      "no valid response",
		"moved.test":      digest,
	} {
		if l, err := login(t, s, host, password); err != nil || l.Verified != (want == digest) {
			t.Errorf("PutLogin() = %+v, %v; want verified = %t", l, err, want == digest)
		}
		if got := resolve(t, s, host+"/shop:1"); !strings.Contains(got, want) || strings.Contains(got, "canary") {
			t.Errorf("%s: got %q, want %q without the response", host, got, want)
		}
	}
}

func TestLoopbackRegistryIsUsedOnlyForLocalNodes(t *testing.T) {
	t.Parallel()
	reg := newRegistry()
	digest := push(t, reg, "shop:1")
	server := httptest.NewServer(basicAuth(reg))
	defer server.Close()
	cfg, host := config(t, sqlite(t), server.Client().Transport), server.Listener.Addr().String()
	for agentURL, want := range map[string]string{"https://localhost:8443": digest, "https://server.test": ""} {
		cfg.AgentURL = agentURL
		s := image.New(cfg)
		l, err := login(t, s, host, password)
		must(t, err)
		if got := resolve(t, s, host+"/shop:1"); got != want || l.Verified != (want != "") {
			t.Errorf("agent URL %s: got %q, verified = %t; want %q", agentURL, got, l.Verified, want)
		}
	}
}

func TestLoginsWithoutRegistryAccess(t *testing.T) {
	t.Parallel()
	storetest.Each(t, func(t *testing.T, st *store.Store) {
		s := image.New(config(t, st, nil))
		if got := resolve(t, s, "nginx"); got != "" {
			t.Errorf("Resolve() = %q, want no digest or warning", got)
		}
		for _, host := range []string{"registry", "a.test/team", "https://a.test", ""} {
			if _, err := login(t, s, host, password); !errors.Is(err, api.Invalid) {
				t.Errorf("PutLogin(%q) = %v, want invalid", host, err)
			}
		}
		for _, host := range []string{"docker.io", "index.docker.io", "A.test", "b.test", "c.test"} {
			_, err := login(t, s, host, "for "+host)
			must(t, err)
		}
		for _, want := range []error{nil, api.NotFound} {
			_, err := s.DeleteLogin(t.Context(), api.DeleteRegistryLoginRequest{Host: "C.test"})
			if !errors.Is(err, want) {
				t.Errorf("DeleteLogin() = %v, want %v", err, want)
			}
		}
		page, err := s.ListLogins(t.Context(), api.ListRegistryLoginsRequest{})
		if err != nil || len(page.Items) != 3 || page.Items[0].Host != "a.test" || page.Items[0].Verified {
			t.Errorf("ListLogins() = %+v, %v; want three, starting with an unverified a.test", page, err)
		}
		var got []api.RegistryCredential
		var passwords int
		must(t, st.View(t.Context(), func(tx *store.Tx) error {
			got, err = s.Credentials(tx, api.AppSpec{Services: map[string]api.Service{
				"hub": {Image: "nginx"}, "same": {Image: "team/shop"}, "port": {Image: "a.test:5000/shop"},
				"never": {Image: "b.test/shop", PullPolicy: api.PullNever}, "deleted": {Image: "c.test/shop"},
			}})
			return errors.Join(err,
				tx.QueryRow(`SELECT COUNT(*) FROM vault WHERE id LIKE 'registry/%'`).Scan(&passwords))
		}))
		want := []api.RegistryCredential{{Host: "docker.io", Username: "ci", Password: "for index.docker.io"}}
		if !slices.Equal(got, want) || passwords != 3 {
			t.Errorf("Credentials() = %+v with %d stored passwords, want %+v with 3", got, passwords, want)
		}
	})
}
