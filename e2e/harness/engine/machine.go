package engine

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Machine is an [Engine] whose Linux namespaces outlive its Docker daemon. Processes
// started with Enter survive a restart of Docker, and Docker need not run at all.
type Machine struct {
	*Engine
	daemon *proc.Process
}

// NewMachine starts a machine in a network namespace, without starting Docker.
func NewMachine(t testing.TB, network *netns.Namespace) *Machine {
	t.Helper()
	testenv.Tools(t, "iptables", "tini")
	m := &Machine{Engine: newStopped(t, Docker, network)}
	m.Start()
	return m
}

// Start creates the mount and PID namespaces again after [Engine.Kill]. It does not
// start Docker.
func (m *Machine) Start() {
	m.t.Helper()
	m.startInit([]string{"sh", "-c", "echo booted; exec sleep infinity"}, nil)
	wait.For(m.t, "the machine", func() error {
		if !m.process.Running() {
			m.t.Fatalf("machine exited during startup:\n%s", m.process.Stderr())
		}
		if out := m.process.Stdout(); out != "booted\n" {
			return fmt.Errorf("output is %q", out)
		}
		return nil
	})
}

// StartDocker starts the daemon and waits until it responds.
func (m *Machine) StartDocker() {
	m.t.Helper()
	testenv.Tools(m.t, "docker", "dockerd")
	command, env := m.command()
	m.daemon = m.startProcess("dockerd", command, env)
	m.waitForAPI(m.daemon)
}

// StopDocker shuts the daemon down gracefully. Its containers exit with it.
func (m *Machine) StopDocker() {
	m.t.Helper()
	m.startProcess("stop", []string{"sh", "-c", "kill $(cat /run/docker.pid)"}, nil)
	if _, err := m.daemon.Wait(wait.Timeout); err != nil {
		m.t.Fatal(err)
	}
}

func (m *Machine) startProcess(name string, command, env []string) *proc.Process {
	m.t.Helper()
	p, err := proc.Start(m.Enter(proc.Spec{
		Name: name, LogDir: m.dir, Path: command[0], Args: command[1:], Env: proc.Environ(env...),
	}))
	if err != nil {
		m.t.Fatal(err)
	}
	return p
}

// Processes returns the command line of each process on the machine, with spaces
// between the arguments. The keys are PIDs in the machine's namespace.
func (m *Machine) Processes() map[string]string {
	m.t.Helper()
	dir := "/proc/" + m.initPID() + "/root/proc/"
	entries, err := os.ReadDir(dir)
	if err != nil {
		m.t.Fatal(err)
	}
	processes := map[string]string{}
	for _, entry := range entries {
		// Other entries, and processes that have exited, have no command line.
		if data, _ := os.ReadFile(dir + entry.Name() + "/cmdline"); len(data) > 0 {
			processes[entry.Name()] = strings.TrimSpace(strings.ReplaceAll(string(data), "\x00", " "))
		}
	}
	return processes
}
