package conformance

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func writeJSON(t *testing.T, path string, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func newSigner(t *testing.T) (seal.Signer, ed25519.PublicKey) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return seal.Signer{ID: seal.KeyID(public), Private: private}, public
}

// trustedSigner creates a signer and adds its key to the agent's trust
// directory.
func trustedSigner(t *testing.T, dir string) seal.Signer {
	t.Helper()
	signer, public := newSigner(t)
	der, err := x509.MarshalPKIXPublicKey(public)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, signer.ID),
			pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return signer
}

func TestCurlAgentRejectsTamperedEnvelopes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	dir := t.TempDir()
	trust := filepath.Join(dir, "trust")
	if err := os.Mkdir(trust, 0o700); err != nil {
		t.Fatal(err)
	}
	signer := trustedSigner(t, trust)
	document := `{"id": "cmd_1", "text": "Grüß <b>\u0000\u2028 \ud83d\ude00"}` + " \u2028\n"
	valid := signer.Sign(seal.TagCommand, "node_1", 1796126400000, []byte(document))
	var files []string
	add := func(name string, v any) { files = append(files, writeJSON(t, filepath.Join(dir, name), v)) }
	for name, tamper := range map[string]func(e *api.Envelope){
		"data":          func(e *api.Envelope) { e.Data = "[" + e.Data[1:] },
		"appended data": func(e *api.Envelope) { e.Data += " " },
		"seq":           func(e *api.Envelope) { e.Seq++ },
		"key":           func(e *api.Envelope) { e.Key = "0123456789abcdef" },
		"path":          func(e *api.Envelope) { e.Key = "../trust/" + e.Key },
		"signature": func(e *api.Envelope) {
			e.Signature = slices.Concat([]byte{e.Signature[0] ^ 1}, e.Signature[1:])
		},
		"no signature": func(e *api.Envelope) { e.Signature = nil },
		"node":         func(e *api.Envelope) { *e = signer.Sign(seal.TagCommand, "node_2", e.Seq, []byte(e.Data)) },
		"tag":          func(e *api.Envelope) { *e = signer.Sign(seal.TagTrust, "node_1", e.Seq, []byte(e.Data)) },
		"seq 0":        func(e *api.Envelope) { *e = signer.Sign(seal.TagCommand, "node_1", 0, []byte(e.Data)) },
	} {
		e := valid
		tamper(&e)
		add(name, e)
	}
	add("text", "text")
	add("null", nil)
	add("valid", valid)
	verify := `tmp_dir=$1 state_dir=$1 node_id=node_1
		for file in "${@:2}"; do
			if verify_envelope "$file"; then echo "${file##*/}"; fi
		done`
	got := runWithAgentFunctions(t, verify, append([]string{dir}, files...)...)
	if !slices.Equal(got, []string{"valid"}) {
		t.Errorf("accepted envelopes = %q, want only the valid one", got)
	}
	if data, err := os.ReadFile(filepath.Join(dir, "command")); string(data) != document {
		t.Errorf("extracted data = %q (error: %v), want %q", data, err, document)
	}
}

// testCA is a self-signed certificate authority.
type testCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newTestCA(t *testing.T) testCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	ca := testCA{&x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "CA"},
		NotBefore:             time.Unix(1, 0),
		NotAfter:              time.Unix(1<<32, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}, key}
	ca.cert, err = seal.ParseCertificate(ca.issue(t, ca.cert, key.Public()))
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func (a testCA) issue(t *testing.T, template *x509.Certificate, public any) string {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// startServer starts a server with a certificate issued by this CA. The server
// lists cas in its trust document, and counts and rejects join requests.
func (a testCA) startServer(t *testing.T, cas []string) (address string, joins *atomic.Int32) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode([]byte(a.issue(t, &x509.Certificate{
		SerialNumber: big.NewInt(2), NotBefore: time.Unix(1, 0), NotAfter: time.Unix(1<<32, 0),
		DNSNames: []string{api.ServerName}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, key.Public())))
	signer, _ := newSigner(t)
	joins = new(atomic.Int32)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.Join.Path {
			joins.Add(1)
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusConflict)
			fmt.Fprint(w, `{"status": 409, "code": "token_used", "action": "give_up", "detail": "d"}`)
			return
		}
		data, err := json.Marshal(api.TrustDocument{Generation: 1, CAs: cas})
		if err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(signer.Sign(seal.TagTrust, "", 7, data)) // fails only if the client disconnected
	}))
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{block.Bytes, a.cert.Raw}, PrivateKey: key}},
	}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), joins
}

