package server

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

const heartbeatJSON = `{"cpu_cores": 8, "mem_bytes": 1, "disk_bytes": 1}`

// The common headers, which testServer.send checks, are present for every
// status and HTTP version.
func TestAgentAPICommonHeaders(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{})
	_, certificate := s.join("web")
	for _, version := range []httpVersion{http1, http2} {
		node, anonymous := s.client(version, certificate), s.client(version, nil)
		var bomb bytes.Buffer
		z := gzip.NewWriter(&bomb)
		z.Write(make([]byte, 4<<20))
		z.Close()
		tag := s.send(node, "GET", s.agentURL+"/agent/v1/cursors", "", nil).Header.Get("ETag")
		for _, tt := range []struct {
			client       *http.Client
			method, path string
			body         string
			header       http.Header
			want         int
		}{
			{node, "POST", "/agent/v1/heartbeat", heartbeatJSON, nil, 200},
			{node, "GET", "/agent/v1/cursors?wait=1", "", http.Header{"If-None-Match": {tag}}, 304},
			{node, "GET", "/agent/v1/cursors?wait=61", "", nil, 400},
			{node, "POST", "/agent/v1/heartbeat", `{}`, nil, 400},
			{node, "POST", "/agent/v1/heartbeat", heartbeatJSON, http.Header{"X-Protocol": {"one"}}, 400},
			{anonymous, "POST", "/agent/v1/heartbeat", heartbeatJSON, nil, 401},
			{anonymous, "POST", "/agent/v1/join", `{"token": "x", "csr": "x"}`, nil, 400},
			{node, "GET", "/agent/v1/nothing", "", nil, 404},
			{anonymous, "GET", "/", "", nil, 404},
			{anonymous, "GET", "/problems/node_revoked", "", nil, 200},
			{node, "PUT", "/agent/v1/heartbeat", heartbeatJSON, nil, 405},
			{node, "POST", "/agent/v1/heartbeat", bomb.String(), http.Header{"Content-Encoding": {"gzip"}}, 413},
			{node, "POST", "/agent/v1/heartbeat", heartbeatJSON, http.Header{"Content-Encoding": {"br"}}, 415},
			{node, "POST", "/agent/v1/heartbeat", heartbeatJSON, http.Header{"X-Protocol": {"99"}}, 426},
		} {
			got := s.send(tt.client, tt.method, s.agentURL+tt.path, tt.body, tt.header)
			if got.StatusCode != tt.want || (got.ProtoMajor == 2) != (version == http2) {
				t.Errorf("%s %s: want %d, got %d over %s: %s", tt.method, tt.path, tt.want, got.StatusCode, got.Proto, got.body)
			}
			if challenge := got.Header.Get("WWW-Authenticate"); (challenge != "") != (tt.want == 401) {
				t.Errorf("%s %s: WWW-Authenticate = %q, want it only with 401", tt.method, tt.path, challenge)
			}
		}
	}
}

func TestOperatorAPICommonHeaders(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	for _, tt := range []struct {
		method, path, body string
		header             http.Header
		want               int
	}{
		{"GET", "/healthz", "", nil, 200},
		{"GET", "/readyz", "", nil, 200},
		{"GET", "/problems/invalid", "", nil, 200},
		{"GET", "/api/v1/status", "", nil, 401},
		{"GET", "/api/v1/status", "", http.Header{"Authorization": {"Bearer bkn_op_x"}}, 401},
		{"GET", "/api/v1/nothing", "", nil, 404},
		{"PUT", "/api/v1/status", "", nil, 405},
	} {
		got := s.send(http.DefaultClient, tt.method, s.operatorURL+tt.path, tt.body, tt.header)
		if got.StatusCode != tt.want || tt.want == 401 && got.Header.Get("WWW-Authenticate") != `Bearer realm="beckon"` {
			t.Errorf("%s %s: want %d, got %d, %v", tt.method, tt.path, tt.want, got.StatusCode, got.Header)
		}
	}
	for target, want := range map[string]int{
		"/api/v1/status": 200, "/api/v1/status?x=1": 400, "/api/v1/nodes/nobody": 404, "/api/v1/nodes?status=asleep": 400,
	} {
		if got := s.asAdmin("GET", target, ""); got.StatusCode != want {
			t.Errorf("%s: want %d, got %d: %s", target, want, got.StatusCode, got.body)
		}
	}
}

