package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/sqlitetest"
)

// testServer is a running server with helpers for calling its APIs.
type testServer struct {
	*Server
	t           *testing.T
	agentURL    string // https://127.0.0.1:port
	operatorURL string // http://127.0.0.1:port
	token       string
}

// startServer runs a server on loopback for the duration of the test.
func startServer(t *testing.T, cfg Config) *testServer {
	t.Helper()
	return startServerOn(t, cfg, Listeners{Agents: listen(t), Operators: listen(t)})
}

func startServerOn(t *testing.T, cfg Config, listeners Listeners) *testServer {
	t.Helper()
	if cfg.DataDir == "" && cfg.Database == "" {
		cfg.DataDir = filepath.Join(t.TempDir(), "data")
		sqlitetest.CreateDataDir(t, cfg.DataDir)
	}
	cfg.DataDir, cfg.Log = cmp.Or(cfg.DataDir, t.TempDir()), slog.New(slog.DiscardHandler)
	cfg.NoResolveImages = true
	s, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	token, err := s.FirstToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, listeners) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("Run() = %v", err)
		}
	})
	return &testServer{
		Server:      s,
		t:           t,
		agentURL:    "https://" + listeners.Agents.Addr().String(),
		operatorURL: "http://" + listeners.Operators.Addr().String(),
		token:       token,
	}
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// httpVersion is the major version of HTTP that a test client uses.
type httpVersion int

const (
	http1 httpVersion = 1
	http2 httpVersion = 2
)

