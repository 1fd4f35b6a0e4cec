package dockerenv

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
)

// Network is a private Docker network of simulated machines.
type Network struct {
	Gateway string // the host's IP address on the network

	t     testing.TB
	name  string
	image string
}

// Machine is a container that runs an agent. It has no Docker daemon, so its
// apps use the process runtime.
type Machine struct {
	network    *Network
	name       string
	createArgs []string // docker arguments that create the container
}

// dataDir is the directory in a machine that holds the agent's state and apps.
const dataDir = "/beckon"

// NewNetwork creates an empty network that is removed when the test ends.
func NewNetwork(t testing.TB) *Network {
	t.Helper()
	n := &Network{t: t, name: "beckon-e2e-" + strings.ToLower(rand.Text())}
	n.mustDocker("network", "create", n.name)
	t.Cleanup(func() { n.mustDocker("network", "rm", n.name) })
	n.Gateway = n.mustDocker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", n.name)

	dir := t.TempDir()
	users := "root:x:0:0::/:\nnobody:x:65534:65534::/:\n"
	for _, subdir := range []string{"etc", dataDir} {
		if err := os.Mkdir(filepath.Join(dir, subdir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "etc", "passwd"), []byte(users), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := build.Static("./agent/cmd/beckon-agent", filepath.Join(dir, "beckon-agent")); err != nil {
		t.Fatal(err)
	}
	image, err := importFiles(dir, `ENTRYPOINT ["/beckon-agent"]`)
	if err != nil {
		t.Fatal(err)
	}
	n.image = image
	t.Cleanup(func() { n.mustDocker("image", "rm", "--force", image) })
	return n
}

// mustDocker is like [Docker] but fails the test on error.
func (n *Network) mustDocker(args ...string) string {
	n.t.Helper()
	out, err := Docker(args...)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

// StartMachine starts a machine that runs beckon-agent join with joinArgs. Its
// port 8080 is published at hostAddr.
func (n *Network) StartMachine(name, hostAddr string, joinArgs ...string) *Machine {
	n.t.Helper()
	m := &Machine{network: n, name: n.name + "-" + name}
	m.createArgs = append([]string{
		"create", "--name", m.name, "--hostname", name, "--network", n.name, "--publish", hostAddr + ":8080",
		n.image, "join", "--state", dataDir + "/state", "--docker", "unix:///none.sock",
	}, joinArgs...)
	n.t.Cleanup(func() {
		if n.t.Failed() {
			n.t.Logf("%s:\n%s", name, n.mustDocker("logs", m.name))
		}
		n.mustDocker("rm", "--force", "--volumes", m.name)
	})
	n.mustDocker(m.createArgs...)
	m.Start()
	return m
}

// Disconnect detaches the machine from the network.
func (m *Machine) Disconnect() { m.network.mustDocker("network", "disconnect", m.network.name, m.name) }

// Reconnect reverses Disconnect.
func (m *Machine) Reconnect() { m.network.mustDocker("network", "connect", m.network.name, m.name) }

// Kill simulates a power failure.
func (m *Machine) Kill() { m.network.mustDocker("kill", m.name) }

// Start boots the machine.
func (m *Machine) Start() { m.network.mustDocker("start", m.name) }

// Snapshot pauses the machine and copies its data directory to a tar file.
func (m *Machine) Snapshot(tarPath string) {
	m.network.mustDocker("pause", m.name)
	defer m.network.mustDocker("unpause", m.name)
	file, err := os.Create(tarPath)
	if err != nil {
		m.network.t.Fatal(err)
	}
	defer file.Close()
	cmd := exec.Command("docker", "cp", m.name+":"+dataDir, "-") // tar output preserves ownership
	cmd.Stdout = file
	if err := cmd.Run(); err != nil {
		m.network.t.Fatal(err)
	}
}

// Restore recreates and starts the machine with the data from a snapshot.
func (m *Machine) Restore(tarPath string) {
	m.network.mustDocker("rm", "--force", "--volumes", m.name)
	m.network.mustDocker(m.createArgs...)
	file, err := os.Open(tarPath)
	if err != nil {
		m.network.t.Fatal(err)
	}
	defer file.Close()
	cmd := exec.Command("docker", "cp", "-", m.name+":/")
	cmd.Stdin = file
	if out, err := cmd.CombinedOutput(); err != nil {
		m.network.t.Fatalf("%v\n%s", err, out)
	}
	m.Start()
}
