// Package proxyenv runs agents behind real proxies, and defines the proxy
// faults that the simulated and real-time tests share.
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
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Env is a server, a network namespace with no route to it, and the proxies
// that connect the two. File paths assume Debian's packages.
type Env struct {
	t         *testing.T
	Net       *netns.Namespace
	Fleet     *testfleet.Fleet
	dir       string // proxy configuration and logs; accessible to all users
	archiveID string // file ID of the test app
}

// nginxStreamModule is installed by the package libnginx-mod-stream.
const nginxStreamModule = "/usr/lib/nginx/modules/ngx_stream_module.so"

// New creates the namespace, starts the server and uploads a test app. It
// requires root and starts no proxies.
func New(t *testing.T) *Env {
	ns := netns.New(t)
	fleet := testfleet.New(t, testfleet.Config{
		BinDir:       suite.BinDir(t),
		AgentAddr:    ns.ExternalIP + ":8443",
		OperatorAddr: proc.FreeAddr(t),
		Flags:        []string{"--trusted-proxies", ns.ExternalIP},
	})
	fleet.Start("")
	env := Attach(t, ns, fleet)
	env.uploadApp()
	return env
}

// Attach is like [New] for an existing namespace and server, which must listen
// on port 8443 of ns.ExternalIP. It uploads no app for [Env.CheckRoute].
func Attach(t *testing.T, ns *netns.Namespace, fleet *testfleet.Fleet) *Env {
	dir, err := os.MkdirTemp("", "beckon-proxies-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	env := &Env{t: t, Net: ns, Fleet: fleet, dir: dir}
	env.must(os.Chmod(dir, 0o777))
	return env
}

func (env *Env) must(err error) {
	env.t.Helper()
	if err != nil {
		env.t.Fatal(err)
	}
}

func (env *Env) writeFile(name, text string) (path string) {
	env.t.Helper()
	path = filepath.Join(env.dir, name)
	env.must(os.WriteFile(path, []byte(text), 0o644))
	return path
}

// startProxy runs the named binary and waits until it accepts connections on
// the given port of the gateway address.
func (env *Env) startProxy(port, name string, args ...string) (address string) {
	env.t.Helper()
	testenv.Tools(env.t, name)
	p, err := proc.Start(proc.Spec{
		Name: name + port, LogDir: env.dir, Path: name, Args: args, Dir: env.dir, Env: proc.Environ("HOME=" + env.dir),
	})
	env.must(err)
	env.t.Cleanup(func() {
		if _, err := p.Stop(); err != nil {
			env.t.Error(err)
		}
		if env.t.Failed() {
			env.t.Logf("== %s\n%s%s", name, p.Stdout(), p.Stderr())
		}
	})
	address = net.JoinHostPort(env.Net.GatewayIP, port)
	wait.For(env.t, name, func() error {
		if !p.Running() {
			return errors.New("proxy exited: " + p.Stderr())
		}
		c, err := net.Dial("tcp", address)
		if err == nil {
			err = c.Close()
		}
		return err
	})
	return address
}

// CreateCertificate creates the self-signed certificate of the proxies that
// serve TLS and returns its path. Call it before starting them.
func (env *Env) CreateCertificate() (ca string) {
	env.t.Helper()
	testenv.Tools(env.t, "openssl")
	ca = filepath.Join(env.dir, "site.pem")
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", "ec",
		"-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=site",
		"-addext", "subjectAltName=IP:"+env.Net.GatewayIP,
		"-keyout", filepath.Join(env.dir, "site.key"), "-out", ca).CombinedOutput()
	if err != nil {
		env.t.Fatalf("openssl: %v\n%s", err, out)
	}
	env.must(os.Chmod(filepath.Join(env.dir, "site.key"), 0o644))
	return ca
}

// StartSquid starts Squid. Ports 3128 (HTTP) and 3130 (HTTPS) require a
// password and allow CONNECT to ports 443 and 8443. Port 3129 needs no password
// but allows only port 443. Call [Env.CreateCertificate] first.
func (env *Env) StartSquid() {
	hash, err := exec.Command("openssl", "passwd", "-apr1", "p@ss word").Output()
	env.must(err)
	users := env.writeFile("users", "node:"+string(hash))
	env.startProxy("3128", "squid", "-N", "-f", env.writeFile("squid.conf", fmt.Sprintf(`
http_port %[1]s:3128
http_port %[1]s:3129
https_port %[1]s:3130 tls-cert=%[3]s/site.pem tls-key=%[3]s/site.key
auth_param basic program /usr/lib/squid/basic_ncsa_auth %[2]s
auth_param basic children 1
acl authenticated proxy_auth REQUIRED
acl restricted_listener localport 3129
acl default_port port 443
acl server_ports port 443 8443
http_access deny restricted_listener !default_port
http_access deny !server_ports
http_access allow restricted_listener
http_access allow authenticated
http_access deny all
cache deny all
access_log none
cache_log stdio:%[3]s/squid.log
pid_filename none
pinger_enable off
shutdown_lifetime 0 seconds
`, env.Net.GatewayIP, users, env.dir)))
}

