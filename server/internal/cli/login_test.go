package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	"github.com/beckon-fleet/beckon/server/internal/cli/contexts"
)

// isolateCredentials hides the developer's own servers from a test.
func isolateCredentials(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for _, name := range []string{apiclient.ContextEnv, apiclient.URLEnv, apiclient.TokenEnv, apiclient.PinEnv} {
		t.Setenv(name, "")
	}
}

func TestLoginSavesPin(t *testing.T) {
	isolateCredentials(t)
	f, pin := newTLSServer(t)
	stub(f, api.GetIdentity, api.Identity{Name: "ada", Scope: api.ScopeRead})
	stub(f, api.GetStatus, api.Status{Version: "9"})
	for _, untrusted := range []string{"", strings.Repeat("0", 64)} {
		code, _, errOut := f.runArgs("", "login", "--ca-sha256", untrusted)
		if _, err := os.Stat(contexts.Path()); code != 6 || err == nil || len(f.requests) > 0 {
			t.Fatalf("pin %q: exit %d, requests %q, %s; want nothing sent or saved",
				untrusted, code, f.requests, errOut)
		}
	}
	for _, args := range [][]string{
		{"login", f.URL, "--token", "bkn_op_x", "--ca-sha256", string(pin)},
		{"version"},
		{"logout"},
		{"login", "--token", "bkn_op_x"},
	} {
		if code, _, errOut := runCLI(args...); code != 0 {
			t.Fatalf("%q: exit %d, %s", args, code, errOut)
		}
	}
	_, out, _ := runCLI("version")
	checkContains(t, out, "server:  9 ("+f.URL+")")
}
