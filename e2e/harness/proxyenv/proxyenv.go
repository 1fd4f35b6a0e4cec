package proxyenv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Env is a campus, a server to which nothing leads from it, and the proxies in
// between, as Debian has them.
type Env struct {
	t       *testing.T
	Net     *netns.Namespace
	Cluster *cluster.Cluster
	dir     string // of the proxies, which other users read
	file    string // the id of an uploaded archive
}

// nginxStream is a part of nginx that Debian has in a package of its own.
const nginxStream = "/usr/lib/nginx/modules/ngx_stream_module.so"

func New(t *testing.T) *Env {
	o := netns.New(t)
	testenv.Tools(t, "openssl", "squid", "tinyproxy", "microsocks", "mitmdump", "haproxy", "nginx", "caddy", "apache2")
	if _, err := os.Stat(nginxStream); err != nil {
		testenv.Missing(t, "this test needs nginx's stream module: run scripts/setup.sh test")
	}
	c := cluster.New(t, cluster.Config{
		BinDir: suite.BinDir(t), AgentAddr: o.ExternalIP + ":8443", OperatorAddr: proc.FreeAddr(t), Flags: []string{"--trusted-proxies", o.ExternalIP},
	})
	c.Start("")
	dir, err := os.MkdirTemp("", "beckon-proxies-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &Env{t: t, Net: o, Cluster: c, dir: dir}
	s.mustBe(os.Chmod(dir, 0o777))
	s.uploadApp()
	return s
}

func (s *Env) mustBe(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *Env) write(name, text string) (path string) {
	s.t.Helper()
	path = filepath.Join(s.dir, name)
	s.mustBe(os.WriteFile(path, []byte(text), 0o644))
	return path
}

// stand starts a proxy, and waits until it takes connections at a port of the gate.
func (s *Env) stand(port, name string, args ...string) (address string) {
	s.t.Helper()
	p, err := proc.Start(proc.Spec{Name: name + port, LogDir: s.dir, Path: name, Args: args, Dir: s.dir, Env: proc.Environ("HOME=" + s.dir)})
	s.mustBe(err)
	s.t.Cleanup(func() {
		if _, err := p.Stop(); err != nil {
			s.t.Error(err)
		}
		if s.t.Failed() {
			s.t.Logf("== %s\n%s%s", name, p.Stdout(), p.Stderr())
		}
	})
	address = net.JoinHostPort(s.Net.GatewayIP, port)
	wait.For(s.t, name, func() error {
		if !p.Running() {
			return errors.New("it has ended: " + p.Stderr())
		}
		c, err := net.Dial("tcp", address)
		if err == nil {
			err = c.Close()
		}
		return err
	})
	return address
}

// CreateCertificate makes the certificate of those proxies that show one.
func (s *Env) CreateCertificate() (ca string) {
	s.t.Helper()
	ca = filepath.Join(s.dir, "site.pem")
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=site",
		"-addext", "subjectAltName=IP:"+s.Net.GatewayIP, "-keyout", filepath.Join(s.dir, "site.key"), "-out", ca).CombinedOutput()
	if err != nil {
		s.t.Fatalf("openssl: %v\n%s", err, out)
	}
	s.mustBe(os.Chmod(filepath.Join(s.dir, "site.key"), 0o644))
	return ca
}

// StartSquid lets machines out who know its password: at 3128 to 8443 and 443, and so by TLS
// at 3130; at 3129 all of them, to 443 only.
func (s *Env) StartSquid() {
	hash, err := exec.Command("openssl", "passwd", "-apr1", "p@ss word").Output()
	s.mustBe(err)
	users := s.write("users", "node:"+string(hash))
	s.stand("3128", "squid", "-N", "-f", s.write("squid.conf", fmt.Sprintf(`
http_port %[1]s:3128
http_port %[1]s:3129
https_port %[1]s:3130 tls-cert=%[3]s/site.pem tls-key=%[3]s/site.key
auth_param basic program /usr/lib/squid/basic_ncsa_auth %[2]s
auth_param basic children 1
acl known proxy_auth REQUIRED
acl narrow localport 3129
acl usual port 443
acl ours port 443 8443
http_access deny narrow !usual
http_access deny !ours
http_access allow narrow
http_access allow known
http_access deny all
cache deny all
access_log none
cache_log stdio:%[3]s/squid.log
pid_filename none
pinger_enable off
shutdown_lifetime 0 seconds
`, s.Net.GatewayIP, users, s.dir)))
}

func (s *Env) StartTinyproxy() {
	s.stand("8888", "tinyproxy", "-d", "-c", s.write("tinyproxy.conf", fmt.Sprintf(`
Port 8888
Listen %s
Timeout 600
ConnectPort 8443
`, s.Net.GatewayIP)))
}

