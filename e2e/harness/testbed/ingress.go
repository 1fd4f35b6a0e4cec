package testbed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// EchoImage is the image of the test HTTP server whose source is in ./echoapp.
// [NewIngress] creates the image.
const EchoImage = "example.test/echo:1"

// Ingress is a testbed for a node that runs Caddy. The agent shares all of the
// engine's Linux namespaces, as on a real machine, so Engine.Kill simulates a power
// failure of the whole node. The agent reaches the server through a
// TLS-intercepting proxy.
type Ingress struct {
	*Testbed
	Proxy   *mitmproxy.Proxy
	PathDir string // the agent's PATH; contains a link to Caddy
}

// NewIngress starts a testbed on which ingress has yet to be enabled. The project
// directory contains the binary echo/echoapp.
func NewIngress(t testing.TB, binDir string) *Ingress {
	t.Helper()
	b := &Ingress{PathDir: t.TempDir(), Testbed: newUnstarted(t, binDir, engine.Docker)}
	b.Proxy = b.intercept()
	b.Server.Start("")

	b.importEchoImage()
	if err := os.Symlink(IngressTool(t, "caddy"), filepath.Join(b.PathDir, "caddy")); err != nil {
		t.Fatal(err)
	}
	b.Node = b.Server.Join("node-1", "--proxy-ca", b.Proxy.CA)
	b.Node.Namespace, b.Node.Env = b.Engine, []string{"DOCKER_HOST=" + b.Engine.Host, "PATH=" + b.PathDir}
	b.Node.Start("")
	return b
}

// importEchoImage creates [EchoImage] from echo/echoapp, which it builds if needed.
func (b *Testbed) importEchoImage() {
	b.t.Helper()
	app := filepath.Join(b.Dir, "echo", "echoapp")
	if _, err := os.Stat(app); err != nil {
		if err := build.Static("./e2e/harness/testbed/echoapp", app); err != nil {
			b.t.Fatal(err)
		}
	}
	b.Engine.Import(engine.Image{
		Name: EchoImage, Binaries: map[string]string{"echoapp": app}, Instructions: []string{`CMD ["echoapp"]`},
	})
}

// IngressTool returns the path of caddy or pebble, which scripts/setup.sh builds.
func IngressTool(t testing.TB, name string) string {
	t.Helper()
	return testenv.SetupFile(t, "ingress", "ingress-tools/"+name)
}

// StartOnNode starts a shell command on the node. It is killed when the test ends.
func (b *Testbed) StartOnNode(command string) *proc.Process {
	b.t.Helper()
	p, err := proc.Start(b.Engine.Enter(proc.Spec{
		Name: "command", LogDir: b.t.TempDir(), Path: "sh", Args: []string{"-c", command}, Env: proc.Environ(),
	}))
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(p.Kill)
	return p
}

// RunOnNode runs a shell command on the node and returns its trimmed output. It
// fails the test if the command does.
func (b *Testbed) RunOnNode(command string) string {
	b.t.Helper()
	p := b.StartOnNode(command)
	if code, err := p.Wait(wait.Timeout); code != 0 || err != nil {
		b.t.Fatalf("%s: exit code %d, %v\n%s%s", command, code, err, p.Stdout(), p.Stderr())
	}
	return strings.TrimSpace(p.Stdout())
}
