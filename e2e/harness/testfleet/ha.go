package testfleet

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/postgres"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
)

// HAConfig makes a [Fleet] run two servers, which share a PostgreSQL database and a
// storage directory.
type HAConfig struct {
	// LoadBalancer is the mode of the HAProxy that listens on the fleet's addresses.
	// If it is empty, the first server listens on them.
	LoadBalancer haproxy.Mode
	// Database is the URL of an empty database. By default, the fleet starts its
	// own PostgreSQL server.
	Database string
}

// HAFromEnv returns the default for [Config.HA]. $BECKON_TEST_HA selects the load
// balancer's mode, "passthrough" or "termination". If it is unset, HAFromEnv returns
// nil, which means a single server.
func HAFromEnv() *HAConfig {
	if mode := os.Getenv("BECKON_TEST_HA"); mode != "" {
		return &HAConfig{LoadBalancer: haproxy.Mode(mode)}
	}
	return nil
}

// Server is one of a fleet's server processes.
type Server struct {
	Name         string
	DataDir      string
	KeyFile      string // the server's own copy of the secret key
	AgentAddr    string
	OperatorAddr string
	Env          []string // takes precedence over the fleet's
	Process      *proc.Process
}

func (s *Server) addrs() haproxy.Addrs {
	return haproxy.Addrs{Agents: s.AgentAddr, Operators: s.OperatorAddr}
}

// setUpHA creates the database and configures the servers and the load balancer.
func (f *Fleet) setUpHA() {
	f.t.Helper()
	database := f.HA.Database
	if database == "" {
		f.Postgres = postgres.New(f.t)
		database = f.Postgres.URL
	}
	f.StorageDir = f.t.TempDir()
	f.secretKey = NewSecretKey()
	locations := []string{"BECKON_DATABASE=" + database, "BECKON_STORAGE=" + f.StorageDir}
	f.sharedEnv = append(locations, "BECKON_AGENT_URL=https://"+f.AgentAddr, "BECKON_SHUTDOWN_DELAY=0s")

	a, b := f.NewServer("a"), f.NewServer("b")
	a.DataDir, f.MaintenanceEnv = f.DataDir, slices.Concat(locations, a.Env)
	if f.HA.LoadBalancer == "" {
		a.AgentAddr, a.OperatorAddr = f.AgentAddr, f.OperatorAddr
		return
	}
	f.LoadBalancer = haproxy.New(f.t, haproxy.Config{
		Mode: f.HA.LoadBalancer, Listen: haproxy.Addrs{Agents: f.AgentAddr, Operators: f.OperatorAddr},
		A: a.addrs(), B: b.addrs(), FleetCA: filepath.Join(a.DataDir, "ca.crt"),
	})
	f.t.Cleanup(f.expectBalanced)
	f.sharedEnv = append(f.sharedEnv, "BECKON_TRUSTED_PROXIES=127.0.0.1")
	if f.HA.LoadBalancer == haproxy.Termination {
		f.sharedEnv = append(f.sharedEnv, "BECKON_ALLOW_SIGNED=true")
		f.ProxyCA = f.LoadBalancer.Certificate
	}
	f.URL, f.transport = f.operatorClient(f.OperatorAddr, f.LoadBalancer.Certificate, "")
}

// NewSecretKey returns the contents of a new secret key file.
func NewSecretKey() []byte {
	key := make([]byte, 32)
	rand.Read(key)
	return []byte(base64.StdEncoding.EncodeToString(key) + "\n")
}

// NewServer adds a server with an empty data directory to [Fleet.Servers], without
// starting it. The load balancer sends requests only to the first two servers.
func (f *Fleet) NewServer(name string) *Server {
	f.t.Helper()
	dir := f.t.TempDir()
	host, _, _ := net.SplitHostPort(f.OperatorAddr)
	s := &Server{
		Name: name, DataDir: filepath.Join(dir, "data"), KeyFile: filepath.Join(dir, "secret.key"),
		AgentAddr: proc.FreeAddr(f.t), OperatorAddr: strings.Replace(proc.FreeAddr(f.t), "127.0.0.1", host, 1),
	}
	if err := os.WriteFile(s.KeyFile, f.secretKey, 0o600); err != nil {
		f.t.Fatal(err)
	}
	s.Env = []string{"BECKON_SECRET_KEY_FILE=" + s.KeyFile, "BECKON_SERVER_NAME=" + name}
	f.Servers = append(f.Servers, s)
	f.t.Cleanup(func() { f.stop(s.Process) }) // before its directory is removed
	return s
}

// StartServer starts one of [Fleet.Servers] and waits until it is ready and the load
// balancer, if any, routes requests to it.
func (f *Fleet) StartServer(s *Server) {
	f.t.Helper()
	f.runServer(s)
	f.waitUntilReady(s.Process, func() *Fleet { return f.Via(s) })
	if f.LoadBalancer != nil && slices.Index(f.Servers, s) < 2 {
		f.LoadBalancer.WaitForServer(s.Name)
	}
}

// RunServerUntilExit is like [Fleet.RunUntilExit] for one of [Fleet.Servers].
func (f *Fleet) RunServerUntilExit(s *Server) (code int, stderr string) {
	f.t.Helper()
	f.runServer(s)
	return f.waitForExit(s.Process)
}

func (f *Fleet) runServer(s *Server) {
	f.t.Helper()
	s.Process = f.run(s)
	f.ServerProcess = f.Servers[0].Process
}

// Via returns a shallow copy of f that bypasses the load balancer. Requests sent with
// the copy, and nodes joined with it, reach only s. Do not use the copy to start or
// stop servers.
func (f *Fleet) Via(s *Server) *Fleet {
	view := *f
	view.AgentAddr, view.OperatorAddr, view.joinURL = s.AgentAddr, s.OperatorAddr, "https://"+s.AgentAddr
	view.URL, view.transport = f.operatorClient(s.OperatorAddr, filepath.Join(s.DataDir, "ca.crt"), api.ServerName)
	return &view
}

// operatorClient returns the base URL and transport for an operator API, which uses TLS
// unless addr is a loopback address.
func (f *Fleet) operatorClient(addr, caFile, serverName string) (url string, _ *http.Transport) {
	if strings.HasPrefix(addr, "127.") {
		return "http://" + addr, f.transport
	}
	roots := x509.NewCertPool()
	if ca, err := os.ReadFile(caFile); err == nil { // a server writes it as it starts
		roots.AppendCertsFromPEM(ca)
	}
	return "https://" + addr, &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: serverName}, DisableKeepAlives: true,
	}
}

// expectBalanced fails the test if an HAProxy backend sent at least four requests,
// all of them to the same server.
func (f *Fleet) expectBalanced() {
	for _, backend := range []string{haproxy.Agents, haproxy.Operators} {
		a, b := f.LoadBalancer.Requests(backend, "a"), f.LoadBalancer.Requests(backend, "b")
		f.t.Logf("backend %s sent %d requests to server a and %d to server b", backend, a, b)
		if a+b >= 4 && min(a, b) == 0 {
			f.t.Errorf("backend %s used only one server", backend)
		}
	}
}
