package kube

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// The names and addresses in docs/relay.md, plus two addresses that it does not specify.
const (
	serverHost    = "beckon.example.com"
	firstRelayIP  = "10.20.0.5"
	secondRelayIP = "10.20.0.6"
	siteIP        = "10.20.0.100"
	serverIP      = "203.0.113.1"
)

func agentURL(host string) string { return "https://" + host + ":8443" }

// A host is an isolated network namespace with its own name server.
type host struct {
	*netns.Namespace
	t          *testing.T
	resolvConf string
}

// newHost returns a host on which serverHost resolves to ip.
func newHost(t *testing.T, ip string) *host {
	h := &host{Namespace: netns.NewIsolated(t), t: t, resolvConf: filepath.Join(t.TempDir(), "resolv.conf")}
	h.must(os.WriteFile(h.resolvConf, []byte("nameserver 127.0.0.1\n"), 0o644))
	var conn net.PacketConn
	h.must(h.Do(func() (err error) {
		conn, err = net.ListenPacket("udp4", "127.0.0.1:53")
		return err
	}))
	t.Cleanup(func() { conn.Close() })
	go serveDNS(conn, netip.MustParseAddr(ip))
	return h
}

// serveDNS resolves serverHost to ip until conn is closed.
func serveDNS(conn net.PacketConn, ip netip.Addr) {
	for buf := make([]byte, 1500); ; {
		n, client, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buf[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
		if q := m.Questions[0]; q.Name.String() != serverHost+"." {
			m.RCode = dnsmessage.RCodeNameError
		} else if q.Type == dnsmessage.TypeA {
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 60},
				Body:   &dnsmessage.AResource{A: ip.As4()},
			}}
		}
		if response, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(response, client) // the client retries
		}
	}
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) run(script string) {
	h.t.Helper()
	_, err := h.Run(script)
	h.must(err)
}

// Enter returns a copy of s that uses the host's network and name server.
func (h *host) Enter(s proc.Spec) proc.Spec {
	const script = `mount --bind "$0" /etc/resolv.conf && exec "$@"`
	s.Args = append([]string{"--mount", "sh", "-c", script, h.resolvConf, s.Path}, s.Args...)
	s.Path = "unshare"
	return h.Namespace.Enter(s)
}

// start runs a process on the host, and logs its output if the test fails.
func (h *host) start(s proc.Spec) *proc.Process {
	h.t.Helper()
	s.LogDir = h.t.TempDir()
	p, err := proc.Start(h.Enter(s))
	h.must(err)
	h.t.Cleanup(func() {
		if p.Kill(); h.t.Failed() {
			h.t.Logf("== %s\n%s%s", s.Name, p.Stdout(), p.Stderr())
		}
	})
	return p
}

// expose makes target, which is outside the namespace, reachable at address.
func (h *host) expose(address, target string) {
	h.t.Helper()
	listener, err := h.Listen(address)
	h.must(err)
	faultnet.Forward(h.t, listener, target)
}

// A relay is a host that runs HAProxy with the configuration in docs/relay.md.
type relay struct {
	*host
	site    *host // the host behind the relay, which cannot reach the server directly
	ip      string
	config  string // path of haproxy.cfg
	process *proc.Process
}

// newRelay starts a relay that connects site to the agent API at serverAddr.
func newRelay(t *testing.T, site *host, ip, serverAddr string) *relay {
	r := &relay{host: newHost(t, serverIP), site: site, ip: ip, config: filepath.Join(t.TempDir(), "haproxy.cfg")}
	r.must(site.Connect("to"+ip, r.Namespace, "site"))
	site.run("ip address add " + siteIP + " peer " + ip + " dev to" + ip)
	r.run("ip address add " + ip + " peer " + siteIP + " dev site; ip address add " + serverIP + " dev lo")
	r.expose(serverIP+":8443", serverAddr)

	config := markdown.Document(repofile.Read(t, "docs/relay.md")).Block("config: relay")
	if !strings.Contains(config, firstRelayIP) {
		t.Fatalf("docs/relay.md has no block marked <!-- config: relay --> that listens on %s", firstRelayIP)
	}
	r.must(os.WriteFile(r.config, []byte(strings.ReplaceAll(config, firstRelayIP, ip)+"\n"), 0o644))
	r.startHAProxy()
	return r
}

// startHAProxy runs HAProxy in master-worker mode, as its systemd unit does.
func (r *relay) startHAProxy() {
	r.t.Helper()
	r.process = r.start(proc.Spec{
		Name: "haproxy-" + r.ip, Path: haproxy.Path(r.t), Args: []string{"-W", "-f", r.config}, Env: proc.Environ(),
	})
	wait.For(r.t, "the relay", func() error {
		if !r.process.Running() {
			r.t.Fatal("HAProxy exited")
		}
		conn, err := r.site.DialContext(r.t.Context(), "tcp", r.ip+":8443")
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (r *relay) stop() {
	r.t.Helper()
	_, err := r.process.Stop()
	r.must(err)
}

// reload reloads HAProxy and waits until its previous worker process has exited.
func (r *relay) reload() {
	r.t.Helper()
	r.must(r.process.Signal(syscall.SIGUSR2))
	wait.For(r.t, "the reload", func() error {
		if !strings.Contains(r.process.Stderr(), "Former worker") {
			return errors.New("the previous worker is still running")
		}
		return nil
	})
}
