package app

import (
	"os/exec"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

func TestAppsCannotReachEachOther(t *testing.T) {
	b := newProject(t, `
services:
  db: {image: $BUSYBOX, command: [sh, -c, "hostname >/tmp/index.html; $SERVE"], x-beckon: {readiness: {port: 80}}}
`)
	b.Beckon("deploy", "one", "-f", "compose.yaml")
	b.Beckon("deploy", "two", "-f", "compose.yaml")
	for _, app := range []string{"one", "two"} {
		expectEqual(t, "host named db in "+app, b.Exec(app, "db", "wget -qO- http://db/"), b.Container(app, "db"))
	}
	connect := "nc -w 1 " + b.Exec("two", "db", "hostname -i") + " 80 </dev/null >/dev/null && echo open || echo blocked"
	expectEqual(t, "connection within an app", b.Exec("two", "db", connect), "open")
	expectEqual(t, "connection between apps", b.Exec("one", "db", connect), "blocked")
}

// A rollback restores the earlier secret values, no output reveals them, and removing
// the app deletes them from the node. The values contain the marker "canary", so that
// a search finds any leak.
func TestSecretsArePinnedMaskedAndWiped(t *testing.T) {
	const first, second, fileSecret, envValue = "first-canary", "second-canary", "file-canary", "env-canary"
	b := newProject(t, `
name: shop
services:
  web:
    image: $BUSYBOX
    command: [sh, -c, "echo key $$KEY; cat /run/secrets/token; test -z $$FAIL || exit 1; $SERVE"]
    environment: {PASSWORD: `+envValue+`}
    ports: [80]
    secrets: [token]
    volumes: ["./config:/config:ro"]
    x-beckon: {secrets: [payments]}
  cache: {image: $BUSYBOX, command: [sh, -c, $SERVE], ports: [80]}
secrets: {token: {file: token.txt}}
`)
	setKey := func(value string) {
		testfleet.Must(b.Server, api.SetSecret, api.SetSecretRequest{
			Secret: "payments", Values: map[string]string{"KEY": value},
		})
	}
	values := func() string { return b.Exec("shop", "web", "echo $KEY $(cat /run/secrets/token /config)") }
	b.Write("token.txt", fileSecret+"\n")
	b.Write("config", "config-canary")
	setKey(first)
	output := b.Beckon("deploy")
	expectOmits(t, b.Exec("shop", "cache", "env"), "canary")

	setKey(second)
	b.Write("token.txt", "new-token\n")
	b.Write("config", "new-config")
	output += b.Beckon("deploy")
	expectEqual(t, "values", values(), second+" new-token new-config")
	output += b.Beckon("app", "rollback", "shop")
	expectEqual(t, "values after a rollback", values(), first+" "+fileSecret+" config-canary")

	logs := b.Beckon("logs", "shop")
	suite.ExpectContains(t, logs, "key ")
	output += b.BeckonFails("key ", "app", "env", "set", "shop", "--service", "web", "FAIL=1")
	output += b.Beckon("app", "show", "shop", "-o", "json") + b.Beckon("command", "list", "-o", "json")
	expectOmits(t, output+logs+b.Server.Logs(), "canary")
	expectEqual(t, "server files with plaintext", filesContaining(t, "-canary", b.Server.DataDir), "")

	if filesContaining(t, "-canary", b.Server.StateRoot) == "" {
		t.Fatal("the search did not find the mounted files on the node")
	}
	b.Beckon("app", "remove", "shop")
	expectEqual(t, "node files with plaintext after removal", filesContaining(t, "-canary", b.Server.StateRoot), "")
}

// filesContaining lists the files under dir that contain text.
func filesContaining(t *testing.T, text, dir string) string {
	t.Helper()
	grep := exec.Command("grep", "--recursive", "--files-with-matches", "--no-messages", "--", text, dir)
	out, err := grep.Output()
	if grep.ProcessState == nil { // a nonzero exit code only means no match, or a file that vanished
		t.Fatal(err)
	}
	return string(out)
}

// Mounting a host path requires an admin token and a node at tier 3, the highest
// permission level.
func TestHostAccessRequiresAdminScopeAndTier3(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: monitor
services:
  web: {image: $BUSYBOX, command: [sh, -c, $SERVE], ports: [80], volumes: ["/etc:/host:ro"]}
`)
	admin := b.Server.Token
	b.Server.Token = testfleet.Must(b.Server, api.CreateOperatorToken, api.CreateOperatorTokenRequest{
		Name: "ci", Scope: api.ScopeDeploy, Apps: []string{"monitor"},
	}).Token
	b.BeckonFails("admin", "deploy")
	b.Edit("compose.yaml", "/etc:", "./etc:")
	b.Write("etc/file", "text")
	b.Beckon("deploy")
	b.BeckonFails("limited to these apps: monitor", "deploy", "other", "-f", "compose.yaml")

	b.Server.Token = admin
	b.Edit("compose.yaml", "./etc:", "/etc:")
	b.Beckon("deploy")
	b.Beckon("node", "set", "node-1", "--tier", "2")
	b.BeckonFails("tier 3", "deploy")
}
