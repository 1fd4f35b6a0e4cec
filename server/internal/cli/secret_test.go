package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func dbSecret() api.Secret {
	return api.Secret{
		ID: "sec_1", Name: "db", Version: 3, AsUser: "postgres",
		NodeSelector: api.NodeSelector{Nodes: []string{"web-1"}, Labels: api.Labels{"zone": "a"}},
		Values: []api.SecretValue{
			{Name: "CERT", Version: 1, SizeBytes: 2048}, {Name: "PASSWORD", Version: 3, SizeBytes: 12},
		},
		CreatedAt: *ago(2 * time.Hour), UpdatedAt: *ago(time.Minute),
	}
}

// Values are sent unchanged, except that a single-line file loses its trailing
// newline.
func TestSecretSet(t *testing.T) {
	f := newFakeServer(t)
	dir := t.TempDir()
	file := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	password, pem, binary := file("password", "hunter2\n"), file("pem", "-----A\n-----B\n"), file("binary", "\x00\xff")
	stored := dbSecret()
	appsOnly := stored
	appsOnly.NodeSelector = api.NodeSelector{}
	stub(f, api.SetSecret, api.SetSecretResponse{Secret: stored},
		api.SetSecretResponse{Secret: stored}, api.SetSecretResponse{Secret: appsOnly})

	for _, c := range []struct{ line, out, body string }{
		{
			"secret set db PASSWORD=@" + password + " CERT=@" + pem +
				" USER=shop=1 --node web-1 --label zone=a --as-user postgres",
			"secret set db saved as version 3 for all apps and node web-1 and nodes with zone=a\n",
			`{"values":{"CERT":"-----A\n-----B\n","PASSWORD":"hunter2","USER":"shop=1"},` +
				`"node_selector":{"nodes":["web-1"],"labels":{"zone":"a"}},"as_user":"postgres"}`,
		},
		{
			"secret set db --base64 BLOB=@" + binary + " --unset USER",
			"secret set db saved as version 3 for all apps and node web-1 and nodes with zone=a\n",
			`{"values":{"BLOB":"AP8="},"unset":["USER"]}`,
		},
		{"secret set db --apps-only", "secret set db saved as version 3 for all apps\n", `{"node_selector":{}}`},
		{"secret set db --allow-app a", "secret set db saved as version 3 for all apps\n", `{"allowed_apps":["a"]}`},
		{"secret set db --allow-all-apps", "secret set db saved as version 3 for all apps\n", `{"allowed_apps":[]}`},
	} {
		code, out, errOut := f.run(c.line)
		var hint string
		if strings.Contains(c.body, `"values"`) {
			hint = "to use it in an app, add `x-beckon: {secrets: [db]}` to a service and deploy\n"
		}
		checkOutput(t, c.line, code, out, errOut, 0, c.out, hint)
		if last, want := f.requests[len(f.requests)-1], "POST /api/v1/secrets/db "+c.body; last != want {
			t.Errorf("%s: sent %s, want %s", c.line, last, want)
		}
	}
	for line, want := range map[string]string{
		"secret set db":                              "nothing to change",
		"secret set db hunter2":                      "expected KEY=@FILE",
		"secret set db A=1 A=2":                      "duplicate key A",
		"secret set db A=- B=-":                      "only one value can come from stdin",
		"secret set db A=@" + binary:                 "use --base64 A=@" + binary,
		"secret set db A=@" + dir + "/none":          "no such file",
		"secret set db --base64 A=text":              "--base64 accepts only the first two",
		"secret set db A-B=hunter2":                  "invalid environment variable name",
		"secret set db A=1 --node web-1 --apps-only": "--apps-only cannot be combined with",
		"secret set DB A=1":                          "secret set name must be",
	} {
		code, out, errOut := f.run(line)
		if code != 2 || out != "" || !strings.Contains(errOut, want) || strings.Contains(errOut, "hunter2") {
			t.Errorf("%s: exit %d, stderr %q; want exit 2, %q and no secret value", line, code, errOut, want)
		}
	}
}