// StartMicrosocks speaks SOCKS5, and wants a password.
func (s *Env) StartMicrosocks() {
	s.stand("1080", "microsocks", "-i", s.Net.GatewayIP, "-p", "1080", "-u", "node", "-P", "p@ss word")
}

// StartMitmproxy opens TLS, at 8080 by itself and at 8081 before squid.
func (s *Env) StartMitmproxy() (ca string) {
	for port, mode := range map[string][]string{
		"8080": nil, "8081": {"--mode", "upstream:http://" + s.Net.GatewayIP + ":3128", "--upstream-auth", "node:p@ss word"},
	} {
		s.stand(port, "mitmdump", append(mode, "--listen-host", s.Net.GatewayIP, "--listen-port", port, "--ssl-insecure", "--quiet", "--set", "confdir="+s.dir)...)
	}
	return filepath.Join(s.dir, "mitmproxy-ca-cert.pem")
}

// documented is the configuration that PROXIES.md has under a heading, with the
// addresses and files of this street.
func (s *Env) documented(heading, port string) string {
	s.t.Helper()
	text, err := os.ReadFile("../../PROXIES.md")
	s.mustBe(err)
	_, below, _ := strings.Cut(string(text), "\n### "+heading+"\n")
	m := regexp.MustCompile("(?s)^[^#]*?```[a-z]+\n(.*?)```").FindStringSubmatch(below)
	if m == nil {
		s.t.Fatalf("PROXIES.md has no configuration under %q", heading)
	}
	return strings.NewReplacer(
		"/etc/ssl/beckon.example.com", filepath.Join(s.dir, "site"), "/etc/ssl/beckon-ca.crt", filepath.Join(s.dir, "ca.crt"),
		"beckon.example.com:443", net.JoinHostPort(s.Net.GatewayIP, port), "control.internal:8443", s.Cluster.AgentAddr,
	).Replace(m[1])
}

// StartReverseProxies starts the proxies that stand before the server.
func (s *Env) StartReverseProxies() {
	own, err := os.ReadFile(filepath.Join(s.Cluster.DataDir, "ca.crt"))
	s.mustBe(err)
	s.write("ca.crt", string(own))
	s.stand("443", "haproxy", "-db", "-f", s.write("haproxy.cfg", s.documented("HAProxy, which passes TLS on", "443")))
	s.stand("8001", "nginx", "-p", s.dir, "-e", "nginx.log", "-c", s.write("nginx.conf", fmt.Sprintf(`
daemon off;
pid %[1]s/nginx.pid;
load_module %[2]s;
events {}
%[3]s
http {
	access_log off;
	client_body_temp_path %[1]s/bodies;
	proxy_temp_path %[1]s/answers;
	fastcgi_temp_path %[1]s/f;
	uwsgi_temp_path %[1]s/u;
	scgi_temp_path %[1]s/s;
	%[4]s
}`, s.dir, nginxStream, s.documented("nginx, which passes TLS on", "8004"), s.documented("nginx, which opens TLS", "8001"))))
	s.stand("8002", "caddy", "run", "--adapter", "caddyfile", "--config",
		s.write("Caddyfile", "{\n\tadmin off\n\tauto_https disable_redirects\n\tdefault_bind "+s.Net.GatewayIP+"\n}\n"+s.documented("Caddy, which opens TLS", "8002")))
	s.stand("8003", "apache2", "-D", "FOREGROUND", "-f", s.write("apache.conf", fmt.Sprintf(`
ServerRoot /usr/lib/apache2
LoadModule mpm_event_module modules/mod_mpm_event.so
LoadModule authz_core_module modules/mod_authz_core.so
LoadModule ssl_module modules/mod_ssl.so
LoadModule proxy_module modules/mod_proxy.so
LoadModule proxy_http_module modules/mod_proxy_http.so
DefaultRuntimeDir %[1]s
PidFile %[1]s/apache.pid
ErrorLog /dev/stderr
User nobody
Group nogroup
ServerName site
Listen %[2]s:8003
%[3]s`, s.dir, s.Net.GatewayIP, s.documented("Apache, which opens TLS", "8003"))))
}

// StartConnectProxy stands one of our own at the gate of the campus.
func (s *Env) StartConnectProxy(g *connectproxy.Proxy) (url string) {
	s.t.Helper()
	l, err := net.Listen("tcp", s.Net.GatewayIP+":0")
	s.mustBe(err)
	if g.Dial == nil {
		g.Dial = s.DialServer
	}
	far := &http.Server{Handler: g}
	go far.Serve(l)
	s.t.Cleanup(func() {
		far.Close()
		g.CloseTunnels()
	})
	return "http://" + l.Addr().String()
}

func (s *Env) DialServer(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, s.Cluster.AgentAddr)
}
