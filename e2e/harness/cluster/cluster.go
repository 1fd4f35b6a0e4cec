// Package cluster runs a server and its agents as processes, over loopback
// and in folders that go with the test.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Config says what a cluster is made of.
type Config struct {
	BinDir       string   // folder of the programs
	DataDir      string   // of the server; a temporary one unless said
	StateRoot    string   // where each agent has its state folder; temporary ones unless said
	AgentAddr    string   // where agents come in, as 127.0.0.1:8443
	OperatorAddr string   // where operators come in
	Flags        []string // more of the server's
}

// Cluster is a server that can be killed and started again.
type Cluster struct {
	Config
	URL     string // for operators
	Token   string // of an operator
	Process *proc.Process

	t         testing.TB
	logDir    string
	faultFile string // the file that BECKON_FAULT names
	starts    int
	transport *http.Transport
}

// New makes a cluster whose server does not run yet.
func New(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	if cfg.DataDir == "" {
		cfg.DataDir = filepath.Join(t.TempDir(), "data")
	}
	c := &Cluster{Config: cfg, URL: "http://" + cfg.OperatorAddr, t: t, logDir: t.TempDir(), transport: &http.Transport{}}
	c.faultFile = filepath.Join(c.logDir, "server.trap")
	t.Cleanup(func() {
		c.Stop()
		c.transport.CloseIdleConnections()
	})
	return c
}

var tokenLine = regexp.MustCompile(`(?m)^operator token: (\S+)$`)

// Start starts the server and waits until it is ready. fault is for Arm, or "".
func (c *Cluster) Start(crashPoint string) {
	c.t.Helper()
	c.CrashAt(crashPoint)
	p := c.run()
	wait.For(c.t, "the server", func() error {
		if !p.Running() {
			c.t.Fatalf("the server has ended:\n%s", p.Stderr())
		}
		_, err := Call(c, api.Readyz, api.HealthRequest{})
		return err
	})
	if m := tokenLine.FindStringSubmatch(p.Stdout()); m != nil {
		c.Token = m[1]
	}
}

// CrashAt has the server die once, at a point of a command's life. With "" it lives.
func (c *Cluster) CrashAt(point string) {
	c.t.Helper()
	writeCrashPoint(c.t, c.faultFile, point)
}

func writeCrashPoint(t testing.TB, faultFile, point string) {
	t.Helper()
	err := os.WriteFile(faultFile+".new", []byte(point), 0o600)
	if err == nil {
		err = os.Rename(faultFile+".new", faultFile) // nobody reads half a one
	}
	if err != nil {
		t.Fatal(err)
	}
}

// RunUntilExit starts a server that is to end by itself.
func (c *Cluster) RunUntilExit() (code int, stderr string) {
	c.t.Helper()
	code, err := c.run().Wait(wait.Timeout)
	if err != nil {
		c.t.Fatal(err)
	}
	return code, c.Process.Stderr()
}

