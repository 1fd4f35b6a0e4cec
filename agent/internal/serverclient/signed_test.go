package serverclient

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// If a proxy closes a reused connection during a request, the retry must have a
// new signature and the error must report the lost connection.
func TestEveryAttemptHasNewSignature(t *testing.T) {
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2"} {
		t.Run(protocol, func(t *testing.T) {
			signatures := make(chan string, 100)
			proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == api.GetCursors.Path {
					signatures <- r.Header.Get("Signature")
					r.Context().Value(connKey{}).(net.Conn).Close()
				}
			}))
			proxy.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
				return context.WithValue(ctx, connKey{}, c)
			}
			proxy.EnableHTTP2 = protocol == "HTTP/2"
			proxy.StartTLS()
			defer proxy.Close()
			c := newSignedClient(proxy)
			defer c.Close()

			// Leave an idle connection for the next request to reuse.
			_, err := Call(t.Context(), c, api.GetTrust, api.TrustRequest{}, 0)
			if _, ok := errors.AsType[*client.IntermediaryError](err); !ok {
				t.Fatalf("unsigned response: Call() = %v, want an IntermediaryError", err)
			}
			_, err = Call(t.Context(), c, api.GetCursors, api.CursorsRequest{}, 0)
			if !errors.Is(err, errConnectionCut) {
				t.Errorf("Call() = %v, want %v", err, errConnectionCut)
			}
			want := 2
			if proxy.EnableHTTP2 {
				want = 1 // net/http does not retry a stream that may have been processed
			}
			if len(signatures) != want {
				t.Fatalf("got %d attempts, want %d", len(signatures), want)
			}
			seen := map[string]bool{"": true}
			for range want {
				signature := <-signatures
				if seen[signature] {
					t.Errorf("signature %q is missing or repeated", signature)
				}
				seen[signature] = true
			}
		})
	}
}

type connKey struct{}

type noKeys struct{}

func (noKeys) SigningKeys() seal.Keys { return nil }

// newSignedClient returns a client that treats proxy as a trusted TLS-intercepting proxy.
func newSignedClient(proxy *httptest.Server) *Client {
	roots := x509.NewCertPool()
	roots.AddCert(proxy.Certificate())
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	cfg := Config{
		Server: proxy.URL, Version: "1", Session: "epoch.1.random", Clock: time.Now, ProxyCAs: roots, Keys: noKeys{},
	}
	return New(cfg, &tls.Certificate{PrivateKey: key}, seal.Pin(strings.Repeat("0", 64)))
}