// The server's certificate must chain to the pinned CA. Listing that CA in the
// trust document is not enough.
func TestCurlAgentSendsTokenOnlyToPinnedServer(t *testing.T) {
	t.Parallel()
	pinned, attacker := newTestCA(t), newTestCA(t)
	ca, other := seal.EncodeCertificate(pinned.cert), seal.EncodeCertificate(attacker.cert)
	const pinMismatch, retries = "the token was not sent", "backing off"
	for name, c := range map[string]struct {
		server testCA
		cas    []string
		want   string
	}{
		"pinned CA":                 {pinned, []string{ca}, "token_used"},
		"pinned CA among others":    {pinned, []string{other, ca, other}, "token_used"},
		"pinned CA first in bundle": {pinned, []string{ca + other}, "token_used"},
		"no CA":                     {attacker, nil, pinMismatch},
		"no certificate":            {attacker, []string{"", "text"}, pinMismatch},
		"wrong CA":                  {attacker, []string{other}, pinMismatch},
		"wrong CA first in bundle":  {attacker, []string{other + ca}, pinMismatch},
		"copied CA":                 {attacker, []string{ca}, retries},
		"copied CA among others":    {attacker, []string{other, ca, other}, retries},
		"copied CA first in bundle": {attacker, []string{ca + other}, retries},
	} {
		t.Run(name, func(t *testing.T) {
			if !strings.HasSuffix(name, " CA") {
				testenv.SkipUnlessFull(t)
			}
			t.Parallel()
			dir := t.TempDir()
			address, joins := c.server.startServer(t, c.cas)
			out := strings.Join(runWithAgentFunctions(t,
				`mkdir "$1/tmp" && tmp_dir=$1/tmp state_dir=$1 address=$2 pin=$3
				interruptible_sleep() { echo backing off && exit; }
				(join_fleet token) || true`, dir, address, string(seal.PinOf(pinned.cert))), "\n")
			if sent := joins.Load() > 0; !strings.Contains(out, c.want) || sent != (c.want == "token_used") {
				t.Errorf("want output containing %q (token sent: %t), got:\n%s", c.want, sent, out)
			}
		})
	}
}

// The agent acts only on well-formed problem responses, according to their code
// and action. It retries anything else.
func TestCurlAgentHandlesErrorCodes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	const problem = "application/problem+json"
	problemBody := func(status int, code, action string) string {
		return fmt.Sprintf(`{"status": %d, "code": "%s", "action": "%s", "detail": "d"}`, status, code, action)
	}
	// want is a regular expression for the agent's reaction. For example,
	// "sleep [12]" means that it retries after a backoff of 1 or 2 seconds.
	responses := []struct {
		status            int
		contentType, body string
		want              string
	}{
		{200, "application/json; charset=utf-8", `{}`, "ok"},
		{200, "application/json", `{} {}`, "sleep [12]"},
		{200, "application/json", `{"cut`, "sleep [12]"},
		{200, "application/json", ``, "sleep [12]"},
		{200, "text/html", `{}`, "sleep [12]"},
		{302, "application/json", `{}`, "sleep [12]"},
		{304, "", ``, "sleep [12]"},
		{403, "text/html", problemBody(403, "node_revoked", "stop"), "sleep [12]"},
		{403, "application/json", problemBody(403, "node_revoked", "stop"), "sleep [12]"},
		{403, problem, problemBody(404, "node_revoked", "stop"), "sleep [12]"},
		{403, problem, problemBody(403, "node_revoked", "stop"), "exit 77"},
		{401, problem, problemBody(401, "node_unknown", "retry_slowly"), "sleep 300"},
		{401, problem, problemBody(401, "certificate_expired", "retry_slowly"), "renew"},
		{401, problem, problemBody(401, "clock_skew", "retry_slowly"), "renew"},
		{426, problem, problemBody(426, "upgrade_required", "retry_slowly"), "sleep 300"},
		{404, problem, problemBody(404, "not_found", "give_up"), "error not_found"},
		{409, problem, problemBody(409, "acked_elsewhere", "give_up"), "error acked_elsewhere"},
		{409, problem, problemBody(409, "future_code", ""), "sleep [12]"},
		{409, problem, problemBody(409, "future_code", "retry"), "sleep [12]"},
		{409, problem, problemBody(409, "future_code", "future_action"), "sleep [12]"},
		{409, problem, problemBody(409, "future_code", "stop"), "sleep [12]"},
		{409, problem, problemBody(409, "future_code", "retry_slowly"), "sleep 300"},
		{409, problem, problemBody(409, "future_code", "give_up"), "error future_code"},
		{409, problem, `{"status": 409, "code": "code_without_action"}`, "sleep [12]"},
		{409, problem, `{"status": 409, "action": "give_up"}`, "sleep [12]"},
		{410, problem, problemBody(410, "command_canceled", "give_up"), "error command_canceled"},
		{503, problem, problemBody(503, "unavailable", "retry"), "sleep [12]"},
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := strconv.Atoi(path.Base(r.URL.Path))
		resp := responses[n]
		w.Header().Set("Content-Type", resp.contentType)
		w.Header().Set("X-Protocol-Max", "1")
		w.WriteHeader(resp.status)
		fmt.Fprint(w, resp.body)
	}))
	t.Cleanup(server.Close)
	out := runWithAgentFunctions(t, `tmp_dir=$1 state_dir=$1 address=$2 curl_args=(--insecure) joined=true
		log() { :; }
		interruptible_sleep() { echo "sleep ${1%.*}" && exit; }
		renew_certificate() { echo renew && exit; }
		for ((n = 0; n < $3; n++)); do
			(if request_with_retry "$n"; then echo ok; else echo "error $error_code"; fi) || echo "exit $?"
		done`, t.TempDir(), server.Listener.Addr().String(), strconv.Itoa(len(responses)))
	for n, resp := range responses {
		if n >= len(out) || !regexp.MustCompile("^"+resp.want+"$").MatchString(out[n]) {
			t.Errorf("%d %s %s: want %s, got %q",
				resp.status, resp.contentType, resp.body, resp.want, out[min(n, len(out)-1)])
		}
	}
}
