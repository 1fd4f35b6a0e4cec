package journey

import (
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/gitserver"
)

const composeFile = `
name: shop
services:
  web:
    build: ./web
    restart: unless-stopped
    x-beckon:
      databases: [orders]
      readiness: {http: /healthz}
      routes:
        - {host: ` + plainHost + `, port: 8080, tls: none}
        - {host: ` + tlsHost + `, port: 8080}
  files:
    image: ` + baseImage + `
    restart: unless-stopped
    volumes: ["uploads:/uploads"]
volumes:
  uploads:
`

// dockerfile returns a Dockerfile for an app that responds with its version.
func dockerfile(version string) string {
	return "FROM " + baseImage + "\nRUN echo " + version + " >/version\nENV VERSION=" + version + "\n"
}

// TestJourney runs the commands of the guides, in the order in which an operator
// would. The nodes can reach the server only through Squid, with a password.
func TestJourney(t *testing.T) {
	f := newFleet(t)

	t.Log("=== install the agent, join and approve")
	web1 := f.addNode("web-1")
	f.beckon("node set web-1 --ingress")

	t.Log("=== deploy from git, with a database and a route")
	repo := gitserver.Start(t).Repo("team/shop")
	repo.Commit("Add the shop", map[string]string{"compose.yaml": composeFile, "web/Dockerfile": dockerfile("v1")})
	f.beckon("db create orders --version %d --allow shop", f.postgres)
	f.beckon("deploy shop --git %s --node web-1", repo.URL)
	web1.waitForVersion("v1")
	web1.sql("CREATE TABLE orders (id serial PRIMARY KEY, item uuid DEFAULT gen_random_uuid())")
	web1.addData()

	t.Log("=== roll out a new commit under load")
	load := web1.startLoad()
	commit := repo.Commit("Update the shop", map[string]string{"web/Dockerfile": dockerfile("v2")})
	f.beckon("deploy shop")
	load.stopAndWantVersions("v1", "v2")
	f.wantOutput(commit[:7], "app history shop")

	t.Log("=== upgrade the agent under load")
	containers := web1.containers()
	load = web1.startLoad()
	f.beckon("release add %s", agentbin.Real(t, "1.1.0"))
	f.beckon("node upgrade --to 1.1.0")
	web1.waitUntilReady("1.1.0")
	load.stopAndWantVersions("v2")
	if got := web1.containers(); got != containers {
		t.Fatalf("containers after the upgrade:\n%s\nwant:\n%s", got, containers)
	}

	t.Log("=== back up")
	web1.addData()
	want := web1.dataChecksums()
	f.backUp()

	t.Log("=== lose the node")
	web1.Destroy()

	// See docs/disaster-recovery.md, "A node is lost", and docs/backups.md,
	// "Recover from a lost node".
	t.Log("=== recover on another node")
	web2 := f.addNode("web-2")
	f.beckon("node set web-2 --ingress")
	f.beckon("node revoke web-1")
	f.wantOutput(`state: +lost`, "db show orders")
	f.beckon("db remove orders")
	f.beckon("db create orders --from-backup orders:latest --node web-2 --allow shop")
	f.beckon("volume restore %s --node web-2", f.wantOutput(`bk_\S+`, "volume backups shop"))
	f.beckon("deploy shop --node web-2")
	f.beckon("backup schedule remove uploads-nightly")
	f.backUp()
	f.beckon("node remove web-1 --force")

	t.Log("=== the app is back, with its data")
	web2.waitForVersion("v2")
	if got := web2.dataChecksums(); got != want {
		t.Fatalf("data after the recovery:\n%s\nwant:\n%s", got, want)
	}
	web2.addData() // fails if the restore lost the sequence of order IDs
}

// backUp schedules backups of the database and the volume, and takes the first ones.
func (f *fleet) backUp() {
	f.t.Helper()
	f.beckon("backup schedule set orders-nightly --database orders --cron @daily")
	f.beckon("backup schedule set uploads-nightly --volume shop/uploads --cron @daily")
	f.beckon("backup schedule run orders-nightly")
	f.beckon("backup schedule run uploads-nightly")
}
