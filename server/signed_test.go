package server

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// capturedRequest is a request that a test can modify or replay, as a proxy
// could.
type capturedRequest struct {
	method, target, body string
	header               http.Header
}

// sign builds a request signed with the key of a node's certificate. header holds
// alternating header names and values.
func (s *testServer) sign(certificate *tls.Certificate, method, target, body string, header ...string) capturedRequest {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.agentURL+target, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	header = append(header, api.HeaderProtocol, "1", api.HeaderAgentVersion, "0.1.0", api.HeaderAgentSession, "e.1.r")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	// A signature's time is rounded down to a second, and the server rejects signatures
	// from before it started. Add a second so that a new server accepts this one.
	created := time.Now().Add(time.Second)
	if err := seal.SignRequest(r, certificate.PrivateKey.(ed25519.PrivateKey), created); err != nil {
		s.t.Fatal(err)
	}
	return capturedRequest{method, target, body, r.Header}
}

// sendAndVerifySignature sends a request and reports whether the response is signed. It
// fails the test if the response has an invalid signature.
func (s *testServer) sendAndVerifySignature(client *http.Client, req capturedRequest) (got response, signed bool) {
	s.t.Helper()
	got = s.send(client, req.method, s.agentURL+req.target, req.body, req.header.Clone())
	signer := s.authority.Signer()
	got.Body = io.NopCloser(bytes.NewReader(got.body))
	_, err := seal.VerifyResponse(got.Response, got.Request, seal.Keys{
		signer.ID: signer.Private.Public().(ed25519.PublicKey),
	})
	if err != nil && got.Header.Get(api.HeaderSignature) != "" {
		s.t.Errorf("%s %s: invalid response signature: %v", req.method, req.target, err)
	}
	return got, err == nil
}

// A signature replaces the client certificate. The response, even an error, is
// signed exactly when the request's signature is authentic.
func TestSignedRequests(t *testing.T) {
	s := startServer(t, Config{AllowSigned: true})
	id, certificate := s.join("one")
	noCertClient := s.client(http2, nil)
	expect := func(what string, req capturedRequest, status int, code api.Code, wantSigned bool) response {
		t.Helper()
		got, signed := s.sendAndVerifySignature(noCertClient, req)
		if got.StatusCode != status || signed != wantSigned {
			t.Errorf("%s: want %d, signed %v; got %d, %v: %s", what, status, wantSigned, got.StatusCode, signed, got.body)
		}
		if code != "" {
			got.wantError(t, what, code)
		}
		return got
	}
	first := s.sign(certificate, "POST", "/agent/v1/heartbeat", heartbeatJSON)
	expect("a heartbeat", first, 200, "", true)
	expect("a replay", first, 401, api.Replayed, true)
	tag := expect("cursors", s.sign(certificate, "GET", "/agent/v1/cursors", ""), 200, "", true).Header.Get("ETag")
	expect("unchanged cursors", s.sign(certificate, "GET", "/agent/v1/cursors", "", "If-None-Match", tag), 304, "", true)
	expect("an unknown path", s.sign(certificate, "GET", "/agent/v1/new", ""), 404, api.NotFound, true)
	expect("another method", s.sign(certificate, "PUT", "/agent/v1/cursors", ""), 405, api.MethodNotAllowed, true)
	expect("an invalid body", s.sign(certificate, "POST", "/agent/v1/heartbeat", "{}"), 400, api.Invalid, true)
	expect("an explicit protocol",
		s.sign(certificate, "GET", "/agent/v1/commands", "", api.HeaderProtocol, "1"), 200, "", true)
	trust := expect("trust", s.sign(certificate, "GET", "/agent/v1/trust", ""), 200, "", true)
	var e api.Envelope
	if err := json.Unmarshal(trust.body, &e); err != nil {
		t.Fatal(err)
	}
	if _, _, err := seal.VerifyTrustDocument(e, id, s.Pin()); err != nil {
		t.Errorf("trust document is not addressed to the signing node: %v", err)
	}

	changed := s.sign(certificate, "POST", "/agent/v1/heartbeat", heartbeatJSON)
	changed.body = strings.Replace(heartbeatJSON, "8", "5", 1)
	expect("a changed body", changed, 401, api.SignatureInvalid, false)
	changed = s.sign(certificate, "POST", "/agent/v1/heartbeat", heartbeatJSON)
	changed.header.Set(api.HeaderProtocol, "9")
	expect("a changed header", changed, 401, api.SignatureInvalid, false)
	expect("a changed header on a public endpoint",
		capturedRequest{"GET", "/agent/v1/trust", "", changed.header}, 401, api.SignatureInvalid, false)
	unknownKey := &tls.Certificate{PrivateKey: servertest.Key(t)}
	expect("an unknown key", s.sign(unknownKey, "GET", "/agent/v1/cursors", ""), 401, api.NodeUnknown, false)

	certClient := s.client(http2, certificate)
	got := s.send(certClient, "GET", s.agentURL+"/agent/v1/cursors", "", nil)
	if got.StatusCode != 200 || got.Header.Get(api.HeaderSignature) != "" {
		t.Errorf("with a client certificate: got %d, %v; want an unsigned 200", got.StatusCode, got.Header)
	}
	s.asAdmin("POST", "/api/v1/nodes/one/revoke", "")
	expect("a revoked node", s.sign(certificate, "GET", "/agent/v1/cursors", ""), 403, api.NodeRevoked, true)
}