// A panic fails only its own request, with an ordinary 500 error.
func TestPanicReturns500(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	panicking := httptest.NewServer(s.api.CommonHeaders(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic("a secret")
	})))
	defer panicking.Close()
	for range 2 {
		got := s.send(panicking.Client(), "GET", panicking.URL, "", nil)
		got.wantError(t, "a panic", api.Internal)
		if strings.Contains(string(got.body), "secret") {
			t.Errorf("response leaks the panic value: %s", got.body)
		}
	}
	aborting := httptest.NewServer(s.api.CommonHeaders(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	})))
	defer aborting.Close()
	if resp, err := aborting.Client().Get(aborting.URL); err == nil {
		resp.Body.Close()
		t.Errorf("aborted handler returned status %d, want a connection error", resp.StatusCode)
	}
}

func TestUpgradeRequired(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{Protocol: api.ProtocolRange{Min: 2, Max: 3}})
	var token api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{"name": "web"}`).decode(t, 201, &token)
	for _, version := range []httpVersion{http1, http2} {
		for protocol, side := range map[string]string{
			"": "agent", "0": "agent", "1": "agent", "4": "control-plane", "2147483647": "control-plane",
		} {
			header := http.Header{"X-Agent-Version": {"0.9.1"}}
			if protocol != "" {
				header.Set("X-Protocol", protocol)
			}
			got := s.send(s.client(version, nil), "POST", s.agentURL+"/agent/v1/join",
				`{"token": "`+token.Token+`", "csr": "x"}`, header)
			got.wantError(t, "protocol "+protocol, api.UpgradeRequired)
			var body map[string]any
			if err := json.Unmarshal(got.body, &body); err != nil {
				t.Fatal(err)
			}
			requested, _ := strconv.Atoi(protocol)
			if protocol == "" {
				requested = 1
			}
			if body["agent_version"] != "0.9.1" || body["agent_protocol"] != float64(requested) ||
				body["supported_min"] != 2.0 || body["supported_max"] != 3.0 || body["upgrade"] != side ||
				body["error"] == "" || body["error"] != body["detail"] {
				t.Errorf("protocol %q: wrong version details in %s", protocol, got.body)
			}
			// HTTP/2 forbids the Upgrade and Connection headers.
			upgrade, connection := got.Header.Get("Upgrade"), got.Header.Get("Connection")
			if version == http2 && upgrade+connection != "" ||
				version == http1 && (upgrade != "beckon/3" || connection != "Upgrade") {
				t.Errorf("%s: Upgrade = %q, Connection = %q; want them only with HTTP/1.1", got.Proto, upgrade, connection)
			}
			if got.Header.Get(api.HeaderProtocolMin) != "2" || got.Header.Get(api.HeaderProtocolMax) != "3" {
				t.Errorf("headers = %v, want protocol range 2 to 3", got.Header)
			}
		}
	}
	var tokens api.Page[api.JoinToken]
	s.asAdmin("GET", "/api/v1/join-tokens", "").decode(t, 200, &tokens)
	if tokens.Items[0].State != api.TokenStateUnused {
		t.Errorf("token state = %s, want unused", tokens.Items[0].State)
	}
}

// The trust and renew endpoints accept any protocol version, so that an
// outdated agent keeps its identity until it is upgraded. Other endpoints check
// identity, then protocol, then the body.
func TestAgentMiddlewareOrder(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	id, certificate := s.join("web")
	node, anonymous := s.client(http2, certificate), s.client(http2, nil)
	withProtocol := func(protocol string) http.Header { return http.Header{"X-Protocol": {protocol}} }
	for _, protocol := range []string{"0", "1", "99", "2147483647"} {
		got := s.send(anonymous, "GET", s.agentURL+"/agent/v1/trust?nonce=n", "", withProtocol(protocol))
		if got.StatusCode != 200 {
			t.Errorf("trust with protocol %s = %d, want 200", protocol, got.StatusCode)
		}
		s.send(node, "POST", s.agentURL+"/agent/v1/renew", `{"csr": "x"}`, withProtocol(protocol)).
			wantError(t, "renew, protocol "+protocol, api.CSRInvalid)
		s.send(anonymous, "POST", s.agentURL+"/agent/v1/renew", `{"csr": "x"}`, withProtocol(protocol)).
			wantError(t, "anonymous renewal", api.CertificateMissing)
	}
	heartbeat := s.agentURL + "/agent/v1/heartbeat"
	s.send(anonymous, "POST", heartbeat, `not JSON`, withProtocol("99")).
		wantError(t, "identity is checked first", api.CertificateMissing)
	s.send(node, "POST", heartbeat, `not JSON`, withProtocol("99")).
		wantError(t, "the protocol version is checked second", api.UpgradeRequired)
	s.send(node, "POST", heartbeat, `not JSON`, withProtocol("1")).
		wantError(t, "the body is checked last", api.Invalid)
	s.asAdmin("POST", "/api/v1/nodes/"+id+"/revoke", "{}")
	s.send(node, "POST", heartbeat, `not JSON`, withProtocol("99")).wantError(t, "a revoked node", api.NodeRevoked)
	s.send(node, "POST", s.agentURL+"/agent/v1/renew", `{"csr": "x"}`, withProtocol("99")).
		wantError(t, "renewal by a revoked node", api.NodeRevoked)
	if got := s.send(node, "GET", s.agentURL+"/agent/v1/trust", "", nil); got.StatusCode != 200 {
		t.Errorf("trust for a revoked node = %d, want 200", got.StatusCode)
	}
}

// Before approval, a node can only renew, report its status, wait for changes
// and leave.
func TestUnapprovedNodeIsRestricted(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	var token api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{}`).decode(t, 201, &token)
	_, certificate := s.joinWithToken(token.Token)
	node, allowed := s.client(http2, certificate), 0
	for _, endpoint := range api.AgentEndpoints {
		d := endpoint.Describe()
		// Skip HEAD, whose errors have no body, and the stream, which never returns.
		// Leave revokes the node, so it is tested last.
		if d.Public || d.Method == "HEAD" || d.Path == api.Stream.Path || d.Path == api.Leave.Path {
			continue
		}
		got := s.send(node, d.Method, s.agentURL+strings.ReplaceAll(d.Path, "{id}", "x"), "{}", nil)
		if refused := got.StatusCode == api.AwaitingApproval.Status(); refused == d.AllowUnapproved {
			t.Errorf("%s %s = %d, %s; want allowed: %v", d.Method, d.Path, got.StatusCode, got.body, d.AllowUnapproved)
		}
		if d.AllowUnapproved {
			allowed++
		}
	}
	if allowed != 6 {
		t.Errorf("%d endpoints allow unapproved nodes, want renew, heartbeat, cursors, config, probe and diagnosis",
			allowed)
	}
	commands := s.agentURL + "/agent/v1/commands"
	s.send(node, "GET", commands, "", http.Header{"X-Protocol": {"99"}}).
		wantError(t, "the protocol version is checked first", api.UpgradeRequired)
	s.send(node, "GET", commands+"?after=x", "", nil).wantError(t, "approval is checked second", api.AwaitingApproval)
	if got := s.send(node, "POST", s.agentURL+"/agent/v1/leave", "", nil); got.StatusCode != 200 {
		t.Errorf("leave = %d, %s; want 200", got.StatusCode, got.body)
	}
	s.send(node, "GET", commands, "", nil).wantError(t, "after leaving", api.NodeRevoked)
}

