package docs

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// TestMoveToPostgres follows docs/sqlite-to-postgresql.md with a running agent.
func TestMoveToPostgres(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	testenv.Tools(t, "bash", "curl")
	first := suite.NewFleet(t)
	m := &move{t: t, dir: t.TempDir(), guide: markdown.Document(repofile.Read(t, "docs/sqlite-to-postgresql.md"))}
	m.paths = strings.NewReplacer(
		"/var/lib/beckon", first.DataDir, "/etc/beckon", m.dir, "/var/backups", t.TempDir(), "/mnt/beckon", t.TempDir(),
		"postgres://beckon:PASSWORD@db.internal/beckon", "'"+suite.NewPostgresDatabase(t)+"'",
	)
	first.Start("")
	m.populate(first)

	first.Stop()
	m.runGuideBlock(first, "move the database")
	m.start(first)
	m.runGuideBlock(first, "resume after the move")
	m.verify(first)

	first.Stop()
	m.runGuideBlock(first, "move the storage")
	m.start(first)
	m.run(first, `cd "$BECKON_DATA" && rm -rf files registry releases transfers backups`)
	m.verify(first)

	second := suite.NewFleet(t)
	second.Token = first.Token
	m.start(second)
	m.verify(second)

	// The first server's data directory is no longer needed.
	first.Stop()
	if err := os.RemoveAll(first.DataDir); err != nil {
		t.Fatal(err)
	}
	m.start(first)
	m.verify(first)
}

// move holds the state of an installation that is being moved as the guide describes.
type move struct {
	t     *testing.T
	dir   string // stands for /etc/beckon
	guide markdown.Document
	paths *strings.Replacer // replaces the guide's paths and database URL with the test's

	pin, backupID string
}

const imageConfig = `{"os": "linux", "architecture": "amd64"}`

var imageConfigDigest = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(imageConfig)))

// populate adds a node, and each kind of data that is stored outside the database.
func (m *move) populate(fleet *testfleet.Fleet) {
	fleet.Join("web-1").Start("")
	m.pin = testfleet.Must(fleet, api.GetStatus, api.StatusRequest{}).CASHA256
	if err := os.WriteFile(filepath.Join(m.dir, "agent"), releasetest.Binary("1.0.0", "amd64"), 0o600); err != nil {
		m.t.Fatal(err)
	}
	manifest := fmt.Sprintf(`{"schemaVersion": 2, "config": {"digest": %q, "size": %d}}`,
		imageConfigDigest, len(imageConfig))
	m.run(fleet, `
		send() { curl -fsS -H "Authorization: Bearer $BECKON_TOKEN" -H "Content-Type: $3" -X "$1" "$BECKON_URL$2" -d "$4"; }
		send PUT /api/v1/files application/octet-stream "an archive"
		send POST "/v2/shop/blobs/uploads/?digest=`+imageConfigDigest+`" application/octet-stream '`+imageConfig+`'
		send PUT /v2/shop/manifests/latest application/vnd.oci.image.manifest.v1+json '`+manifest+`'
		beckon release add agent --version 1.0.0
		beckon secret set db PASSWORD=value
		echo correct horse battery > passphrase
		beckon backup schedule set nightly --cron @daily --server --passphrase-file passphrase
		beckon backup schedule run nightly`)
	m.backupID = testfleet.Must(fleet, api.ListBackups, api.ListBackupsRequest{}).Items[0].ID
}

// verify checks, through the given server, that the node and the data that populate
// added still work.
func (m *move) verify(fleet *testfleet.Fleet) {
	m.t.Helper()
	if pin := testfleet.Must(fleet, api.GetStatus, api.StatusRequest{}).CASHA256; pin != m.pin {
		m.t.Errorf("CA = %s, want %s", pin, m.pin)
	}
	m.get(fleet, "/v2/shop/manifests/latest")
	if got := m.get(fleet, "/v2/shop/blobs/"+imageConfigDigest); got != imageConfig {
		m.t.Errorf("image blob = %q, want %q", got, imageConfig)
	}
	out := m.run(fleet, `
		beckon check
		beckon audit verify
		beckon secret show db
		beckon backup verify `+m.backupID+`
		beckon command send --node web-1 --kind stop --payload '{"app_id": "app_none", "app": "none"}' --wait 60s`)
	suite.ExpectContains(m.t, out, "uploads verified: 1", "agent binaries verified: 1", "entries verified", "succeeded")
}

func (m *move) get(fleet *testfleet.Fleet, path string) string {
	m.t.Helper()
	status, response := testfleet.RawCall(m.t, fleet, fleet.Token, "GET", path, "", "")
	if status != http.StatusOK {
		m.t.Fatalf("GET %s = %d %s", path, status, response)
	}
	return string(response)
}

// start starts a server with the settings that the guide has written.
func (m *move) start(fleet *testfleet.Fleet) {
	fleet.Env = strings.Fields(m.run(fleet, "cat server.env"))
	fleet.Start("")
}

// runGuideBlock runs the named code block of the guide.
func (m *move) runGuideBlock(fleet *testfleet.Fleet, name string) {
	m.t.Helper()
	script := m.guide.Block("test: " + name)
	if script == "" {
		m.t.Fatalf("the guide has no block marked <!-- test: %s -->", name)
	}
	m.run(fleet, m.paths.Replace(script))
}

func (m *move) run(fleet *testfleet.Fleet, script string) string {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = m.dir
	cmd.Env = append(proc.Environ("PATH="+fleet.BinDir+":"+os.Getenv("PATH"),
		"BECKON_DATA="+fleet.DataDir, "BECKON_URL="+fleet.URL, "BECKON_TOKEN="+fleet.Token), fleet.Env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s\nfailed: %v\n%s", script, err, out)
	}
	return string(out)
}
