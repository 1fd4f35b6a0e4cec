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

// Network is a private network whose machines are containers: each has an agent
// and what that runs, and no container engine. It goes with the test.
type Network struct {
	Gateway string // the address of this machine in that network

	t     testing.TB
	name  string
	image string
}

// Machine is one of them.
type Machine struct {
	site *Network
	name string
	made []string // the command that does it
}

// disk is the folder of a machine in which its agent keeps all that it has: its
// state, and beside that the programs that it runs.
const disk = "/beckon"

// NewNetwork makes an empty network.
func NewNetwork(t testing.TB) *Network {
	t.Helper()
	s := &Network{t: t, name: "beckon-e2e-" + strings.ToLower(rand.Text())}
	s.do("network", "create", s.name)
	t.Cleanup(func() { s.do("network", "rm", s.name) })
	s.Gateway = s.do("network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", s.name)

	dir := t.TempDir()
	users := "root:x:0:0::/:\nnobody:x:65534:65534::/:\n"
	for _, folder := range []string{"etc", disk} {
		if err := os.Mkdir(filepath.Join(dir, folder), 0o755); err != nil {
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
	s.image = image
	t.Cleanup(func() { s.do("image", "rm", "--force", image) })
	return s
}

// do is Docker, where only success will do.
func (s *Network) do(args ...string) string {
	s.t.Helper()
	out, err := Docker(args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// StartMachine starts one whose agent joins by those arguments. Its port 8080 is
// published at an address of this machine.
func (s *Network) StartMachine(name, publish string, join ...string) *Machine {
	s.t.Helper()
	m := &Machine{site: s, name: s.name + "-" + name}
	m.made = append([]string{
		"create", "--name", m.name, "--hostname", name, "--network", s.name, "--publish", publish + ":8080", s.image, "join",
		"--state", disk + "/state", "--docker", "unix:///none.sock",
	}, join...)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Logf("%s:\n%s", name, s.do("logs", m.name))
		}
		s.do("rm", "--force", "--volumes", m.name)
	})
	s.do(m.made...)
	m.Start()
	return m
}

// Disconnect takes the machine off the network.
func (m *Machine) Disconnect() { m.site.do("network", "disconnect", m.site.name, m.name) }

// Reconnect is the end of Cut.
func (m *Machine) Reconnect() { m.site.do("network", "connect", m.site.name, m.name) }

// Kill cuts the machine's power.
func (m *Machine) Kill() { m.site.do("kill", m.name) }

// Start switches the machine on.
func (m *Machine) Start() { m.site.do("start", m.name) }

// Snapshot copies the machine's disk as it is at this moment.
func (m *Machine) Snapshot(to string) {
	m.site.do("pause", m.name)
	defer m.site.do("unpause", m.name)
	file, err := os.Create(to)
	if err != nil {
		m.site.t.Fatal(err)
	}
	defer file.Close()
	copying := exec.Command("docker", "cp", m.name+":"+disk, "-") // a tar, which keeps owners
	copying.Stdout = file
	if err := copying.Run(); err != nil {
		m.site.t.Fatal(err)
	}
}

// Restore puts a new machine in this one's place, with that disk.
func (m *Machine) Restore(from string) {
	m.site.do("rm", "--force", "--volumes", m.name)
	m.site.do(m.made...)
	file, err := os.Open(from)
	if err != nil {
		m.site.t.Fatal(err)
	}
	defer file.Close()
	copying := exec.Command("docker", "cp", "-", m.name+":/")
	copying.Stdin = file
	if out, err := copying.CombinedOutput(); err != nil {
		m.site.t.Fatalf("%v\n%s", err, out)
	}
	m.Start()
}