func TestAgentHeaderValidation(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	_, certificate := s.join("web")
	node := s.client(http2, certificate)
	for name, values := range map[string][]string{
		"X-Protocol":      {"one", "1.0", "-1", "1 2", "0x1", "99999999999999999999"},
		"X-Agent-Version": {strings.Repeat("1", 65), "1.0 beta", "1.0\xff", "vérsion"},
		"X-Agent-Session": {
			"x", "a.b.c", "a.0.c", "a.-1.c", "a.1.", ".1.c", "a.1.c.d", "a b.1.c",
			"a.1." + strings.Repeat("c", 65), "a.99999999999999999999.c",
		},
	} {
		for _, value := range values {
			got := s.send(node, "POST", s.agentURL+"/agent/v1/heartbeat", heartbeatJSON, http.Header{name: {value}})
			got.wantError(t, name+" "+value, api.Invalid)
			if !strings.Contains(string(got.body), name) {
				t.Errorf("%s %q: error does not name the header: %s", name, value, got.body)
			}
		}
	}
	for name, value := range map[string]string{
		"X-Protocol":              "",
		"X-Agent-Version":         "1.2.3-rc.1+build.5",
		"X-Agent-Session":         "e-1.12.r_2",
		"X-Forwarded-Client-Cert": "Subject=CN=evil",
	} {
		got := s.send(node, "POST", s.agentURL+"/agent/v1/heartbeat", heartbeatJSON, http.Header{name: {value}})
		if got.StatusCode != 200 {
			t.Errorf("%s %q: got %d, %s; want 200", name, value, got.StatusCode, got.body)
		}
	}
	// Certificates forwarded in headers must not authenticate a node.
	anonymous := s.client(http2, nil)
	for _, name := range []string{"X-Forwarded-Client-Cert", "X-Ssl-Cert", "Client-Cert"} {
		header := http.Header{name: {":MIIB:"}}
		s.send(anonymous, "POST", s.agentURL+"/agent/v1/heartbeat", heartbeatJSON, header).
			wantError(t, name, api.CertificateMissing)
	}
}

