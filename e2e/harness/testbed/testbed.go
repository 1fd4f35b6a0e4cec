// Package testbed combines a server, an agent with a private container engine,
// and a project directory, for tests that deploy real apps with the CLI.
package testbed

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// BusyBox is an image that every testbed has. Its default command waits for
// SIGTERM.
const BusyBox = "example.test/busybox:1"

// Testbed is a running server and one of its nodes.
type Testbed struct {
	Server *testfleet.Fleet
	Node   *testfleet.Node
	Engine *engine.Engine
	Dir    string   // working directory of the CLI
	Env    []string // additional environment of the CLI

	t testing.TB
}

// New starts a testbed from the binaries in binDir. It requires root.
func New(t testing.TB, binDir string, kind engine.Kind, serverFlags ...string) *Testbed {
	t.Helper()
	b := newUnstarted(t, binDir, kind)
	b.Server.Flags = append(b.Server.Flags, serverFlags...)
	b.Server.Start("")
	b.join("node-1")
	return b
}

// newUnstarted returns a testbed with an engine, a stopped server and no node.
func newUnstarted(t testing.TB, binDir string, kind engine.Kind) *Testbed {
	t.Helper()
	// Cleanups run in reverse, so the containers exit before their files are removed.
	stateRoot := t.TempDir()
	e := newEngine(t, kind)
	agentAddr := strings.Replace(proc.FreeAddr(t), "127.0.0.1", e.Network.GatewayIP, 1)
	server := testfleet.New(t, testfleet.Config{
		BinDir: binDir, StateRoot: stateRoot, AgentAddr: agentAddr, OperatorAddr: proc.FreeAddr(t),
		Flags: []string{"--agent-url", "https://" + agentAddr},
	})
	b := Attach(t, server)
	b.Engine = e
	return b
}

// Attach returns a testbed for an existing server, for tests that set up their
// own nodes. Its Node and Engine are nil.
func Attach(t testing.TB, server *testfleet.Fleet) *Testbed {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(server.Logs())
		}
	})
	return &Testbed{Server: server, Dir: t.TempDir(), t: t}
}

// AddNode joins another node, which has its own Docker engine. The returned
// testbed shares b's server and project directory.
func (b *Testbed) AddNode(name string) *Testbed {
	b.t.Helper()
	other := b.withNewEngine()
	other.join(name)
	return other
}

// withNewEngine returns a copy of b with a new engine that can reach the server.
func (b *Testbed) withNewEngine() *Testbed {
	b.t.Helper()
	other := *b
	other.Engine = newEngine(b.t, engine.Docker)
	serverIP, _, _ := strings.Cut(b.Server.AgentAddr, ":")
	if err := other.Engine.Network.AddRoute(serverIP); err != nil {
		b.t.Fatal(err)
	}
	return &other
}

// intercept starts a TLS-intercepting proxy and configures the server, which must
// not be running yet, to advertise the proxy's address as its agent URL.
func (b *Testbed) intercept(options ...func(*http.Server)) *mitmproxy.Proxy {
	b.t.Helper()
	listener := b.listen(b.Engine.Network.GatewayIP)
	b.Server.Flags = []string{"--allow-signed", "--agent-url", "https://" + listener.Addr().String()}
	return mitmproxy.New(b.t, listener, dialer(b.Server.AgentAddr), options...)
}

func newEngine(t testing.TB, kind engine.Kind) *engine.Engine {
	t.Helper()
	e := engine.New(t, kind)
	importBusyBox(e)
	return e
}

func importBusyBox(e *engine.Engine) {
	e.Import(engine.Image{
		Name: BusyBox, Instructions: []string{`CMD ["sh", "-c", "trap exit TERM; sleep 86400 & wait"]`},
	})
}

func (b *Testbed) join(name string, flags ...string) {
	b.t.Helper()
	b.Node = b.Server.Join(name, flags...)
	b.Node.Namespace, b.Node.Env = b.Engine.Network, []string{"DOCKER_HOST=" + b.Engine.Host}
	b.Node.Start("")
}

// TryBeckon runs the CLI with the admin token and returns its combined output.
func (b *Testbed) TryBeckon(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(b.Server.BinDir, "beckon"), args...)
	cmd.Dir, cmd.Env = b.Dir, proc.Environ("BECKON_URL="+b.Server.URL, "BECKON_TOKEN="+b.Server.Token)
	cmd.Env = slices.Concat(cmd.Env, b.Server.MaintenanceEnv, b.Env)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Beckon is like [Testbed.TryBeckon] but fails the test on error.
