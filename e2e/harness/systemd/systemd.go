// Package systemd runs containers that stand in for freshly installed Debian
// machines. They have systemd as PID 1, curl and the essential packages, and
// nothing else: no sudo, CA certificates or Docker.
package systemd

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

const image = "systemd"

// bootScript makes the container's control group writable (cgroup v1, then v2)
// and removes the file by which software recognizes a Docker container.
const bootScript = `mount -o remount,bind,rw /sys/fs/cgroup/systemd || mount -o remount,bind,rw /sys/fs/cgroup
rm -f /.dockerenv
exec /lib/systemd/systemd`

// Host is a private container engine that runs machines. The machines can reach each
// other, and can reach the test's listeners at Network.GatewayIP. The test can reach
// the machines' published ports at Network.InternalIP.
type Host struct{ *engine.Engine }

// NewHost starts an engine and imports the machine image, which
// scripts/setup.sh builds. It requires root and skips the test except under
// make test-full.
func NewHost(t testing.TB) *Host {
	t.Helper()
	testenv.SkipUnlessFull(t)
	archive := testenv.SetupFile(t, "install", "images/systemd-bookworm.tar")
	e := engine.New(t, engine.Docker)
	e.Docker("import", archive, image)
	return &Host{e}
}

// Machine is a running container. Its files survive a reboot, except for /run.
type Machine struct {
	Name string // also its hostname

	t         testing.TB
	host      *Host
	destroyed bool
}

// Boot creates a machine and waits until it has started. It passes flags, such
// as --publish or --tmpfs, to docker run. The machine is removed when the test
// ends, and its journal is logged if the test has failed.
func (h *Host) Boot(t testing.TB, name string, flags ...string) *Machine {
	t.Helper()
	m := &Machine{Name: name, t: t, host: h}
	args := append([]string{
		"run", "--detach", "--tty", "--name", name, "--hostname", name, "--env", "container=docker",
		"--cgroupns", "private", "--cap-add", "SYS_ADMIN", "--security-opt", "apparmor=unconfined",
		"--tmpfs", "/run", "--tmpfs", "/run/lock", "--stop-signal", "SIGRTMIN+3",
	}, flags...)
	m.docker(append(args, image, "sh", "-c", bootScript)...)
	t.Cleanup(func() {
		if m.destroyed {
			return
		}
		if t.Failed() {
			journal, _ := m.TryRun("journalctl --no-pager --lines 150 --unit 'beckon*'")
			t.Logf("journal of %s:\n%s", name, journal)
		}
		m.Destroy()
	})
	m.waitForBoot()
	return m
}

// DockerFlags returns flags for [Host.Boot] that give a machine the host's
// engine and network. Containers on that engine do not see the machine's files,
// and keep running when it reboots.
func (h *Host) DockerFlags() []string {
	socket := strings.TrimPrefix(h.Host, "unix://")
	return []string{"--network", "host", "--volume", socket + ":/run/docker.sock"}
}

func (m *Machine) waitForBoot() {
	m.t.Helper()
	wait.For(m.t, m.Name+" to boot", func() error {
		// "degraded" means that booting has finished but a unit has failed. Some tests
		// expect that, so it is not an error here.
		state, err := m.TryRun("systemctl is-system-running --wait")
		if state == "degraded" {
			return nil
		}
		return err
	})
}

// TryRun runs a shell script as root and returns its trimmed standard output and
// standard error, even if it fails. The error includes the output and wraps an
// *exec.ExitError.
func (m *Machine) TryRun(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker", "exec", m.Name, "sh", "-c", "unset container; exec 2>&1\n"+script)
	cmd.Env = proc.Environ("DOCKER_HOST=" + m.host.Host)
	data, err := cmd.CombinedOutput()
	out := strings.TrimSpace(string(data))
	if err != nil {
		return out, fmt.Errorf("%s: %s: %w\n%s", m.Name, script, err, out)
	}
	return out, nil
}

// Run is like [Machine.TryRun] but fails the test on error.
func (m *Machine) Run(script string) string {
	m.t.Helper()
	out, err := m.TryRun(script)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// Copy copies a file or directory to the machine. The parent directory of
// destination must exist and must not be a tmpfs.
func (m *Machine) Copy(source, destination string) {
	m.t.Helper()
	m.docker("cp", "--follow-link", source, m.Name+":"+destination)
}

// Reboot shuts the machine down cleanly and waits until it has started again.
func (m *Machine) Reboot() {
	m.t.Helper()
	m.docker("restart", "--time", "100", m.Name)
	m.waitForBoot()
}

// Destroy kills the machine without a clean shutdown and deletes its files.
func (m *Machine) Destroy() {
	m.t.Helper()
	m.docker("rm", "--force", "--volumes", m.Name)
	m.destroyed = true
}

func (m *Machine) docker(args ...string) string {
	m.t.Helper()
	out, err := m.host.TryDocker(args...)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}
