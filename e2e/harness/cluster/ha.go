package cluster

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

// HAConfig makes a [Cluster] run two servers, which share a PostgreSQL database and a
// storage directory.
type HAConfig struct {
	// LoadBalancer is the mode of the HAProxy that listens on the cluster's addresses.
	// If it is empty, the first server listens on them.
	LoadBalancer haproxy.Mode
	// Database is the URL of an empty database. By default, the cluster starts its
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

// Server is one of a cluster's server processes.
type Server struct {
	Name         string
	DataDir      string
	KeyFile      string // the server's own copy of the secret key
	AgentAddr    string
	OperatorAddr string
	Env          []string // takes precedence over the cluster's
	Process      *proc.Process
}

func (s *Server) addrs() haproxy.Addrs {
	return haproxy.Addrs{Agents: s.AgentAddr, Operators: s.OperatorAddr}
}

// setUpHA creates the database and configures the servers and the load balancer.
func (c *Cluster) setUpHA() {
	c.t.Helper()
	database := c.HA.Database
	if database == "" {
		c.Postgres = postgres.New(c.t)
		database = c.Postgres.URL
	}
	c.StorageDir = c.t.TempDir()
	c.secretKey = NewSecretKey()
	locations := []string{"BECKON_DATABASE=" + database, "BECKON_STORAGE=" + c.StorageDir}
	c.sharedEnv = append(locations, "BECKON_AGENT_URL=https://"+c.AgentAddr, "BECKON_SHUTDOWN_DELAY=0s")

	a, b := c.NewServer("a"), c.NewServer("b")
	a.DataDir, c.MaintenanceEnv = c.DataDir, slices.Concat(locations, a.Env)
	if c.HA.LoadBalancer == "" {
		a.AgentAddr, a.OperatorAddr = c.AgentAddr, c.OperatorAddr
		return
	}
	c.LoadBalancer = haproxy.New(c.t, haproxy.Config{
		Mode: c.HA.LoadBalancer, Listen: haproxy.Addrs{Agents: c.AgentAddr, Operators: c.OperatorAddr},
		A: a.addrs(), B: b.addrs(), FleetCA: filepath.Join(a.DataDir, "ca.crt"),
	})
	c.t.Cleanup(c.expectBalanced)
	c.sharedEnv = append(c.sharedEnv, "BECKON_TRUSTED_PROXIES=127.0.0.1")
	if c.HA.LoadBalancer == haproxy.Termination {
		c.sharedEnv = append(c.sharedEnv, "BECKON_ALLOW_SIGNED=true")
		c.ProxyCA = c.LoadBalancer.Certificate
	}
	c.URL, c.transport = c.operatorClient(c.OperatorAddr, c.LoadBalancer.Certificate, "")
}

// NewSecretKey returns the contents of a new secret key file.
func NewSecretKey() []byte {
	key := make([]byte, 32)
	rand.Read(key)
	return []byte(base64.StdEncoding.EncodeToString(key) + "\n")
}

// NewServer adds a server with an empty data directory to [Cluster.Servers], without
// starting it. The load balancer sends requests only to the first two servers.
func (c *Cluster) NewServer(name string) *Server {
	c.t.Helper()
	dir := c.t.TempDir()
	host, _, _ := net.SplitHostPort(c.OperatorAddr)
	s := &Server{
		Name: name, DataDir: filepath.Join(dir, "data"), KeyFile: filepath.Join(dir, "secret.key"),
		AgentAddr: proc.FreeAddr(c.t), OperatorAddr: strings.Replace(proc.FreeAddr(c.t), "127.0.0.1", host, 1),
	}
	if err := os.WriteFile(s.KeyFile, c.secretKey, 0o600); err != nil {
		c.t.Fatal(err)
	}
	s.Env = []string{"BECKON_SECRET_KEY_FILE=" + s.KeyFile, "BECKON_SERVER_NAME=" + name}
	c.Servers = append(c.Servers, s)
	c.t.Cleanup(func() { c.stop(s.Process) }) // before its directory is removed
	return s
}

// StartServer starts one of [Cluster.Servers] and waits until it receives requests.
func (c *Cluster) StartServer(s *Server) {
	c.t.Helper()
	c.runServer(s)
	c.waitUntilReady(s.Process, func() *Cluster { return c.Via(s) })
	if c.LoadBalancer != nil && slices.Index(c.Servers, s) < 2 {
		c.LoadBalancer.WaitForServer(s.Name)
	}
}

// RunServerUntilExit is like [Cluster.RunUntilExit] for one of [Cluster.Servers].
func (c *Cluster) RunServerUntilExit(s *Server) (code int, stderr string) {
	c.t.Helper()
	c.runServer(s)
	return c.waitForExit(s.Process)
}

func (c *Cluster) runServer(s *Server) {
	c.t.Helper()
	s.Process = c.run(s)
	c.ServerProcess = c.Servers[0].Process
}

// Via returns a view of the cluster that bypasses the load balancer: its requests, and
// the nodes that it joins, reach only s. The view must not start or stop servers.
func (c *Cluster) Via(s *Server) *Cluster {
	view := *c
	view.AgentAddr, view.OperatorAddr, view.joinURL = s.AgentAddr, s.OperatorAddr, "https://"+s.AgentAddr
	view.URL, view.transport = c.operatorClient(s.OperatorAddr, filepath.Join(s.DataDir, "ca.crt"), api.ServerName)
	return &view
}

// operatorClient returns the base URL and transport for an operator API, which uses TLS
// unless addr is a loopback address.
func (c *Cluster) operatorClient(addr, caFile, serverName string) (url string, _ *http.Transport) {
	if strings.HasPrefix(addr, "127.") {
		return "http://" + addr, c.transport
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
func (c *Cluster) expectBalanced() {
	for _, backend := range []string{haproxy.Agents, haproxy.Operators} {
		a, b := c.LoadBalancer.Requests(backend, "a"), c.LoadBalancer.Requests(backend, "b")
		c.t.Logf("backend %s sent %d requests to server a and %d to server b", backend, a, b)
		if a+b >= 4 && min(a, b) == 0 {
			c.t.Errorf("backend %s used only one server", backend)
		}
	}
}
