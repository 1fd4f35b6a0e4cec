package testbed

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// proxyBodyLimit is the largest request body that the intercepting proxy accepts.
const proxyBodyLimit = 1_000_000

// DatabaseConfig configures a [Database] testbed.
type DatabaseConfig struct {
	Version int // PostgreSQL major version; default: the installed one
	// Intercept puts a TLS-intercepting proxy with a 1 MB body limit between the
	// agents and the server.
	Intercept   bool
	ServerFlags []string
	ServerEnv   []string
}

// Database is a testbed whose node offers managed databases. The agent shares all
// of the engine's Linux namespaces, so Engine.Kill simulates a power failure of the
// whole node.
type Database struct {
	*Testbed
	Version int              // major version of the node's postgres image
	Proxy   *mitmproxy.Proxy // nil unless the connection is intercepted
}

// NewDatabase starts a server and the node node-1, which has no databases yet.
func NewDatabase(t testing.TB, binDir string, cfg DatabaseConfig) *Database {
	t.Helper()
	b := &Database{Testbed: newUnstarted(t, binDir, engine.Docker)}
	b.Version = cmp.Or(cfg.Version, engine.InstalledPostgres(t))
	if cfg.Intercept {
		b.Proxy = b.intercept(func(s *http.Server) { s.Handler = limitBody(s.Handler) })
	}
	b.Server.Flags, b.Server.Env = append(b.Server.Flags, cfg.ServerFlags...), cfg.ServerEnv
	b.Server.Start("")
	b.join("node-1")
	return b
}

func limitBody(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > proxyBodyLimit {
			http.Error(w, "request entity too large", http.StatusRequestEntityTooLarge)
			return
		}
		http.MaxBytesHandler(next, proxyBodyLimit).ServeHTTP(w, r)
	})
}

// AddNode is like [Testbed.AddNode] for a node that offers managed databases.
func (b *Database) AddNode(name string) *Database {
	b.t.Helper()
	other := &Database{Testbed: b.withNewEngine(), Version: b.Version, Proxy: b.Proxy}
	other.join(name)
	return other
}

func (b *Database) join(name string) {
	b.t.Helper()
	b.Engine.ImportPostgres(b.Version)
	var flags []string
	if b.Proxy != nil {
		flags = []string{"--proxy-ca", b.Proxy.CA}
	}
	b.Node = b.Server.Join(name, flags...)
	b.Node.Namespace = b.Engine
	b.Node.Env = []string{"DOCKER_HOST=" + b.Engine.Host, "BECKON_NO_DATABASES=0"}
	b.Node.Start("")
	b.WaitForDatabaseFeature()
}

// WaitForDatabaseFeature waits until the node offers managed databases.
func (b *Database) WaitForDatabaseFeature() {
	b.t.Helper()
	wait.For(b.t, "the node to offer managed databases", func() error {
		n, err := testfleet.Call(b.Server, api.GetNode, api.NodeRequest{Node: b.Node.ID})
		if err == nil && (n.Health == nil || !slices.Contains(n.Health.Features, api.FeatureManagedDatabases)) {
			err = fmt.Errorf("health is %+v", n.Health)
		}
		return err
	})
}

// CreateDatabase creates a database on this node and allows the app "client" to
// link to it.
func (b *Database) CreateDatabase(name string, flags ...string) {
	b.t.Helper()
	b.Beckon(append([]string{
		"db", "create", name, "--version", fmt.Sprint(b.Version), "--node", b.Node.Name, "--allow", "client",
	}, flags...)...)
}

// DeployClient deploys the app "client", which links to a database. Its service,
// "psql", has the PostgreSQL client tools.
func (b *Database) DeployClient(database string) {
	b.t.Helper()
	b.Write("client.yaml", fmt.Sprintf(`
name: client
services:
  psql:
    image: postgres:%d
    entrypoint: [sh, -c, "trap exit INT TERM; sleep 86400 & wait"]
    x-beckon: {databases: [%s]}
`, b.Version, database))
	b.Beckon("deploy", "-f", "client.yaml")
}

// TrySQL runs statements in the client app, which connects with DATABASE_URL. It
// returns the rows, with columns separated by "|".
func (b *Database) TrySQL(sql string) (string, error) {
	b.t.Helper()
	return b.Engine.TryDocker("exec", b.Container("client", "psql"),
		"sh", "-c", `psql -XqAt -v ON_ERROR_STOP=1 "$DATABASE_URL" -c "$0"`, sql)
}

// SQL is like [Database.TrySQL] but fails the test on error.
func (b *Database) SQL(sql string) string {
	b.t.Helper()
	out, err := b.TrySQL(sql)
	if err != nil {
		b.t.Fatal(err)
	}
	return out
}

// Shell runs a shell command in the node's Linux namespaces and returns its output.
func (b *Database) Shell(command string) string {
	b.t.Helper()
	p, err := proc.Start(b.Engine.Enter(proc.Spec{
		Name: "command", LogDir: b.t.TempDir(), Path: "sh", Args: []string{"-c", command}, Env: proc.Environ(),
	}))
	if err != nil {
		b.t.Fatal(err)
	}
	defer p.Kill()
	if code, err := p.Wait(wait.Timeout); err != nil || code != 0 {
		b.t.Fatalf("%s: exit code %d (error: %v)\n%s", command, code, err, p.Stderr())
	}
	return strings.TrimSpace(p.Stdout())
}
