// Package haproxy runs HAProxy in front of two servers, with the configuration in
// docs/high-availability.md.
package haproxy

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/testcert"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Mode selects how the agent API is balanced. The operator API is always balanced
// per request.
type Mode string

// Modes.
const (
	Passthrough Mode = "passthrough" // per connection; agents use mutual TLS
	Termination Mode = "termination" // per request; agents use signed mode
)

// Names of the backends, each of which has the servers "a" and "b".
const (
	Agents    = "agents"
	Operators = "operators"
)

// Addrs holds the addresses of the two APIs, as IP:PORT.
type Addrs struct{ Agents, Operators string }

// Config configures a [Proxy].
type Config struct {
	Mode Mode
	// Listen holds the proxy's addresses. Like a Beckon server, the proxy serves the
	// operator API over plain HTTP if that API's address is a loopback address.
	Listen  Addrs
	A, B    Addrs  // addresses of the two Beckon servers
	FleetCA string // path of ca.crt, which must exist when the proxy starts
}

// Proxy is an HAProxy process.
type Proxy struct {
	// Certificate is the path of the proxy's self-signed certificate, in PEM.
	Certificate string

	t         testing.TB
	dir       string
	adminAddr string
	process   *proc.Process
}

// New configures a proxy without starting it.
func New(t testing.TB, cfg Config) *Proxy {
	t.Helper()
	p := &Proxy{t: t, dir: t.TempDir(), adminAddr: proc.FreeAddr(t)}
	agents, operators := netip.MustParseAddrPort(cfg.Listen.Agents), netip.MustParseAddrPort(cfg.Listen.Operators)
	cert, key := testcert.New(t, "HAProxy", time.Now().AddDate(1, 0, 0),
		agents.Addr().String(), operators.Addr().String())
	p.Certificate = p.writeFile("site.crt", cert)

	common, agentSection := configFromGuide(t, "haproxy"), configFromGuide(t, "haproxy-"+string(cfg.Mode))
	if operators.Addr().IsLoopback() {
		common = withoutTLS(common)
	}
	config := strings.NewReplacer(
		"beckon.example.com:443", cfg.Listen.Operators, "beckon.example.com:8443", cfg.Listen.Agents,
		"10.0.0.11:8080", cfg.A.Operators, "10.0.0.11:8443", cfg.A.Agents,
		"10.0.0.12:8080", cfg.B.Operators, "10.0.0.12:8443", cfg.B.Agents,
		"/etc/haproxy/site.pem", p.writeFile("site.pem", cert+key),
		"/etc/haproxy/beckon-ca.crt", cfg.FleetCA,
	).Replace(common + "\n" + agentSection + "\n")
	p.writeFile("haproxy.cfg", "global\n maxconn 1000\n stats socket ipv4@"+p.adminAddr+"\n"+config)
	t.Cleanup(func() {
		if p.process != nil {
			p.process.Kill()
		}
	})
	return p
}

// configFromGuide returns the code block of the high availability guide that is
// marked "config: NAME".
func configFromGuide(t testing.TB, name string) string {
	t.Helper()
	const guide = "docs/high-availability.md"
	config := markdown.Document(repofile.Read(t, guide)).Block("config: " + name)
	if config == "" {
		t.Fatalf("%s has no block marked <!-- config: %s -->", guide, name)
	}
	return config
}

// withoutTLS removes the "ssl" option, and everything after it, from each line.
func withoutTLS(config string) string {
	lines := strings.Split(config, "\n")
	for i := range lines {
		lines[i], _, _ = strings.Cut(lines[i], " ssl ")
	}
	return strings.Join(lines, "\n")
}

func (p *Proxy) writeFile(name, content string) (path string) {
	p.t.Helper()
	path = filepath.Join(p.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		p.t.Fatal(err)
	}
	return path
}

// WaitForServer starts the proxy if necessary, and waits until it sends requests to
// the named server.
func (p *Proxy) WaitForServer(name string) {
	p.t.Helper()
	if p.process == nil {
		p.start()
	}
	wait.For(p.t, "HAProxy to use server "+name, func() error {
		if !p.process.Running() {
			p.t.Fatalf("HAProxy exited:\n%s", p.Log())
		}
		stats, err := p.stats(Operators, name)
		if err == nil && (stats["status"] != "UP" || !strings.HasSuffix(stats["check_status"], "L7OK")) {
			err = fmt.Errorf("status is %s (%s)", stats["status"], stats["check_status"])
		}
		return err
	})
}

// Path returns the path of HAProxy's binary. If HAProxy is not installed, it skips
// or fails the test; see [testenv.Tools].
func Path(t testing.TB) string {
	t.Helper()
	path, _ := exec.LookPath("haproxy") // only root has /usr/sbin in its PATH
	path = cmp.Or(path, "/usr/sbin/haproxy")
	testenv.Tools(t, path)
	return path
}

func (p *Proxy) start() {
	p.t.Helper()
	var err error
	p.process, err = proc.Start(proc.Spec{
		Name: "haproxy", LogDir: p.dir, Dir: p.dir, Path: Path(p.t), Args: []string{"-db", "-f", "haproxy.cfg"},
		Env: proc.Environ(),
	})
	if err != nil {
		p.t.Fatal(err)
	}
}

// Log returns the proxy's warnings, which include changes of the servers' health.
func (p *Proxy) Log() string {
	if p.process == nil {
		return ""
	}
	return p.process.Stderr()
}

// Requests returns how many requests a backend has sent to a server. With
// [Passthrough], backend [Agents] counts connections instead.
func (p *Proxy) Requests(backend, server string) int {
	p.t.Helper()
	if p.process == nil {
		return 0
	}
	stats, err := p.stats(backend, server)
	if err != nil {
		p.t.Fatal(err)
	}
	n, err := strconv.Atoi(stats["stot"])
	if err != nil {
		p.t.Fatal(err)
	}
	return n
}

// stats returns a server's row of the "show stat" command, keyed by column.
func (p *Proxy) stats(backend, server string) (map[string]string, error) {
	conn, err := net.Dial("tcp", p.adminAddr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "show stat\n"); err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(conn).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("read HAProxy's statistics: %w", err)
	}
	i := slices.IndexFunc(rows, func(row []string) bool { return row[0] == backend && row[1] == server })
	if i < 0 {
		return nil, fmt.Errorf("HAProxy has no server %s/%s", backend, server)
	}
	stats := map[string]string{}
	for column, name := range rows[0] {
		stats[name] = rows[i][column]
	}
	return stats, nil
}
