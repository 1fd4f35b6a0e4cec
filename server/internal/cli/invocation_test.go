package cli

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"io"
	"log"
	"math/big"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// runCLI runs beckon with exactly the given arguments.
func runCLI(args ...string) (code int, stdout, stderr string) {
	var out, errOut bytes.Buffer
	code = cmdline.Run(NewApp(), append([]string{"beckon"}, args...), &out, &errOut)
	return code, out.String(), errOut.String()
}

func TestCredentials(t *testing.T) {
	isolateCredentials(t)
	tokenHint := "`beckon server token --data DIR` on the server host to create a token"
	for _, args := range [][]string{
		{"status"}, {"node", "list"}, {"deploy", "web"}, {"status", "--token", " "}, {"status", "--token", "a\nb"},
	} {
		code, out, errOut := runCLI(args...)
		if code != 3 || out != "" || !strings.Contains(errOut, tokenHint) {
			t.Errorf("%q: exit %d, %s%s", args, code, out, errOut)
		}
	}
	code, _, errOut := runCLI("status", "-o", "json")
	var problem api.Error
	err := json.Unmarshal([]byte(errOut), &problem)
	if err != nil || code != 3 || problem.Code != api.OperatorTokenMissing {
		t.Errorf("unexpected result: exit %d, %s", code, errOut)
	}
	f := newFakeServer(t)
	stub(f, api.GetStatus, api.Status{Version: "9"})
	stub(f, api.ListApps, api.Page[api.App]{})
	stub(f, api.ListRollouts, api.Page[api.Rollout]{})
	code, out, errOut := runCLI("status", "--url", f.URL+"/", "--token", "wrong")
	if code != 3 || out != "" ||
		!strings.HasPrefix(errOut, "beckon: unknown operator token\nhint: ") || !strings.Contains(errOut, tokenHint) {
		t.Errorf("unexpected result: exit %d, %s%s", code, out, errOut)
	}
	t.Setenv("BECKON_URL", f.URL)
	t.Setenv("BECKON_TOKEN", "bkn_op_x\n")
	if code, out, errOut = runCLI("status"); code != 0 || !strings.Contains(out, "version:              9\n") {
		t.Errorf("credentials from the environment: exit %d, want 0\n%s%s", code, out, errOut)
	}
	if code, _, _ = runCLI("status", "--token", "wrong"); code != 3 {
		t.Errorf("--token did not override BECKON_TOKEN: exit %d, want 3", code)
	}
	if _, out, _ = runCLI("status", "--help"); strings.Contains(out, "bkn_op_x") || strings.Contains(out, f.URL) {
		t.Errorf("help leaks the value of an environment variable:\n%s", out)
	}
}

func TestInvalidServerURL(t *testing.T) {
	for _, address := range []string{"x", "127.0.0.1:8080", "ftp://x", "http://", "http://x?y", "http://%zz", ":"} {
		code, out, errOut := runCLI("status", "--token", "x", "--url", address)
		if code != 2 || out != "" || !strings.Contains(errOut, "http://127.0.0.1:8080") {
			t.Errorf("%s: exit %d, %s", address, code, errOut)
		}
	}
	code, _, errOut := runCLI("status", "--token", "x", "--url", "http://u:secret@x")
	if code != 2 || strings.Contains(errOut, "secret") {
		t.Errorf("unexpected result: exit %d, %s", code, errOut)
	}
}

// newTLSServer returns a fakeServer that uses TLS, and the pin of its CA.
func newTLSServer(t *testing.T) (*fakeServer, seal.Pin) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(template, parent *x509.Certificate) *x509.Certificate {
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		raw, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		c, err := x509.ParseCertificate(raw)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	root := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "ca"},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	ca := issue(root, root)
	leaf := issue(&x509.Certificate{
		SerialNumber: big.NewInt(2),
		DNSNames:     []string{api.ServerName},
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, ca)
	f := newFakeServer(t)
	plain := f.Server
	f.Server = httptest.NewUnstartedServer(plain.Config.Handler)
	f.Server.Config.ErrorLog = log.New(io.Discard, "", 0)
	f.Server.TLS = &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{leaf.Raw, ca.Raw}, PrivateKey: key}},
	}
	f.Server.StartTLS()
	t.Cleanup(f.Server.Close)
	return f, seal.PinOf(ca)
}

