package seal_test

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// signedAt is the signing time of all test requests.
var signedAt = time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)

// newIdentity generates a node key and a lookup function for VerifyRequest.
func newIdentity(t *testing.T) (ed25519.PrivateKey, func(string) (ed25519.PublicKey, error)) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return private, func(hash string) (ed25519.PublicKey, error) {
		if hash != seal.KeyHash(public) {
			return nil, api.Errorf(api.NodeUnknown, "unknown key")
		}
		return public, nil
	}
}

func newHeartbeatRequest(t *testing.T, server string, body io.Reader) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server+api.Heartbeat.Path+"?force=1", body)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set(api.HeaderProtocol, "1")
	r.Header.Set(api.HeaderAgentVersion, "0.1.0")
	r.Header.Set(api.HeaderAgentSession, "e.1.r")
	r.Header.Set("Content-Type", "application/json")
	return r
}

// Signatures must verify in both directions through a proxy that terminates
// TLS, strips a path prefix and rewrites the host.
func TestSignaturesSurviveReverseProxy(t *testing.T) {
	key, lookupKey := newIdentity(t)
	signer, keys := newSigner(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		verified, err := seal.VerifyRequest(r, signedAt.Add(time.Second), lookupKey)
		body, readErr := io.ReadAll(r.Body)
		if r.ContentLength != int64(len(body)) {
			t.Errorf("body has %d bytes, want Content-Length %d", len(body), r.ContentLength)
		}
		if err != nil || readErr != nil ||
			verified.Key != seal.KeyHash(key.Public().(ed25519.PublicKey)) ||
			len(verified.Nonce) < 16 || !verified.Created.Equal(signedAt) {
			t.Errorf("VerifyRequest() = %+v, %v (read error: %v); want the signer's key, nonce and time",
				verified, err, readErr)
		}
		if err := signer.SignResponse(w.Header(), r, http.StatusCreated, body, signedAt.Add(time.Second)); err != nil {
			t.Error(err)
		}
		w.WriteHeader(http.StatusCreated)
		w.Write(body)
	}))
	defer server.Close()
	backend, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewUnstartedServer(http.StripPrefix("/fleet", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(backend) },
	}))
	proxy.EnableHTTP2 = true
	proxy.StartTLS()
	defer proxy.Close()

	var compressed bytes.Buffer
	enc := gzip.NewWriter(&compressed)
	enc.Write([]byte(`{"n": 1}`))
	enc.Close()
	for name, body := range map[string][]byte{"plain": []byte(`{"n": 1}`), "gzip": compressed.Bytes(), "none": nil} {
		r := newHeartbeatRequest(t, proxy.URL+"/fleet", bytes.NewReader(body))
		if name == "gzip" {
			r.Header.Set("Content-Encoding", "gzip")
		}
		if err := seal.SignRequest(r, key, signedAt); err != nil {
			t.Fatal(err)
		}
		resp, err := proxy.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		signed, err := seal.VerifyResponse(resp, r, keys)
		got, readErr := io.ReadAll(resp.Body)
		if err != nil || readErr != nil || !signed.Equal(signedAt.Add(time.Second)) ||
			!bytes.Equal(got, body) || resp.ProtoMajor != 2 {
			t.Errorf("%s: got %q over %s, signed at %s, errors %v, %v; want a signed echo over HTTP/2",
				name, got, resp.Proto, signed, err, readErr)
		}
	}
}

// Handlers write a body for HEAD as for GET, but net/http discards it.
func TestSignResponseIgnoresHEADBody(t *testing.T) {
	key, _ := newIdentity(t)
	signer, keys := newSigner(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := []byte("{}")
		if err := signer.SignResponse(w.Header(), r, http.StatusNotFound, body, signedAt); err != nil {
			t.Error(err)
		}
		w.WriteHeader(http.StatusNotFound)
		w.Write(body)
	}))
	defer server.Close()
	for _, method := range []string{http.MethodGet, http.MethodHead} {
		r := newHeartbeatRequest(t, server.URL, nil)
		r.Method = method
		if err := seal.SignRequest(r, key, signedAt); err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := seal.VerifyResponse(resp, r, keys); err != nil {
			t.Errorf("%s: VerifyResponse() = %v, want nil", method, err)
		}
	}
}

func TestSignRequestUsesUniqueNonces(t *testing.T) {
	key, lookupKey := newIdentity(t)
	r, seen := newHeartbeatRequest(t, "", nil), map[string]bool{}
	for range 10 {
		if err := seal.SignRequest(r, key, signedAt); err != nil {
			t.Fatal(err)
		}
		verified, err := seal.VerifyRequest(r, signedAt, lookupKey)
		if err != nil || seen[verified.Nonce] {
			t.Fatalf("VerifyRequest() = %+v, %v; want a new nonce", verified, err)
		}
		seen[verified.Nonce] = true
	}
}

