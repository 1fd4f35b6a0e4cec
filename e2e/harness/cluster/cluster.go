// Package cluster runs a test fleet: a server and its agents, as child processes of
// a test. With [HAConfig], it runs two servers instead. Despite its name, it is
// unrelated to Kubernetes clusters; for those, see package kube.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/postgres"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Config configures a [Cluster].
type Config struct {
	BinDir       string    // directory that contains the binaries
	DataDir      string    // server data directory (default: temporary)
	StateRoot    string    // parent of the agents' state directories (default: temporary)
	AgentAddr    string    // listen address of the agent API, such as 127.0.0.1:8443
	OperatorAddr string    // listen address of the operator API
	Flags        []string  // additional server flags
	Env          []string  // additional environment of the server
	HA           *HAConfig // default: [HAFromEnv]
}

// Cluster is a test fleet, whose server can be killed and restarted.
type Cluster struct {
	Config
	URL           string        // base URL of the operator API
	Token         string        // admin token
	ServerProcess *proc.Process // with two servers, the first one
	StorageDir    string        // parent of the uploads and the registry

	// These fields are set only with [HAConfig].
	Servers        []*Server
	Postgres       *postgres.Server // nil with [HAConfig.Database]
	LoadBalancer   *haproxy.Proxy   // nil without [HAConfig.LoadBalancer]
	MaintenanceEnv []string         // environment for commands that take --data, such as beckon backup
	ProxyCA        string           // the --proxy-ca of agents if the load balancer terminates TLS

	t         testing.TB
	sharedEnv []string // environment common to all servers
	secretKey []byte
	joinURL   string // overrides the URL of join tokens
	logDir    string
	faultFile string // passed as BECKON_FAULT
	starts    int
	transport *http.Transport
}

// New returns a cluster whose server is not started. The server is stopped when
// the test ends.
func New(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	if cfg.DataDir == "" {
		cfg.DataDir = filepath.Join(t.TempDir(), "data")
	}
	cfg.HA = cmp.Or(cfg.HA, HAFromEnv())
	c := &Cluster{
		Config:     cfg,
		StorageDir: cfg.DataDir,
		URL:        "http://" + cfg.OperatorAddr,
		t:          t,
		logDir:     t.TempDir(),
		transport:  &http.Transport{},
	}
	c.faultFile = filepath.Join(c.logDir, "server.fault")
	if cfg.HA != nil {
		c.setUpHA()
	}
	t.Cleanup(func() {
		c.Stop()
		c.transport.CloseIdleConnections()
	})
	return c
}

// ForSubtest returns a view of a running cluster whose nodes, logs and failures
// belong to t. The view must not start or stop the server.
func (c *Cluster) ForSubtest(t testing.TB) *Cluster {
	view := *c
	view.t, view.logDir = t, t.TempDir()
	return &view
}

var tokenLine = regexp.MustCompile(`(?m)^operator token: (\S+)$`)

// Start starts the server, or each of [Cluster.Servers] that is not running, and waits
// until it is ready. It passes crashPoint, which may be empty, to [Cluster.CrashAt].
func (c *Cluster) Start(crashPoint string) {
	c.t.Helper()
	c.CrashAt(crashPoint)
	if c.HA == nil {
		c.ServerProcess = c.run(c.onlyServer())
		c.waitUntilReady(c.ServerProcess, func() *Cluster { return c })
	}
	for _, s := range c.Servers {
		if s.Process == nil || !s.Process.Running() {
			c.StartServer(s)
		}
	}
}

// onlyServer describes the server of a cluster without [HAConfig].
func (c *Cluster) onlyServer() *Server {
	return &Server{DataDir: c.DataDir, AgentAddr: c.AgentAddr, OperatorAddr: c.OperatorAddr}
}

// waitUntilReady waits until the server process p is ready. view returns a
// Cluster that sends its requests to that server.
func (c *Cluster) waitUntilReady(p *proc.Process, view func() *Cluster) {
	c.t.Helper()
	wait.For(c.t, "the server", func() error {
		if !p.Running() {
			c.t.Fatalf("server exited during startup:\n%s", p.Stderr())
		}
		_, err := Call(view(), api.Readyz, api.HealthRequest{})
		return err
	})
	if m := tokenLine.FindStringSubmatch(p.Stdout()); m != nil {
		c.Token = m[1]
	}
}

// CrashAt makes the server kill itself the next time it reaches the named crash
// point. An empty name disables crashing.
func (c *Cluster) CrashAt(point string) {
	c.t.Helper()
	writeCrashPoint(c.t, c.faultFile, point)
}