// A connection can outlast its certificate, so validity is checked on each
// request.
func TestCertificateExpiresOnOpenConnection(t *testing.T) {
	t.Parallel()
	var skew atomic.Int64
	s := startServer(t, Config{Clock: func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }})
	_, certificate := s.join("web")
	node := s.client(http2, certificate)
	heartbeat := func() response { return s.send(node, "POST", s.agentURL+"/agent/v1/heartbeat", heartbeatJSON, nil) }
	renew := func() response { return s.send(node, "POST", s.agentURL+"/agent/v1/renew", `{"csr": "x"}`, nil) }
	if got := heartbeat(); got.StatusCode != 200 {
		t.Fatalf("initial heartbeat = %d, %s; want 200", got.StatusCode, got.body)
	}
	skew.Store(int64(api.CertificateTTL + time.Minute))
	heartbeat().wantError(t, "after expiry", api.CertificateExpired)
	renew().wantError(t, "renewal within the grace period reaches the handler", api.CSRInvalid)
	skew.Store(int64(api.CertificateTTL + api.RenewGrace + time.Minute))
	renew().wantError(t, "renewal after the grace period", api.CertificateExpired)
	skew.Store(-int64(time.Hour))
	heartbeat().wantError(t, "before the certificate is valid", api.ClockSkew)
	skew.Store(0)
	if got := heartbeat(); got.StatusCode != 200 {
		t.Errorf("heartbeat after resetting the clock = %d, %s; want 200", got.StatusCode, got.body)
	}
}