func TestServerIsVerifiedByCAFingerprint(t *testing.T) {
	f, pin := newTLSServer(t)
	stub(f, api.GetStatus, api.Status{Version: "9"})
	stub(f, api.ListApps, api.Page[api.App]{})
	stub(f, api.ListRollouts, api.Page[api.Rollout]{})
	code, out, errOut := f.run("status")
	if code != 6 || out != "" || !strings.Contains(errOut, "BECKON_CA_SHA256") {
		t.Errorf("without a pin: exit %d, %s%s", code, out, errOut)
	}
	t.Setenv("BECKON_CA_SHA256", "SHA256:"+strings.ToUpper(string(pin)))
	if code, out, errOut = f.run("status"); code != 0 {
		t.Errorf("pinned: exit %d, %s%s", code, out, errOut)
	}
	t.Setenv("BECKON_CA_SHA256", strings.Repeat("0", 64))
	code, out, errOut = f.run("status")
	if code != 6 || out != "" || !strings.Contains(errOut, "server does not match the CA pin") {
		t.Errorf("wrong pin: exit %d, %s%s", code, out, errOut)
	}
	t.Setenv("BECKON_CA_SHA256", "12:34")
	if code, _, errOut = f.run("status"); code != 2 || !strings.Contains(errOut, "BECKON_CA_SHA256") {
		t.Errorf("malformed pin: exit %d, want 2\n%s", code, errOut)
	}
	t.Setenv("BECKON_CA_SHA256", string(pin))
	if code, _, errOut = newFakeServer(t).run("status"); code != 2 || !strings.Contains(errOut, "use https://") {
		t.Errorf("plain HTTP: exit %d, %s", code, errOut)
	}
}

func TestEveryCommandHasHelp(t *testing.T) {
	var walk func(path []string, commands []*urfave.Command)
	walk = func(path []string, commands []*urfave.Command) {
		for _, c := range commands {
			line := append(slices.Clone(path), c.Name)
			code, out, errOut := runCLI(append(line, "--help")...)
			if code != 0 || errOut != "" || c.Usage == "" || !strings.Contains(out, "\n"+c.Usage+"\n") ||
				!strings.HasPrefix(out, "Usage: beckon "+strings.Join(line, " ")+" [OPTIONS]") {
				t.Errorf("%q: exit %d, %s%s", line, code, out, errOut)
			}
			walk(line, c.Subcommands)
		}
	}
	walk(nil, NewApp().Commands)
}

func TestUnreachableServer(t *testing.T) {
	f := newFakeServer(t)
	code, out, errOut := f.run("status") // not stubbed, so net/http returns a plain-text 404
	if code != 6 || out != "" || !strings.HasPrefix(errOut, "beckon: response is not from the server: status 404") {
		t.Errorf("unexpected result: exit %d, %s%s", code, out, errOut)
	}
	f.Close()
	code, out, errOut = f.run("node list -o json")
	var problem struct{ Code, Detail, Hint string }
	err := json.Unmarshal([]byte(errOut), &problem)
	if err != nil || code != 6 || out != "" || problem.Code != "unreachable" || problem.Hint == "" {
		t.Errorf("unexpected result: exit %d, %s%s", code, out, errOut)
	}
}

func TestExpiresLimitIsReportedInDays(t *testing.T) {
	f := newFakeServer(t)
	for line, limit := range map[string]string{
		"token create --expires 31d":                                "30d",
		"operator create ci --scope read --expires 3651d":           "3650d",
		"command send --node a --kind diagnostics --expires 721h":   "30d",
		"command send --label a=b --kind diagnostics --expires 31d": "30d",
	} {
		code, out, errOut := f.run(line)
		checkOutput(t, line, code, out, errOut, 2, "", "beckon: --expires must be at most "+limit+"\n")
	}
}