// The test vectors cover tampered content. This test covers the remaining
// failures.
func TestVerifyRequestErrors(t *testing.T) {
	key, lookupKey := newIdentity(t)
	other, _ := newIdentity(t)
	errRead := errors.New("connection reset")
	for name, c := range map[string]struct {
		key    ed25519.PrivateKey
		mutate func(r *http.Request)
		want   error
	}{
		"unmodified":  {},
		"unknown key": {key: other, want: api.NodeUnknown},
		"too large": {
			mutate: func(r *http.Request) {
				r.Body = io.NopCloser(strings.NewReader(strings.Repeat("x", api.MaxBody+1)))
			},
			want: api.TooLarge,
		},
		"body read error": {
			mutate: func(r *http.Request) { r.Body = io.NopCloser(iotest.ErrReader(errRead)) }, want: errRead,
		},
		"body removed": {mutate: func(r *http.Request) { r.Body = nil }, want: api.SignatureInvalid},
		"no signature": {
			mutate: func(r *http.Request) { r.Header.Del(api.HeaderSignature) }, want: api.SignatureInvalid,
		},
		"two signatures": {
			mutate: func(r *http.Request) { r.Header.Add(api.HeaderSignature, r.Header.Get(api.HeaderSignature)) },
			want:   api.SignatureInvalid,
		},
		"extra signature": {
			mutate: func(r *http.Request) { r.Header[api.HeaderSignature][0] += ", proxy=:AAAA:" },
			want:   api.SignatureInvalid,
		},
		"truncated signature": {
			mutate: func(r *http.Request) { r.Header.Set(api.HeaderSignature, "beckon=:AAAA:") },
			want:   api.SignatureInvalid,
		},
		"no input": {
			mutate: func(r *http.Request) { r.Header.Del(api.HeaderSignatureInput) }, want: api.SignatureInvalid,
		},
		"wrong label": {
			mutate: func(r *http.Request) { r.Header.Set(api.HeaderSignatureInput, `sig1=();created=1`) },
			want:   api.SignatureInvalid,
		},
		"repeated header": {
			mutate: func(r *http.Request) { r.Header.Add(api.HeaderProtocol, "2") }, want: api.SignatureInvalid,
		},
		"newline in header": {
			mutate: func(r *http.Request) { r.Header.Set(api.HeaderAgentVersion, "0.1.0\n\"x\": y") },
			want:   api.SignatureInvalid,
		},
	} {
		r := newHeartbeatRequest(t, "", strings.NewReader(`{"n": 1}`))
		if c.key == nil {
			c.key = key
		}
		if err := seal.SignRequest(r, c.key, signedAt); err != nil {
			t.Fatal(err)
		}
		if c.mutate != nil {
			c.mutate(r)
		}
		verified, err := seal.VerifyRequest(r, signedAt, lookupKey)
		if c.want == nil && err != nil ||
			c.want != nil && (!errors.Is(err, c.want) || verified != seal.SignedRequest{}) {
			t.Errorf("%s: VerifyRequest() = %+v, %v; want error %v", name, verified, err, c.want)
		}
	}
}

func TestSigningRequiresCoveredHeaders(t *testing.T) {
	key, _ := newIdentity(t)
	signer, _ := newSigner(t)
	r := newHeartbeatRequest(t, "", nil)
	if err := signer.SignResponse(http.Header{}, r, 200, nil, signedAt); !errors.Is(err, api.SignatureInvalid) {
		t.Errorf("SignResponse() for an unsigned request = %v, want SignatureInvalid", err)
	}
	r.Header.Del(api.HeaderAgentSession)
	err := seal.SignRequest(r, key, signedAt)
	if !errors.Is(err, api.SignatureInvalid) || !strings.Contains(err.Error(), api.HeaderAgentSession) {
		t.Errorf("SignRequest() without a session = %v, want SignatureInvalid naming the header", err)
	}
}

// A join response is bound to the request's digest, so the digest must match
// the body.
func TestVerifyBodyChecksDigest(t *testing.T) {
	r := httptest.NewRequest(http.MethodPost, api.Join.Path, strings.NewReader("sealed"))
	if err := seal.VerifyBody(r); !errors.Is(err, api.SignatureInvalid) {
		t.Errorf("VerifyBody() without a digest = %v, want SignatureInvalid", err)
	}
	for body, want := range map[string]error{"sealed": nil, "other": api.SignatureInvalid} {
		r := httptest.NewRequest(http.MethodPost, api.Join.Path, strings.NewReader(body))
		sum := sha256.Sum256([]byte("sealed"))
		r.Header.Set(api.HeaderDigest, api.Digest(sum[:]))
		if err := seal.VerifyBody(r); !errors.Is(err, want) {
			t.Errorf("VerifyBody(%q) = %v, want %v", body, err, want)
		}
	}
}