func TestSecretListShowRemoveAndRekey(t *testing.T) {
	f := newFakeServer(t)
	withSecrets := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	withSecrets.Secrets = map[string]int64{"mail": 1, "db": 3}
	stub(f, api.GetDeployment, withSecrets)
	stub(f, api.ListSecrets, api.Page[api.Secret]{Items: []api.Secret{dbSecret()}})
	stub(f, api.GetSecret, api.SecretDetails{
		Secret: dbSecret(), AssignedNodes: []string{"web-1", "web-2"}, AssignedCount: 9, Apps: []string{"shop"},
		Deliveries: []api.SecretDelivery{{Node: "web-1", App: "shop", Version: 2, At: *ago(time.Hour)}},
		Reads: []api.NodeSecretRead{
			{
				Node:       "web-1",
				SecretRead: api.SecretRead{At: *ago(time.Minute), Version: 3, User: "postgres", Command: "psql"},
			},
			{Node: "web-2", SecretRead: api.SecretRead{At: *ago(time.Hour), User: "www", Command: "sh", Denied: true}},
		},
	})
	stub(f, api.DeleteSecret, api.Errorf(api.SecretInUse, "the secret set db is used by shop"), dbSecret())
	stub(f, api.RekeySecrets, api.SecretKey{ID: "k2"})
	code, out, errOut := f.run("deployment show " + idDep1)
	if code != 0 || !strings.Contains(out, " db version 3, mail version 1\n") {
		t.Errorf("deployment show: exit %d, %s%s", code, out, errOut)
	}
	code, out, errOut = f.run("secret list")
	checkOutput(t, "secret list", code, out, errOut, 0, lines(
		"SECRET  VERSION  VALUES  NODES                          USER      UPDATED",
		"db      3        2       node web-1, nodes with zone=a  postgres  1m ago"), "")
	code, out, errOut = f.run("secret show db")
	checkOutput(t, "secret show", code, out, errOut, 0, lines(
		"name:          db",
		"id:            sec_1",
		"version:       3",
		"selector:      node web-1 and nodes with zone=a",
		"user:          postgres",
		"nodes:         web-1, web-2 and 7 more",
		"allowed apps:  all",
		"apps:          shop",
		"created:       2026-11-30 10:00:00 UTC (2h ago)",
		"updated:       2026-11-30 11:59:00 UTC (1m ago)",
		"",
		"KEY       SINCE VERSION  SIZE",
		"CERT      1              2 KiB",
		"PASSWORD  3              12 B",
		"",
		"DELIVERED  NODE   APP   VERSION",
		"1h ago     web-1  shop  2",
		"",
		"READ    NODE   USER      COMMAND  RESULT",
		"1m ago  web-1  postgres  psql     version 3",
		"1h ago  web-2  www       sh       denied"), "")
	code, out, errOut = f.run("secret remove db")
	checkOutput(t, "secret remove", code, out, errOut, 5, "", "beckon: the secret set db is used by shop\n")
	code, out, errOut = f.run("secret remove db --force")
	checkOutput(t, "secret remove --force", code, out, errOut, 0,
		"secret set db removed; online nodes delete it immediately\n", "")
	if last, want := f.requests[len(f.requests)-1], "DELETE /api/v1/secrets/db?force=true"; last != want {
		t.Errorf("sent %s, want %s", last, want)
	}
	code, out, errOut = f.run("secret rekey")
	checkOutput(t, "secret rekey", code, out, errOut, 0, "re-encrypted all secrets with key k2\n",
		"Back up the server's secret key file now, because older copies may no longer decrypt the "+
			"database. If the server uses PostgreSQL and --storage, the file was not changed.\n")
}

func TestSecretSetReportsEffectOnApps(t *testing.T) {
	f := newFakeServer(t)
	limited := api.Secret{Name: "db", Version: 3, AllowedApps: []string{"shop"}}
	stub(f, api.SetSecret, api.SetSecretResponse{Secret: limited, Apps: []string{"blog", "shop"}})
	const warning = "warning: app blog uses the set but is not allowed to, so its deploys will fail"
	for line, want := range map[string]string{
		"secret set db --allow-app shop": lines(warning),
		"secret set db --unset USER":     lines(warning, "deploy these apps again to give them changed values: shop"),
	} {
		code, out, errOut := f.run(line)
		checkOutput(t, line, code, out, errOut, 0, "secret set db saved as version 3 for app shop\n", want)
	}
}
