// Package testfleet runs a test fleet: a server and its agents, as child processes
// of a test. With [HAConfig], it runs two servers instead.
package testfleet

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

// Config configures a [Fleet].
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

// Fleet is a test fleet, whose server can be killed and restarted.
type Fleet struct {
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

// New returns a fleet whose server is not started. The server is stopped when
// the test ends.
func New(t testing.TB, cfg Config) *Fleet {
	t.Helper()
	if cfg.DataDir == "" {
		cfg.DataDir = filepath.Join(t.TempDir(), "data")
	}
	cfg.HA = cmp.Or(cfg.HA, HAFromEnv())
	f := &Fleet{
		Config:     cfg,
		StorageDir: cfg.DataDir,
		URL:        "http://" + cfg.OperatorAddr,
		t:          t,
		logDir:     t.TempDir(),
		transport:  &http.Transport{},
	}
	f.faultFile = filepath.Join(f.logDir, "server.fault")
	if cfg.HA != nil {
		f.setUpHA()
	}
	t.Cleanup(func() {
		f.Stop()
		f.transport.CloseIdleConnections()
	})
	return f
}

// ForSubtest returns a copy of a running fleet that shares its server but reports
// failures to t. Nodes that join through the copy, and their logs, are cleaned up when
// t ends. Do not use the copy to start or stop the server.
func (f *Fleet) ForSubtest(t testing.TB) *Fleet {
	view := *f
	view.t, view.logDir = t, t.TempDir()
	return &view
}

var tokenLine = regexp.MustCompile(`(?m)^operator token: (\S+)$`)

// Start starts the server, or each of [Fleet.Servers] that is not running, and waits
// until it is ready. It passes crashPoint, which may be empty, to [Fleet.CrashAt].
func (f *Fleet) Start(crashPoint string) {
	f.t.Helper()
	f.CrashAt(crashPoint)
	if f.HA == nil {
		f.ServerProcess = f.run(f.onlyServer())
		f.waitUntilReady(f.ServerProcess, func() *Fleet { return f })
	}
	for _, s := range f.Servers {
		if s.Process == nil || !s.Process.Running() {
			f.StartServer(s)
		}
	}
}

// onlyServer describes the server of a fleet without [HAConfig].
func (f *Fleet) onlyServer() *Server {
	return &Server{DataDir: f.DataDir, AgentAddr: f.AgentAddr, OperatorAddr: f.OperatorAddr}
}

// waitUntilReady waits until the server process p is ready. view returns a
// Fleet that sends its requests to that server.
func (f *Fleet) waitUntilReady(p *proc.Process, view func() *Fleet) {
	f.t.Helper()
	wait.For(f.t, "the server", func() error {
		if !p.Running() {
			f.t.Fatalf("server exited during startup:\n%s", p.Stderr())
		}
		_, err := Call(view(), api.Readyz, api.HealthRequest{})
		return err
	})
	if m := tokenLine.FindStringSubmatch(p.Stdout()); m != nil {
		f.Token = m[1]
	}
}

// CrashAt makes the server kill itself the next time it reaches the named crash
// point. An empty name disables crashing.
func (f *Fleet) CrashAt(point string) {
	f.t.Helper()
	writeCrashPoint(f.t, f.faultFile, point)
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
func (f *Fleet) RunUntilExit() (code int, stderr string) {
	f.t.Helper()
	f.ServerProcess = f.run(f.onlyServer())
	return f.waitForExit(f.ServerProcess)
}

func (f *Fleet) waitForExit(p *proc.Process) (code int, stderr string) {
	f.t.Helper()
	code, err := p.Wait(wait.Timeout)
	if err != nil {
		f.t.Fatal(err)
	}
	return code, p.Stderr()
}

func (f *Fleet) run(s *Server) *proc.Process {
	f.t.Helper()
	f.starts++
	defaults := []string{"BECKON_NO_RESOLVE_IMAGES=1", "BECKON_AGENT_BINARIES=none"}
	env := slices.Concat(defaults, f.sharedEnv, f.Env, s.Env) // the last value takes precedence
	p, err := proc.Start(proc.Spec{
		Name: fmt.Sprintf("server-%d%s", f.starts, s.Name), LogDir: f.logDir, Path: filepath.Join(f.BinDir, "beckon"),
		Args: append([]string{
			"server", "--data", s.DataDir, "--agent-listen", s.AgentAddr, "--operator-listen", s.OperatorAddr,
		}, f.Flags...),
		Env: append(proc.Environ(env...), "BECKON_FAULT="+f.faultFile),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return p
}

// Stop shuts the running servers down gracefully.
func (f *Fleet) Stop() {
	f.t.Helper()
	f.stop(f.ServerProcess)
	for _, s := range f.Servers {
		f.stop(s.Process)
	}
}

func (f *Fleet) stop(p *proc.Process) {
	f.t.Helper()
	if p == nil || !p.Running() {
		return
	}
	if code, err := p.Stop(); err != nil || code != 0 {
		f.t.Errorf("server exit code = %d (error: %v), want 0:\n%s", code, err, p.Stderr())
	}
}

// Logs returns the standard error of every server and agent process so far.
func (f *Fleet) Logs() string {
	var all strings.Builder
	files, err := fs.Glob(os.DirFS(f.logDir), "*.err")
	if err != nil {
		f.t.Fatal(err)
	}
	for _, file := range files {
		data, err := os.ReadFile(filepath.Join(f.logDir, file))
		if err != nil {
			f.t.Fatal(err)
		}
		fmt.Fprintf(&all, "== %s\n%s", file, data)
	}
	if f.LoadBalancer != nil {
		fmt.Fprintf(&all, "== HAProxy\n%s", f.LoadBalancer.Log())
	}
	return all.String()
}

// Call sends an operator API request with the admin token.
func Call[Req, Res any](f *Fleet, e api.Endpoint[Req, Res], req Req) (Res, error) {
	header := http.Header{"Authorization": {"Bearer " + f.Token}}
	return client.Call(context.Background(), client.New(f.URL, f.transport, header), e, req)
}

// Must is like [Call] but fails the test on error.
func Must[Req, Res any](f *Fleet, e api.Endpoint[Req, Res], req Req) Res {
	f.t.Helper()
	res, err := Call(f, e, req)
	if err != nil {
		f.t.Fatalf("%s %s: %v", e.Method, e.Path, err)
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

	fleet     *Fleet
	faultFile string
	starts    int
}

// A Namespace rewrites a command to run in other Linux namespaces.
type Namespace interface{ Enter(proc.Spec) proc.Spec }

// Labels are set on every node created by [Fleet.Join].
var Labels = api.Labels{"machine": "this"}

// Join joins this machine as a new, approved node without starting its agent.
// It passes flags to beckon-agent join.
func (f *Fleet) Join(name string, flags ...string) *Node {
	f.t.Helper()
	return f.JoinFrom(nil, nil, name, flags...)
}

// JoinFrom is like [Fleet.Join], but sets [Node.Namespace] and [Node.Env] first.
func (f *Fleet) JoinFrom(namespace Namespace, env []string, name string, flags ...string) *Node {
	f.t.Helper()
	token := Must(f, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: name, Labels: Labels, AllowMachineReuse: true, AutoApprove: true,
	})
	stateRoot := f.StateRoot
	if stateRoot == "" {
		stateRoot = f.t.TempDir()
	}
	n := &Node{ID: token.NodeID, Name: name, State: filepath.Join(stateRoot, name), fleet: f}
	n.Namespace, n.Env, n.faultFile = namespace, env, filepath.Join(f.logDir, name+".fault")
	n.join(token, flags...)
	return n
}

// Rejoin kills the agent and joins again as a new node that replaces the current
// one. It does not start the agent.
func (n *Node) Rejoin() {
	n.fleet.t.Helper()
	n.rejoin(api.CreateJoinTokenRequest{Replaces: n.ID})
}

// RejoinUnknown is like [Node.Rejoin] for a server that has no record of the node.
func (n *Node) RejoinUnknown() {
	n.fleet.t.Helper()
	n.rejoin(api.CreateJoinTokenRequest{Name: n.Name})
}

func (n *Node) rejoin(req api.CreateJoinTokenRequest) {
	n.fleet.t.Helper()
	n.Process.Kill()
	req.Labels, req.AllowMachineReuse, req.AutoApprove = Labels, true, true
	token := Must(n.fleet, api.CreateJoinToken, req)
	n.ID = token.NodeID
	n.join(token, "--rejoin")
}

func (n *Node) join(token api.CreatedJoinToken, flags ...string) {
	n.fleet.t.Helper()
	url := cmp.Or(n.fleet.joinURL, token.URL)
	args := []string{"join", "--no-run", "--url", url, "--token", token.Token, "--ca-sha256", token.CASHA256}
	if n.fleet.ProxyCA != "" && !slices.Contains(flags, "--proxy-ca") {
		args = append(args, "--proxy-ca", n.fleet.ProxyCA)
	}
	code, err := n.run("join", append(args, flags...)...).Wait(wait.Timeout)
	if err != nil || code != 0 {
		n.fleet.t.Fatalf("join: exit code %d, %v\n%s", code, err, n.Process.Stderr())
	}
}

// CrashAt is like [Fleet.CrashAt] for the agent.
func (n *Node) CrashAt(point string) {
	n.fleet.t.Helper()
	writeCrashPoint(n.fleet.t, n.faultFile, point)
}

// Start starts the agent and waits until the node is online. It passes
// crashPoint, which may be empty, to [Node.CrashAt].
func (n *Node) Start(crashPoint string) {
	n.fleet.t.Helper()
	n.CrashAt(crashPoint)
	n.starts++
	p := n.run(fmt.Sprintf("agent-%d", n.starts), "run")
	wait.For(n.fleet.t, "the agent", func() error {
		if !p.Running() {
			return nil // it may reach the crash point before it is online
		}
		node, err := Call(n.fleet, api.GetNode, api.NodeRequest{Node: n.ID})
		if err == nil && (node.Presence != api.Online || node.Hello == nil) {
			err = errors.New("node is " + string(node.Presence))
		}
		return err
	})
}

// StartNoWait starts the agent without waiting for the node to come online.
func (n *Node) StartNoWait() {
	n.fleet.t.Helper()
	n.starts++
	n.run(fmt.Sprintf("agent-%d", n.starts), "run")
}

func (n *Node) run(logName string, args ...string) *proc.Process {
	t := n.fleet.t
	t.Helper()
	spec := proc.Spec{
		Name: n.Name + "-" + logName, LogDir: n.fleet.logDir,
		Path: cmp.Or(n.Binary, filepath.Join(n.fleet.BinDir, "beckon-agent")),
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
func RawCall(t *testing.T, f *Fleet, token, method, path, accept, body string) (status int, respBody []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), method, f.URL+path, strings.NewReader(body))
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
func JoinTokenIDs(f *Fleet) map[string]bool {
	all := map[string]bool{}
	for pageReq := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := Must(f, api.ListJoinTokens, api.ListJoinTokensRequest{PageRequest: pageReq})
		for _, token := range page.Items {
			all[token.ID] = true
		}
		if pageReq.After = page.Next; pageReq.After == "" {
			return all
		}
	}
}
