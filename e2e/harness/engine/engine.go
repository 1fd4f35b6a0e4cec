// Package engine runs a private container engine for a test. Each engine has
// its own network, mount and PID namespaces, so a test can use fixed ports and
// restart the engine, and no container outlives the test or reaches the
// internet.
package engine

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Kind selects an engine implementation.
type Kind string

// Engine kinds. Only make test-full sets up Docker26 and Podman.
const (
	Docker   Kind = "docker" // the installed version
	Docker26 Kind = "docker26"
	Podman   Kind = "podman"
	// Containerd is Docker26 with the containerd image store, which is the default
	// since Docker 29.
	Containerd Kind = "containerd"
)

// Engine is a container engine that can be stopped and started.
type Engine struct {
	Host    string // value for DOCKER_HOST
	Network *netns.Namespace

	t       testing.TB
	kind    Kind
	dir     string
	process *proc.Process
}

// New starts an engine that has no images. It requires root.
func New(t testing.TB, kind Kind) *Engine {
	t.Helper()
	testenv.Tools(t, "docker", "dockerd", "tini")
	e := newStopped(t, kind, netns.New(t))
	e.Start()
	return e
}

// NewClient returns an engine whose daemon the caller starts, listening at Host.
// Only the methods that use the engine's API work on the result.
func NewClient(t testing.TB) *Engine {
	t.Helper()
	return newStopped(t, Docker, nil)
}

func newStopped(t testing.TB, kind Kind, network *netns.Namespace) *Engine {
	t.Helper()
	dir, err := os.MkdirTemp("", "beckon-engine-") // t.TempDir can be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	e := &Engine{Host: "unix://" + dir + "/api.sock", Network: network, t: t, kind: kind, dir: dir}
	t.Cleanup(func() {
		e.Kill()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return e
}

// startScript runs its arguments in the state of a freshly booted machine: an
// empty /run, which also hides the host's containerd, and no port forwarding.
const startScript = `mount -t tmpfs run /run && mount -t tmpfs shm /dev/shm &&
iptables -t nat -F && iptables -t nat -X && ip neigh flush all && exec tini -- "$@"`

// Start starts the engine and waits until it responds.
func (e *Engine) Start() {
	e.t.Helper()
	e.startInit(e.command())
	e.waitForAPI(e.process)
}

// startInit runs a command in new mount and PID namespaces.
func (e *Engine) startInit(command, env []string) {
	e.t.Helper()
	p, err := proc.Start(e.Network.Enter(proc.Spec{
		Name: "engine", LogDir: e.dir, Path: "unshare", Env: proc.Environ(append(env, "NO_PROXY=*")...),
		Args: append([]string{"--pid", "--kill-child", "--mount-proc", "sh", "-c", startScript, "sh"}, command...),
	}))
	if err != nil {
		e.t.Fatal(err)
	}
	e.process = p
}

// waitForAPI waits until the daemon, which p runs, responds.
func (e *Engine) waitForAPI(p *proc.Process) {
	e.t.Helper()
	wait.For(e.t, "the engine", func() error {
		if !p.Running() {
			e.t.Fatalf("engine exited during startup:\n%s", p.Stderr())
		}
		_, err := e.TryDocker("ps")
		return err
	})
}

// podmanConfig enables DNS and avoids ulimits that a nested engine cannot set.
const podmanConfig = `[containers]
default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]
[network]
network_backend = "netavark"
`

// command writes the engine's configuration file and returns its command line
// and additional environment.
func (e *Engine) command() (args, env []string) {
	path, data := filepath.Join(e.dir, "config"), filepath.Join(e.dir, "data")
	config := fmt.Sprintf(`{"insecure-registries": ["%s/32"]}`, cmp.Or(e.Network.GatewayIP, "127.0.0.1"))
	args = []string{"dockerd", "--config-file", path, "--host", e.Host, "--data-root", data, "--dns", "127.0.0.1"}
	switch e.kind {
	case Containerd:
		config = `{"features": {"containerd-snapshotter": true}, ` + config[1:]
		fallthrough
	case Docker26:
		env = []string{"PATH=" + unpackedPath(e.t, "app", "docker26/usr/sbin") + ":" + os.Getenv("PATH")}
	case Podman:
		config, env = podmanConfig, []string{"CONTAINERS_CONF=" + path}
		args = []string{
			"podman", "--root", data, "--network-config-dir", filepath.Join(e.dir, "networks"),
			"--cgroup-manager", "cgroupfs", "--events-backend", "file", "--storage-driver", "overlay",
			"system", "service", "--time", "0", e.Host,
		}
	}
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		e.t.Fatal(err)
	}
	return args, env
}

// Stop shuts the engine down gracefully. Its containers exit with it.
func (e *Engine) Stop() { e.terminate(syscall.SIGTERM) }

// Kill kills the engine and all of its containers, as a power failure would.
func (e *Engine) Kill() { e.terminate(syscall.SIGKILL) }

// terminate signals the init process of the engine's PID namespace and waits
// for it to exit.
func (e *Engine) terminate(signal syscall.Signal) {
	if e.process == nil || !e.process.Running() {
		return
	}
	pid, err := strconv.Atoi(e.initPID())
	if err == nil {
		err = syscall.Kill(pid, signal)
	}
	if err == nil {
		_, err = e.process.Wait(wait.Timeout)
	}
	if err != nil {
		e.t.Fatalf("stop the engine: %v", err)
	}
	_ = os.Remove(strings.TrimPrefix(e.Host, "unix://")) // only a killed engine leaves its socket
}

// initPID returns the host's PID for the init process of the engine's namespace.
func (e *Engine) initPID() string {
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", e.process.PID()))
	if err != nil {
		e.t.Fatal(err)
	}
	return strings.TrimSpace(string(children))
}

// Enter returns a spec that runs s in the engine's network, mount and PID
// namespaces. The process exits with the engine. It can be killed, but other
// signals do not reach it.
func (e *Engine) Enter(s proc.Spec) proc.Spec {
	s.Args = append([]string{
		"--target", e.initPID(), "--net", "--mount", "--pid", "--", "/usr/bin/setpriv", "--pdeathsig", "KILL", s.Path,
	}, s.Args...)
	s.Path = "nsenter"
	return s
}

// TryDocker runs the docker CLI and returns its trimmed standard output.
func (e *Engine) TryDocker(args ...string) (string, error) { return e.run("docker", args) }

// Docker is like [Engine.TryDocker] but fails the test on error.
func (e *Engine) Docker(args ...string) string {
	e.t.Helper()
	return e.mustRun("docker", args)
}

// Compose is like [Engine.Docker] for Docker Compose v2.
func (e *Engine) Compose(args ...string) string {
	e.t.Helper()
	return e.mustRun(unpackedPath(e.t, "app", "compose/usr/libexec/docker/cli-plugins/docker-compose"), args)
}

func (e *Engine) mustRun(binary string, args []string) string {
	e.t.Helper()
	out, err := e.run(binary, args)
	if err != nil {
		e.t.Fatal(err)
	}
	return out
}

func (e *Engine) run(binary string, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Env, cmd.Stderr = proc.Environ("DOCKER_HOST="+e.Host, "DOCKER_CONFIG="+e.dir), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// unpackedPath returns the path of a file in the Debian packages that
// scripts/setup.sh unpacks for a suite.
func unpackedPath(t testing.TB, suite, name string) string {
	t.Helper()
	return testenv.SetupFile(t, suite, "packages/"+name)
}