// StartTinyproxy starts Tinyproxy on port 8888.
func (env *Env) StartTinyproxy() {
	env.startProxy("8888", "tinyproxy", "-d", "-c", env.writeFile("tinyproxy.conf", fmt.Sprintf(`
Port 8888
Listen %s
Timeout 600
ConnectPort 8443
`, env.Net.GatewayIP)))
}

// StartMicrosocks starts a password-protected SOCKS5 proxy on port 1080.
func (env *Env) StartMicrosocks() {
	env.startProxy("1080", "microsocks", "-i", env.Net.GatewayIP, "-p", "1080", "-u", "node", "-P", "p@ss word")
}

// StartMitmproxy starts mitmproxy on port 8080 and, with Squid as its upstream,
// on port 8081. It returns the path of mitmproxy's CA certificate.
func (env *Env) StartMitmproxy() (ca string) {
	for port, mode := range map[string][]string{
		"8080": nil,
		"8081": {"--mode", "upstream:http://" + env.Net.GatewayIP + ":3128", "--upstream-auth", "node:p@ss word"},
	} {
		args := append(mode, "--listen-host", env.Net.GatewayIP, "--listen-port", port,
			"--ssl-insecure", "--quiet", "--set", "confdir="+env.dir)
		env.startProxy(port, "mitmdump", args...)
	}
	return filepath.Join(env.dir, "mitmproxy-ca-cert.pem")
}

// documentedConfig returns the code block marked "config: NAME" in
// docs/proxies.md, with the example addresses and paths replaced by real ones.
func (env *Env) documentedConfig(name, port string) string {
	env.t.Helper()
	config := markdown.Document(repofile.Read(env.t, "docs/proxies.md")).Block("config: " + name)
	if config == "" {
		env.t.Fatalf("docs/proxies.md has no block marked <!-- config: %s -->", name)
	}
	return strings.NewReplacer(
		"/etc/ssl/beckon.example.com", filepath.Join(env.dir, "site"),
		"/etc/ssl/beckon-ca.crt", filepath.Join(env.dir, "ca.crt"),
		"beckon.example.com:443", net.JoinHostPort(env.Net.GatewayIP, port),
		"control.internal:8443", env.Fleet.AgentAddr,
	).Replace(config) + "\n"
}

// StartReverseProxies starts HAProxy (port 443) and nginx (8004) with TLS
// passthrough, and nginx (8001), Caddy (8002) and Apache (8003) with TLS
// termination.
func (env *Env) StartReverseProxies() {
	if _, err := os.Stat(nginxStreamModule); err != nil {
		testenv.SkipOrFailInCI(env.t, "the nginx stream module is required: install libnginx-mod-stream")
	}
	fleetCA, err := os.ReadFile(filepath.Join(env.Fleet.DataDir, "ca.crt"))
	env.must(err)
	env.writeFile("ca.crt", string(fleetCA))
	env.startProxy("443", "haproxy", "-db", "-f", env.writeFile("haproxy.cfg", env.documentedConfig("haproxy", "443")))
	env.startProxy("8001", "nginx", "-p", env.dir, "-e", "nginx.log", "-c", env.writeFile("nginx.conf", fmt.Sprintf(`
daemon off;
pid %[1]s/nginx.pid;
load_module %[2]s;
events {}
%[3]s
http {
	access_log off;
	client_body_temp_path %[1]s/bodies;
	proxy_temp_path %[1]s/responses;
	fastcgi_temp_path %[1]s/f;
	uwsgi_temp_path %[1]s/u;
	scgi_temp_path %[1]s/s;
	%[4]s
}`, env.dir, nginxStreamModule, env.documentedConfig("nginx-passthrough", "8004"),
		env.documentedConfig("nginx", "8001"))))
	caddyOptions := "{\n\tadmin off\n\tauto_https disable_redirects\n\tdefault_bind " + env.Net.GatewayIP + "\n}\n"
	caddyfile := env.writeFile("Caddyfile", caddyOptions+env.documentedConfig("caddy", "8002"))
	env.startProxy("8002", "caddy", "run", "--adapter", "caddyfile", "--config", caddyfile)
	env.startProxy("8003", "apache2", "-D", "FOREGROUND", "-f", env.writeFile("apache.conf", fmt.Sprintf(`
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
%[3]s`, env.dir, env.Net.GatewayIP, env.documentedConfig("apache", "8003"))))
}

// StartConnectProxy serves proxy on the gateway address and returns its URL.
func (env *Env) StartConnectProxy(proxy *connectproxy.Proxy) (url string) {
	env.t.Helper()
	l, err := net.Listen("tcp", env.Net.GatewayIP+":0")
	env.must(err)
	srv := &http.Server{Handler: proxy}
	go srv.Serve(l)
	env.t.Cleanup(func() {
		srv.Close()
		proxy.CloseTunnels()
	})
	return "http://" + l.Addr().String()
}

// DialServer connects to the server's agent listener, ignoring the address.
func (env *Env) DialServer(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, env.Fleet.AgentAddr)
}
