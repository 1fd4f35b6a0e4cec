// Package netns is a network that lets its machines out by proxies alone. It is a
// network namespace, which goes with the process that holds it, however a test ends.
package netns

import (
	crand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Namespace is such a network.
type Namespace struct {
	GatewayIP  string // the address of this side that machines inside reach, for proxies
	ExternalIP string // an address of this side that they do not, for what is behind these
	InternalIP string // the address of all machines inside

	space string // the namespace
}

// New makes a campus. It needs root, and network namespaces.
func New(t testing.TB) *Namespace {
	t.Helper()
	if os.Geteuid() != 0 {
		testenv.Missing(t, "this test needs network namespaces: run it as root")
	}
	holder, err := proc.Start(proc.Spec{Name: "campus", LogDir: t.TempDir(), Path: "unshare", Args: []string{"--net", "sleep", "infinity"}, Env: proc.Environ()})
	if err != nil {
		testenv.Missing(t, "this test needs unshare and ip: install util-linux and iproute2: "+err.Error())
	}
	t.Cleanup(holder.Kill)
	c := &Namespace{space: fmt.Sprintf("/proc/%d/ns/net", holder.PID())}
	ours, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	err = wait.Until(wait.Timeout, func() error {
		theirs, err := os.Readlink(c.space)
		if err == nil && theirs == ours && holder.Running() {
			err = errors.New("it is not there yet")
		}
		return err
	})
	if !holder.Running() || err != nil {
		testenv.Missing(t, "this test needs network namespaces, and they are not allowed here: "+holder.Stderr())
	}
	if err := c.lay(holder.PID()); err != nil {
		testenv.Missing(t, "this test needs network namespaces, and one could not be connected: "+err.Error())
	}
	return c
}

// lay lays the cable. Networks for benchmarks (RFC 2544) are nobody's own.
func (c *Namespace) lay(holder int) error {
	for taken := true; taken; {
		base := net.IPv4(198, 18+byte(rand.N(2)), byte(rand.N(256)), byte(16*rand.N(16)))
		c.GatewayIP, c.InternalIP, c.ExternalIP = host(base, 1), host(base, 2), host(base, 9)
		free, err := net.Listen("tcp", c.GatewayIP+":0")
		if taken = err == nil; taken {
			free.Close()
		}
	}
	cable := "bkn" + strings.ToLower(crand.Text()[:8])
	for _, step := range []string{
		"ip link add " + cable + " type veth peer name cable netns " + strconv.Itoa(holder),
		"ip address add " + c.GatewayIP + "/29 dev " + cable,
		"ip address add " + c.ExternalIP + "/32 dev " + cable,
		"ip link set " + cable + " up",
		"nsenter --net=" + c.space + " ip address add " + c.InternalIP + "/29 dev cable",
		"nsenter --net=" + c.space + " ip link set cable up",
		"nsenter --net=" + c.space + " ip link set lo up",
	} {
		words := strings.Fields(step)
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", step, err, out)
		}
	}
	return nil
}

func host(base net.IP, n byte) string {
	ip := base.To4()
	return net.IPv4(ip[0], ip[1], ip[2], ip[3]+n).String()
}

// Enter has a program run inside.
func (c *Namespace) Enter(s proc.Spec) proc.Spec {
	s.Args = append([]string{"--net=" + c.space, "--", s.Path}, s.Args...)
	s.Path = "nsenter"
	return s
}