func (b *Testbed) Beckon(args ...string) string {
	b.t.Helper()
	out, err := b.TryBeckon(args...)
	if err != nil {
		b.t.Fatalf("beckon %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// BeckonFails runs the CLI and checks that it fails with output containing want.
func (b *Testbed) BeckonFails(want string, args ...string) string {
	b.t.Helper()
	out, err := b.TryBeckon(args...)
	if err == nil || !strings.Contains(out, want) {
		b.t.Fatalf("beckon %s: error = %v, want a failure that mentions %q\n%s", strings.Join(args, " "), err, want, out)
	}
	return out
}

// Write writes a file in the project directory.
func (b *Testbed) Write(name, content string) {
	b.t.Helper()
	path := filepath.Join(b.Dir, name)
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(content), 0o644)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// Edit replaces the first occurrence of from in a project file.
func (b *Testbed) Edit(name, from, to string) {
	b.t.Helper()
	data, err := os.ReadFile(filepath.Join(b.Dir, name))
	if err != nil || !strings.Contains(string(data), from) {
		b.t.Fatalf("%s does not contain %q (read error: %v)", name, from, err)
	}
	b.Write(name, strings.Replace(string(data), from, to, 1))
}

// Containers returns the IDs of a service's containers, including stopped ones.
func (b *Testbed) Containers(app, service string) []string {
	b.t.Helper()
	return strings.Fields(b.Engine.Docker("ps", "--all", "--quiet",
		"--filter", "label=beckon.app="+app, "--filter", "label=beckon.service="+service))
}

// Container returns the ID of a service's only container.
func (b *Testbed) Container(app, service string) string {
	b.t.Helper()
	ids := b.Containers(app, service)
	if len(ids) != 1 {
		b.t.Fatalf("service %s has %d containers, want 1:\n%s", service, len(ids), b.Engine.Docker("ps", "--all"))
	}
	return ids[0]
}

// Exec runs a shell command in a service's only container and returns its output.
func (b *Testbed) Exec(app, service, command string) string {
	b.t.Helper()
	return b.Engine.Docker("exec", b.Container(app, service), "sh", "-c", command)
}

// WaitForResponse waits until an HTTP port of the node responds with want.
func (b *Testbed) WaitForResponse(port int, want string) {
	b.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}
	wait.For(b.t, "the response "+want, func() error {
		res, err := client.Get(fmt.Sprintf("http://%s:%d/", b.Engine.Network.InternalIP, port))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err == nil && strings.TrimSpace(string(body)) != want {
			err = fmt.Errorf("response is %q", body)
		}
		return err
	})
}

// WaitForStatus waits until an app has the given state and number of ready
// instances.
func (b *Testbed) WaitForStatus(app string, state api.AppState, ready int) {
	b.t.Helper()
	wait.For(b.t, fmt.Sprintf("%s to be %s with %d ready", app, state, ready), func() error {
		a, err := testfleet.Call(b.Server, api.GetApp, api.AppRequest{App: app})
		if err == nil && (a.Status.State != state || a.Status.Ready != ready) {
			err = fmt.Errorf("status is %+v", a.Status)
		}
		return err
	})
}

// RunWithAgentCrash runs the CLI while the agent is killed at a crash point and
// restarted. If whileDown is not nil, it is called before the restart.
func (b *Testbed) RunWithAgentCrash(point string, whileDown func(), args ...string) (out string, err error) {
	b.t.Helper()
	b.t.Logf("beckon %v with a crash at %q", args, point)
	b.Node.CrashAt(point)
	done := make(chan struct{})
	go func() {
		defer close(done)
		out, err = b.TryBeckon(args...)
	}()
	b.t.Cleanup(func() { <-done })
	if code, waitErr := b.Node.Process.Wait(wait.Timeout); waitErr != nil || code != 137 {
		<-done
		b.t.Fatalf("agent did not crash: exit code %d (error: %v)\n%s", code, waitErr, out)
	}
	if whileDown != nil {
		whileDown()
	}
	b.Node.Start("")
	<-done
	return out, err
}
