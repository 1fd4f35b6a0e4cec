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

// signedAt is when the requests of these tests are signed.
var signedAt = time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC)

// identity is a node's key, and how a server finds it.
func identity(t *testing.T) (ed25519.PrivateKey, func(string) (ed25519.PublicKey, error)) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return private, func(hash string) (ed25519.PublicKey, error) {
		if hash != seal.KeyHash(public) {
			return nil, api.Errorf(api.NodeUnknown, "nobody has this key")
		}
		return public, nil
	}
}

func heartbeat(t *testing.T, server string, body io.Reader) *http.Request {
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

// A proxy that opens TLS, strips its own path and names another host is no
// reason for a signature to fail, in either direction.
func TestSignaturesHoldBehindAProxy(t *testing.T) {
	key, find := identity(t)
	signer, keys := newSigner(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, err := seal.VerifyRequest(r, signedAt.Add(time.Second), find)
		body, readErr := io.ReadAll(r.Body)
		if r.ContentLength != int64(len(body)) {
			t.Errorf("%d bytes came, and %d were to come", len(body), r.ContentLength)
		}
		if err != nil || readErr != nil || who.Key != seal.KeyHash(key.Public().(ed25519.PublicKey)) || len(who.Nonce) < 16 || !who.Created.Equal(signedAt) {
			t.Errorf("%+v, %v, %v", who, err, readErr)
		}
		if err := signer.SignResponse(w.Header(), r, http.StatusCreated, body, signedAt.Add(time.Second)); err != nil {
			t.Error(err)
		}
		w.WriteHeader(http.StatusCreated)
		w.Write(body)
	}))
	defer server.Close()
	behind, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewUnstartedServer(http.StripPrefix("/fleet", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(behind) }}))
	proxy.EnableHTTP2 = true
	proxy.StartTLS()
	defer proxy.Close()

	var packed bytes.Buffer
	to := gzip.NewWriter(&packed)
	to.Write([]byte(`{"n": 1}`))
	to.Close()
	for name, body := range map[string][]byte{"plain": []byte(`{"n": 1}`), "gzip": packed.Bytes(), "none": nil} {
		r := heartbeat(t, proxy.URL+"/fleet", bytes.NewReader(body))
		if name == "gzip" {
			r.Header.Set("Content-Encoding", "gzip")
		}
		if err := seal.SignRequest(r, key, signedAt); err != nil {
			t.Fatal(err)
		}
		answer, err := proxy.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		signed, err := seal.VerifyResponse(answer, r, keys)
		got, readErr := io.ReadAll(answer.Body)
		if err != nil || readErr != nil || !signed.Equal(signedAt.Add(time.Second)) || !bytes.Equal(got, body) || answer.ProtoMajor != 2 {
			t.Errorf("%s: %q over %s, signed at %s, %v, %v", name, got, answer.Proto, signed, err, readErr)
		}
	}
}

// A handler answers HEAD like GET, and net/http leaves the body out.
func TestAnswerToHeadHasNoBody(t *testing.T) {
	key, _ := identity(t)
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
		r := heartbeat(t, server.URL, nil)
		r.Method = method
		if err := seal.SignRequest(r, key, signedAt); err != nil {
			t.Fatal(err)
		}
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := seal.VerifyResponse(answer, r, keys); err != nil {
			t.Errorf("%s: %v", method, err)
		}
	}
}

// Each request is signed anew, so that a server can refuse what it has seen.
func TestEachSignatureIsAnother(t *testing.T) {
	key, find := identity(t)
	r, seen := heartbeat(t, "", nil), map[string]bool{}
	for range 10 {
		if err := seal.SignRequest(r, key, signedAt); err != nil {
			t.Fatal(err)
		}
		who, err := seal.VerifyRequest(r, signedAt, find)
		if err != nil || seen[who.Nonce] {
			t.Fatalf("%+v, %v", who, err)
		}
		seen[who.Nonce] = true
	}
}