func writeCrashPoint(t testing.TB, faultFile, point string) {
	t.Helper()
	err := os.WriteFile(faultFile+".new", []byte(point), 0o600)
	if err == nil {
		err = os.Rename(faultFile+".new", faultFile) // atomic, because the process may be reading it
	}
	if err != nil {
		t.Fatal(err)
	}
}

// RunUntilExit runs a server that is expected to fail at startup.
func (c *Cluster) RunUntilExit() (code int, stderr string) {
	c.t.Helper()
	c.ServerProcess = c.run(c.onlyServer())
	return c.waitForExit(c.ServerProcess)
}

func (c *Cluster) waitForExit(p *proc.Process) (code int, stderr string) {
	c.t.Helper()
	code, err := p.Wait(wait.Timeout)
	if err != nil {
		c.t.Fatal(err)
	}
	return code, p.Stderr()
}

func (c *Cluster) run(s *Server) *proc.Process {
	c.t.Helper()
	c.starts++
	defaults := []string{"BECKON_NO_RESOLVE_IMAGES=1", "BECKON_AGENT_BINARIES=none"}
	env := slices.Concat(defaults, c.sharedEnv, c.Env, s.Env) // the last value takes precedence
	p, err := proc.Start(proc.Spec{
		Name: fmt.Sprintf("server-%d%s", c.starts, s.Name), LogDir: c.logDir, Path: filepath.Join(c.BinDir, "beckon"),
		Args: append([]string{
			"server", "--data", s.DataDir, "--agent-listen", s.AgentAddr, "--operator-listen", s.OperatorAddr,
		}, c.Flags...),
		Env: append(proc.Environ(env...), "BECKON_FAULT="+c.faultFile),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

// Stop shuts the running servers down gracefully.
func (c *Cluster) Stop() {
	c.t.Helper()
	c.stop(c.ServerProcess)
	for _, s := range c.Servers {
		c.stop(s.Process)
	}
}

func (c *Cluster) stop(p *proc.Process) {
	c.t.Helper()
	if p == nil || !p.Running() {
		return
	}
	if code, err := p.Stop(); err != nil || code != 0 {
		c.t.Errorf("server exit code = %d (error: %v), want 0:\n%s", code, err, p.Stderr())
	}
}

// Logs returns the standard error of every server and agent process so far.
func (c *Cluster) Logs() string {
	var all strings.Builder
	files, err := fs.Glob(os.DirFS(c.logDir), "*.err")
	if err != nil {
		c.t.Fatal(err)
	}
	for _, file := range files {
		data, err := os.ReadFile(filepath.Join(c.logDir, file))
		if err != nil {
			c.t.Fatal(err)
		}
		fmt.Fprintf(&all, "== %s\n%s", file, data)
	}
	if c.LoadBalancer != nil {
		fmt.Fprintf(&all, "== HAProxy\n%s", c.LoadBalancer.Log())
	}
	return all.String()
}

// Call sends an operator API request with the admin token.
func Call[Req, Res any](c *Cluster, e api.Endpoint[Req, Res], req Req) (Res, error) {
	header := http.Header{"Authorization": {"Bearer " + c.Token}}
	return client.Call(context.Background(), client.New(c.URL, c.transport, header), e, req)
}

// Must is like [Call] but fails the test on error.
func Must[Req, Res any](c *Cluster, e api.Endpoint[Req, Res], req Req) Res {
	c.t.Helper()
	res, err := Call(c, e, req)
	if err != nil {
		c.t.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

// Node is a joined node whose agent process can be killed and restarted.
type Node struct {
	ID, Name  string
	State     string // the agent's state directory
	Process   *proc.Process
	Namespace Namespace // namespace to run the agent in; nil means the host's
	Env       []string  // additional environment of the agent
	Binary    string    // path of the agent's executable (default: the one in BinDir)

	cluster   *Cluster
	faultFile string
	starts    int
}

// A Namespace rewrites a command to run in other Linux namespaces.
type Namespace interface{ Enter(proc.Spec) proc.Spec }

// Labels are set on every node created by [Cluster.Join].
var Labels = api.Labels{"machine": "this"}

// Join joins this machine as a new, approved node without starting its agent.
// It passes flags to beckon-agent join.
func (c *Cluster) Join(name string, flags ...string) *Node {
	c.t.Helper()
	return c.JoinFrom(nil, nil, name, flags...)
}

// JoinFrom is like [Cluster.Join], but sets [Node.Namespace] and [Node.Env] first.
func (c *Cluster) JoinFrom(namespace Namespace, env []string, name string, flags ...string) *Node {
	c.t.Helper()
	token := Must(c, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: name, Labels: Labels, AllowMachineReuse: true, AutoApprove: true,
	})
	stateRoot := c.StateRoot
	if stateRoot == "" {
		stateRoot = c.t.TempDir()
	}
	n := &Node{ID: token.NodeID, Name: name, State: filepath.Join(stateRoot, name), cluster: c}
	n.Namespace, n.Env, n.faultFile = namespace, env, filepath.Join(c.logDir, name+".fault")
	n.join(token, flags...)
	return n
}

// Rejoin kills the agent and joins again as a new node that replaces the current
// one. It does not start the agent.
func (n *Node) Rejoin() {
	n.cluster.t.Helper()
	n.rejoin(api.CreateJoinTokenRequest{Replaces: n.ID})
}

// RejoinUnknown is like [Node.Rejoin] for a server that has no record of the node.
func (n *Node) RejoinUnknown() {
	n.cluster.t.Helper()
	n.rejoin(api.CreateJoinTokenRequest{Name: n.Name})
}

func (n *Node) rejoin(req api.CreateJoinTokenRequest) {
	n.cluster.t.Helper()
	n.Process.Kill()
	req.Labels, req.AllowMachineReuse, req.AutoApprove = Labels, true, true
	token := Must(n.cluster, api.CreateJoinToken, req)
	n.ID = token.NodeID
	n.join(token, "--rejoin")
}

func (n *Node) join(token api.CreatedJoinToken, flags ...string) {
	n.cluster.t.Helper()
	url := cmp.Or(n.cluster.joinURL, token.URL)
	args := []string{"join", "--no-run", "--url", url, "--token", token.Token, "--ca-sha256", token.CASHA256}
	if n.cluster.ProxyCA != "" && !slices.Contains(flags, "--proxy-ca") {
		args = append(args, "--proxy-ca", n.cluster.ProxyCA)
	}
	code, err := n.run("join", append(args, flags...)...).Wait(wait.Timeout)
	if err != nil || code != 0 {
		n.cluster.t.Fatalf("join: exit code %d, %v\n%s", code, err, n.Process.Stderr())
	}
}

// CrashAt is like [Cluster.CrashAt] for the agent.
func (n *Node) CrashAt(point string) {
	n.cluster.t.Helper()
	writeCrashPoint(n.cluster.t, n.faultFile, point)
}

// Start starts the agent and waits until the node is online. It passes
// crashPoint, which may be empty, to [Node.CrashAt].
func (n *Node) Start(crashPoint string) {
	n.cluster.t.Helper()
	n.CrashAt(crashPoint)
	n.starts++
	p := n.run(fmt.Sprintf("agent-%d", n.starts), "run")
	wait.For(n.cluster.t, "the agent", func() error {
		if !p.Running() {
			return nil // it may reach the crash point before it is online
		}
		node, err := Call(n.cluster, api.GetNode, api.NodeRequest{Node: n.ID})
		if err == nil && (node.Presence != api.Online || node.Hello == nil) {
			err = errors.New("node is " + string(node.Presence))
		}
		return err
	})
}

// StartNoWait starts the agent without waiting for the node to come online.
func (n *Node) StartNoWait() {
	n.cluster.t.Helper()
	n.starts++
	n.run(fmt.Sprintf("agent-%d", n.starts), "run")
}

func (n *Node) run(logName string, args ...string) *proc.Process {
	t := n.cluster.t
	t.Helper()
	spec := proc.Spec{
		Name: n.Name + "-" + logName, LogDir: n.cluster.logDir,
		Path: cmp.Or(n.Binary, filepath.Join(n.cluster.BinDir, "beckon-agent")),
		Args: append(args, "--state", n.State), Env: append(proc.Environ(n.Env...), "BECKON_FAULT="+n.faultFile),
	}
	if n.Namespace != nil {
		spec = n.Namespace.Enter(spec)
	}
	p, err := proc.Start(spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	n.Process = p
	return p
}

// RawCall sends an arbitrary, possibly malformed request to the operator API.
func RawCall(t *testing.T, c *Cluster, token, method, path, accept, body string) (status int, respBody []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), method, c.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{
		"Authorization": {"Bearer " + token},
		"Accept":        {accept},
		"Content-Type":  {"application/json"},
	}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if respBody, err = io.ReadAll(res.Body); err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, respBody
}

// JoinTokenIDs returns the set of all join token IDs on the server.
func JoinTokenIDs(c *Cluster) map[string]bool {
	all := map[string]bool{}
	for pageReq := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := Must(c, api.ListJoinTokens, api.ListJoinTokensRequest{PageRequest: pageReq})
		for _, token := range page.Items {
			all[token.ID] = true
		}
		if pageReq.After = page.Next; pageReq.After == "" {
			return all
		}
	}
}