// The response to a sealed (encrypted) join request is signed only if the request
// was decrypted. Earlier errors are unsigned, because an intermediary could have
// caused them.
func TestSealedJoins(t *testing.T) {
	s := startServer(t, Config{AllowSigned: true})
	noCertClient := s.client(http2, nil)
	var token api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{"auto_approve": true}`).decode(t, 201, &token)
	recipient, err := seal.ParseRecipient(s.authority.TrustDocument("").SealingKeys[0])
	if err != nil {
		t.Fatal(err)
	}
	join := func(pin seal.Pin, req api.JoinRequest) capturedRequest {
		t.Helper()
		plain, err := json.Marshal(req)
		if err != nil {
			t.Fatal(err)
		}
		sealed, err := seal.Seal(recipient, seal.JoinInfo(pin), plain)
		if err != nil {
			t.Fatal(err)
		}
		body, err := json.Marshal(api.JoinRequest{Sealed: sealed, SealingKeyID: seal.KeyID(recipient)})
		if err != nil {
			t.Fatal(err)
		}
		sum := sha256.Sum256(body)
		return capturedRequest{"POST", "/agent/v1/join", string(body), http.Header{api.HeaderDigest: {api.Digest(sum[:])}}}
	}
	valid := api.JoinRequest{Token: token.Token, CSR: servertest.CSR(t, servertest.Key(t))}
	withHeader := func(name, value string, req capturedRequest) capturedRequest {
		req.header.Set(name, value)
		return req
	}
	noDigest := join(s.Pin(), valid)
	noDigest.header = http.Header{}
	for _, tt := range []struct {
		what   string
		req    capturedRequest
		status int
		signed bool
	}{
		{"unsupported protocol", withHeader(api.HeaderProtocol, "99", join(s.Pin(), valid)), 426, false},
		{"wrong digest", withHeader(api.HeaderDigest, api.Digest(make([]byte, 32)), join(s.Pin(), valid)), 401, false},
		{"no digest", noDigest, 400, false},
		{"wrong fleet", join("00", valid), 400, false},
		{"nested sealed data", join(s.Pin(), api.JoinRequest{Sealed: []byte("x")}), 400, true},
		{"a bad token", join(s.Pin(), api.JoinRequest{Token: "bkn_join_x", CSR: valid.CSR}), 401, true},
		{
			"valid, with an injected Content-Encoding",
			withHeader("Content-Encoding", "gzip", join(s.Pin(), valid)), 201, true,
		},
		{"retry after a lost response", join(s.Pin(), valid), 201, true},
	} {
		got, signed := s.sendAndVerifySignature(noCertClient, tt.req)
		if got.StatusCode != tt.status || signed != tt.signed {
			t.Errorf("%s: want %d, signed %v; got %d, %v: %s",
				tt.what, tt.status, tt.signed, got.StatusCode, signed, got.body)
		}
	}
}