// The vectors hold what is refused for its content; this is the rest.
func TestSignedRequestsThatAreRefused(t *testing.T) {
	key, find := identity(t)
	other, _ := identity(t)
	broken := errors.New("the connection broke")
	for name, c := range map[string]struct {
		key    ed25519.PrivateKey
		change func(r *http.Request)
		want   error
	}{
		"as sent":             {},
		"unknown key":         {key: other, want: api.NodeUnknown},
		"too large":           {change: func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader(strings.Repeat("x", api.MaxBody+1))) }, want: api.TooLarge},
		"body that breaks":    {change: func(r *http.Request) { r.Body = io.NopCloser(iotest.ErrReader(broken)) }, want: broken},
		"no body any more":    {change: func(r *http.Request) { r.Body = nil }, want: api.SignatureInvalid},
		"no signature":        {change: func(r *http.Request) { r.Header.Del(api.HeaderSignature) }, want: api.SignatureInvalid},
		"two signatures":      {change: func(r *http.Request) { r.Header.Add(api.HeaderSignature, r.Header.Get(api.HeaderSignature)) }, want: api.SignatureInvalid},
		"another's too":       {change: func(r *http.Request) { r.Header[api.HeaderSignature][0] += ", proxy=:AAAA:" }, want: api.SignatureInvalid},
		"half a signature":    {change: func(r *http.Request) { r.Header.Set(api.HeaderSignature, "beckon=:AAAA:") }, want: api.SignatureInvalid},
		"no input":            {change: func(r *http.Request) { r.Header.Del(api.HeaderSignatureInput) }, want: api.SignatureInvalid},
		"input of others":     {change: func(r *http.Request) { r.Header.Set(api.HeaderSignatureInput, `sig1=();created=1`) }, want: api.SignatureInvalid},
		"a header twice":      {change: func(r *http.Request) { r.Header.Add(api.HeaderProtocol, "2") }, want: api.SignatureInvalid},
		"a header of no text": {change: func(r *http.Request) { r.Header.Set(api.HeaderAgentVersion, "0.1.0\n\"x\": y") }, want: api.SignatureInvalid},
	} {
		r := heartbeat(t, "", strings.NewReader(`{"n": 1}`))
		if c.key == nil {
			c.key = key
		}
		if err := seal.SignRequest(r, c.key, signedAt); err != nil {
			t.Fatal(err)
		}
		if c.change != nil {
			c.change(r)
		}
		who, err := seal.VerifyRequest(r, signedAt, find)
		if c.want == nil && err != nil || c.want != nil && (!errors.Is(err, c.want) || who != seal.SignedRequest{}) {
			t.Errorf("%s: %+v, %v", name, who, err)
		}
	}
}

// What nobody could verify is not sent.
func TestWhatCannotBeSigned(t *testing.T) {
	key, _ := identity(t)
	signer, _ := newSigner(t)
	r := heartbeat(t, "", nil)
	if err := signer.SignResponse(http.Header{}, r, 200, nil, signedAt); !errors.Is(err, api.SignatureInvalid) {
		t.Errorf("an answer that is bound to no request: %v", err)
	}
	r.Header.Del(api.HeaderAgentSession)
	if err := seal.SignRequest(r, key, signedAt); !errors.Is(err, api.SignatureInvalid) || !strings.Contains(err.Error(), api.HeaderAgentSession) {
		t.Errorf("a request without its instance: %v", err)
	}
}

// The answer to a join is bound to the body that came: a server signs none for
// a body that is not the digest's.
func TestBodyOfAJoinIsHeldToItsDigest(t *testing.T) {
	r := httptest.NewRequest(http.MethodPost, api.Join.Path, strings.NewReader("sealed"))
	if err := seal.VerifyBody(r); !errors.Is(err, api.SignatureInvalid) {
		t.Errorf("without a digest: %v", err)
	}
	for body, want := range map[string]error{"sealed": nil, "other": api.SignatureInvalid} {
		r, sum := httptest.NewRequest(http.MethodPost, api.Join.Path, strings.NewReader(body)), sha256.Sum256([]byte("sealed"))
		r.Header.Set(api.HeaderDigest, api.Digest(sum[:]))
		if err := seal.VerifyBody(r); !errors.Is(err, want) {
			t.Errorf("%s: %v", body, err)
		}
	}
}