func (c *Cluster) run() *proc.Process {
	c.t.Helper()
	c.starts++
	p, err := proc.Start(proc.Spec{
		Name: fmt.Sprintf("server-%d", c.starts), LogDir: c.logDir, Path: filepath.Join(c.BinDir, "beckon"),
		Args: append([]string{"server", "--data", c.DataDir, "--agent-listen", c.AgentAddr, "--operator-listen", c.OperatorAddr}, c.Flags...),
		Env:  proc.Environ("BECKON_FAULT=" + c.faultFile),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.Process = p
	return p
}

// Stop ends the server in good order, if it runs.
func (c *Cluster) Stop() {
	c.t.Helper()
	if c.Process == nil || !c.Process.Running() {
		return
	}
	if code, err := c.Process.Stop(); err != nil || code != 0 {
		c.t.Errorf("the server ended with exit code %d, %v:\n%s", code, err, c.Process.Stderr())
	}
}

// Logs is what all starts of the server and of the agents have written so far.
func (c *Cluster) Logs() string {
	var all strings.Builder
	files, err := filepath.Glob(filepath.Join(c.logDir, "*.err"))
	if err != nil {
		c.t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			c.t.Fatal(err)
		}
		fmt.Fprintf(&all, "== %s\n%s", filepath.Base(file), text)
	}
	return all.String()
}

// Call makes one call of an operator.
func Call[Req, Res any](c *Cluster, e api.Endpoint[Req, Res], req Req) (Res, error) {
	header := http.Header{"Authorization": {"Bearer " + c.Token}}
	return client.Call(context.Background(), client.New(c.URL, c.transport, header), e, req)
}

// Must is Call where only an answer will do.
func Must[Req, Res any](c *Cluster, e api.Endpoint[Req, Res], req Req) Res {
	c.t.Helper()
	res, err := Call(c, e, req)
	if err != nil {
		c.t.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

// Node is a node of the cluster, whose agent can be killed and started again.
type Node struct {
	ID, Name, State string
	Process         *proc.Process

	cluster   *Cluster
	faultFile string
	starts    int
}

// Labels is the label of all nodes of a cluster: they are one machine.
var Labels = api.Labels{"machine": "this"}

// Join makes a node of this machine. Its agent does not run yet.
func (c *Cluster) Join(name string) *Node {
	c.t.Helper()
	token := Must(c, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: name, Labels: Labels, AllowMachineReuse: true, AutoApprove: true})
	stateRoot := c.StateRoot
	if stateRoot == "" {
		stateRoot = c.t.TempDir()
	}
	n := &Node{ID: token.NodeID, Name: name, State: filepath.Join(stateRoot, name), cluster: c}
	n.faultFile = filepath.Join(c.logDir, name+".trap")
	code, err := n.run("join", "join", "--no-run", "--url", token.URL, "--token", token.Token, "--ca-sha256", token.CASHA256).Wait(wait.Timeout)
	if err != nil || code != 0 {
		c.t.Fatalf("join: exit code %d, %v\n%s", code, err, n.Process.Stderr())
	}
	return n
}

// CrashAt has the agent die once, at a point of a command's life. With "" it lives.
func (n *Node) CrashAt(point string) {
	n.cluster.t.Helper()
	writeCrashPoint(n.cluster.t, n.faultFile, point)
}

// Start starts the agent and waits until it is online. fault is for Arm, or "".
func (n *Node) Start(crashPoint string) {
	n.cluster.t.Helper()
	n.CrashAt(crashPoint)
	n.starts++
	p := n.run(fmt.Sprintf("agent-%d", n.starts), "run")
	wait.For(n.cluster.t, "the agent", func() error {
		if !p.Running() {
			return nil // a fault may come at once
		}
		node, err := Call(n.cluster, api.GetNode, api.NodeRequest{Node: n.ID})
		if err == nil && (node.Presence != api.Online || node.Hello == nil) {
			err = errors.New("it is " + string(node.Presence))
		}
		return err
	})
}

// StartNoWait starts the agent though no server is there to say that it is online.
func (n *Node) StartNoWait() {
	n.cluster.t.Helper()
	n.starts++
	n.run(fmt.Sprintf("agent-%d", n.starts), "run")
}

func (n *Node) run(logName string, args ...string) *proc.Process {
	t := n.cluster.t
	t.Helper()
	p, err := proc.Start(proc.Spec{
		Name: n.Name + "-" + logName, LogDir: n.cluster.logDir, Path: filepath.Join(n.cluster.BinDir, "beckon-agent"),
		Args: append(args, "--state", n.State), Env: proc.Environ("BECKON_FAULT=" + n.faultFile),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	n.Process = p
	return p
}

// RawCall makes a call of an operator, whatever it may look like.
func RawCall(t *testing.T, c *Cluster, token, method, path, accept, body string) (status int, respBody []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), method, c.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{"Authorization": {"Bearer " + token}, "Accept": {accept}, "Content-Type": {"application/json"}}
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