// client returns an HTTP/1.1 or HTTP/2 client for the agent API. The
// certificate may be nil.
func (s *testServer) client(version httpVersion, certificate *tls.Certificate) *http.Client {
	s.t.Helper()
	roots := x509.NewCertPool()
	roots.AddCert(s.authority.CAs()[0])
	tlsConfig := &tls.Config{RootCAs: roots, ServerName: api.ServerName, Time: s.cfg.Clock}
	if certificate != nil {
		tlsConfig.Certificates = []tls.Certificate{*certificate}
	}
	transport := &http.Transport{
		TLSClientConfig: tlsConfig, ForceAttemptHTTP2: version == http2, DisableCompression: true,
	}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// join enrolls a node through the API and returns its ID and certificate.
func (s *testServer) join(name string) (id string, certificate *tls.Certificate) {
	s.t.Helper()
	var token api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{"name": "`+name+`", "auto_approve": true}`).decode(s.t, 201, &token)
	if id, certificate = s.joinWithToken(token.Token); certificate == nil {
		s.t.Fatal("join with a new token was rejected")
	}
	return id, certificate
}

// joinWithToken enrolls a node. It returns zero values if the token is
// rejected.
func (s *testServer) joinWithToken(token string) (id string, certificate *tls.Certificate) {
	s.t.Helper()
	return s.joinWithRequest(api.JoinRequest{Token: token})
}

// joinWithRequest is like joinWithToken. It adds the key and approval code to req.
func (s *testServer) joinWithRequest(req api.JoinRequest) (id string, certificate *tls.Certificate) {
	s.t.Helper()
	key := servertest.Key(s.t)
	req.CSR, req.Approval = servertest.CSR(s.t, key), make([]byte, 32)
	body, err := json.Marshal(req)
	if err != nil {
		s.t.Fatal(err)
	}
	got := s.send(s.client(http2, nil), "POST", s.agentURL+"/agent/v1/join", string(body), nil)
	if got.StatusCode == http.StatusUnauthorized {
		return "", nil
	}
	var joined api.JoinResponse
	got.decode(s.t, 201, &joined)
	block, _ := pem.Decode([]byte(joined.Certificate))
	return joined.NodeID, &tls.Certificate{Certificate: [][]byte{block.Bytes}, PrivateKey: key}
}

// response is an HTTP response with its body read into memory.
type response struct {
	*http.Response
	body []byte
}

// asAdmin sends an operator API request with the admin token.
func (s *testServer) asAdmin(method, target, body string) response {
	s.t.Helper()
	header := http.Header{"Authorization": {"Bearer " + s.token}}
	return s.send(http.DefaultClient, method, s.operatorURL+target, body, header)
}

// mustSucceed is like asAdmin, but fails the test unless the status is 2xx.
func (s *testServer) mustSucceed(method, target, body string) {
	s.t.Helper()
	if got := s.asAdmin(method, target, body); got.StatusCode >= 300 {
		s.t.Fatalf("%s %s = %d %s, want success", method, target, got.StatusCode, got.body)
	}
}

// send sends a request and applies checkResponse to the result.
func (s *testServer) send(client *http.Client, method, url, body string, header http.Header) response {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	if header != nil {
		r.Header = header
	}
	resp, err := client.Do(r)
	if err != nil {
		s.t.Fatalf("%s %s: %v", method, url, err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatalf("%s %s: %v", method, url, err)
	}
	got := response{resp, data}
	s.checkResponse(got)
	return got
}

// checkResponse checks the headers and error format that all responses share.
func (s *testServer) checkResponse(r response) {
	s.t.Helper()
	h, what := r.Header, r.Request.Method+" "+r.Request.URL.Path
	wantCacheControl := "no-store, no-transform"
	if r.StatusCode < 400 && strings.HasPrefix(r.Request.URL.Path, "/agent/v1/files/") {
		wantCacheControl = "private, no-transform"
	}
	if h.Get("Cache-Control") != wantCacheControl || h.Get("Vary") != "Accept-Encoding" || h.Get("Date") == "" ||
		h.Get(api.HeaderProtocolMin) == "" || h.Get(api.HeaderProtocolMax) == "" || len(h.Get(api.HeaderRequestID)) != 36 {
		s.t.Errorf("%s: %d response is missing a common header: %v", what, r.StatusCode, h)
	}
	switch contentType := h.Get("Content-Type"); {
	case r.StatusCode == http.StatusNotModified:
		if len(r.body) > 0 || h.Get("ETag") == "" {
			s.t.Errorf("%s: 304 has body %q and ETag %q, want an ETag and no body", what, r.body, h.Get("ETag"))
		}
	case r.StatusCode >= 400:
		p := r.problem(s.t)
		if contentType != "application/problem+json" ||
			p.Instance != "urn:uuid:"+h.Get(api.HeaderRequestID) || p.Status != r.StatusCode || p.Code.Description() == "" {
			s.t.Errorf("%s = %d, %s, %s; want problem details", what, r.StatusCode, contentType, r.body)
		}
	}
}

func (r response) problem(t *testing.T) (p api.Error) {
	t.Helper()
	if err := json.Unmarshal(r.body, &p); err != nil {
		t.Errorf("decode %d response: %v: %s", r.StatusCode, err, r.body)
	}
	return p
}

// decode checks the response status and decodes the body into v.
func (r response) decode(t *testing.T, status int, v any) {
	t.Helper()
	if r.StatusCode != status {
		t.Fatalf("%s: want %d, got %d: %s", r.Request.URL.Path, status, r.StatusCode, r.body)
	}
	if err := json.Unmarshal(r.body, v); err != nil {
		t.Fatal(err)
	}
}

// wantError checks that the response is an API error with the given code.
func (r response) wantError(t *testing.T, what string, code api.Code) {
	t.Helper()
	if p := r.problem(t); r.StatusCode != code.Status() || p.Code != code {
		t.Errorf("%s: want %s, got %d: %s", what, code, r.StatusCode, r.body)
	}
}

// pathParam matches a parameter in an endpoint path, such as {node}.
var pathParam = regexp.MustCompile(`\{\w+\}`)

// startedAt returns the start time that the server reports.
func (s *testServer) startedAt() time.Time {
	s.t.Helper()
	var status api.Status
	s.asAdmin("GET", api.GetStatus.Path, "").decode(s.t, 200, &status)
	return status.StartedAt
}

// sshKey is a valid public key for SSH grants.
const sshKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g"
