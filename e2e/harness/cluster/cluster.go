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
	logs      string
	trap      string // the file that BECKON_FAULT names
	starts    int
	transport *http.Transport
}

// New makes a cluster whose server does not run yet.
func New(t testing.TB, c Config) *Cluster {
	t.Helper()
	if c.DataDir == "" {
		c.DataDir = filepath.Join(t.TempDir(), "data")
	}
	s := &Cluster{Config: c, URL: "http://" + c.OperatorAddr, t: t, logs: t.TempDir(), transport: &http.Transport{}}
	s.trap = filepath.Join(s.logs, "server.trap")
	t.Cleanup(func() {
		s.Stop()
		s.transport.CloseIdleConnections()
	})
	return s
}

var tokenLine = regexp.MustCompile(`(?m)^operator token: (\S+)$`)

// Start starts the server and waits until it is ready. fault is for Arm, or "".
func (s *Cluster) Start(fault string) {
	s.t.Helper()
	s.CrashAt(fault)
	p := s.run()
	wait.For(s.t, "the server", func() error {
		if !p.Running() {
			s.t.Fatalf("the server has ended:\n%s", p.Stderr())
		}
		_, err := Call(s, api.Readyz, api.HealthRequest{})
		return err
	})
	if m := tokenLine.FindStringSubmatch(p.Stdout()); m != nil {
		s.Token = m[1]
	}
}

// CrashAt has the server die once, at a point of a command's life. With "" it lives.
func (s *Cluster) CrashAt(point string) {
	s.t.Helper()
	arm(s.t, s.trap, point)
}

func arm(t testing.TB, trap, point string) {
	t.Helper()
	err := os.WriteFile(trap+".new", []byte(point), 0o600)
	if err == nil {
		err = os.Rename(trap+".new", trap) // nobody reads half a one
	}
	if err != nil {
		t.Fatal(err)
	}
}

// RunUntilExit starts a server that is to end by itself.
func (s *Cluster) RunUntilExit() (code int, said string) {
	s.t.Helper()
	code, err := s.run().Wait(wait.Timeout)
	if err != nil {
		s.t.Fatal(err)
	}
	return code, s.Process.Stderr()
}

func (s *Cluster) run() *proc.Process {
	s.t.Helper()
	s.starts++
	p, err := proc.Start(proc.Spec{
		Name: fmt.Sprintf("server-%d", s.starts), LogDir: s.logs, Path: filepath.Join(s.BinDir, "beckon"),
		Args: append([]string{"server", "--data", s.DataDir, "--agent-listen", s.AgentAddr, "--operator-listen", s.OperatorAddr}, s.Flags...),
		Env:  proc.Environ("BECKON_FAULT=" + s.trap),
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.Process = p
	return p
}

// Stop ends the server in good order, if it runs.
func (s *Cluster) Stop() {
	s.t.Helper()
	if s.Process == nil || !s.Process.Running() {
		return
	}
	if code, err := s.Process.Stop(); err != nil || code != 0 {
		s.t.Errorf("the server ended with exit code %d, %v:\n%s", code, err, s.Process.Stderr())
	}
}

// Logs is what all starts of the server and of the agents have written so far.
func (s *Cluster) Logs() string {
	var all strings.Builder
	files, err := filepath.Glob(filepath.Join(s.logs, "*.err"))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			s.t.Fatal(err)
		}
		fmt.Fprintf(&all, "== %s\n%s", filepath.Base(file), text)
	}
	return all.String()
}

// Call makes one call of an operator.
func Call[Req, Res any](s *Cluster, e api.Endpoint[Req, Res], req Req) (Res, error) {
	header := http.Header{"Authorization": {"Bearer " + s.Token}}
	return client.Call(context.Background(), client.New(s.URL, s.transport, header), e, req)
}

// Must is Call where only an answer will do.
func Must[Req, Res any](s *Cluster, e api.Endpoint[Req, Res], req Req) Res {
	s.t.Helper()
	res, err := Call(s, e, req)
	if err != nil {
		s.t.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

// Node is a node of the cluster, whose agent can be killed and started again.
type Node struct {
	ID, Name, State string
	Process         *proc.Process

	cluster *Cluster
	trap    string
	starts  int
}

// Labels is the label of all nodes of a cluster: they are one machine.
var Labels = api.Labels{"machine": "this"}

// Join makes a node of this machine. Its agent does not run yet.
func (s *Cluster) Join(name string) *Node {
	s.t.Helper()
	token := Must(s, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: name, Labels: Labels, AllowMachineReuse: true, AutoApprove: true})
	states := s.StateRoot
	if states == "" {
		states = s.t.TempDir()
	}
	n := &Node{ID: token.NodeID, Name: name, State: filepath.Join(states, name), cluster: s}
	n.trap = filepath.Join(s.logs, name+".trap")
	code, err := n.run("join", "join", "--no-run", "--url", token.URL, "--token", token.Token, "--ca-sha256", token.CASHA256).Wait(wait.Timeout)
	if err != nil || code != 0 {
		s.t.Fatalf("join: exit code %d, %v\n%s", code, err, n.Process.Stderr())
	}
	return n
}

// CrashAt has the agent die once, at a point of a command's life. With "" it lives.
func (n *Node) CrashAt(point string) {
	n.cluster.t.Helper()
	arm(n.cluster.t, n.trap, point)
}

// Start starts the agent and waits until it is online. fault is for Arm, or "".
func (n *Node) Start(fault string) {
	n.cluster.t.Helper()
	n.CrashAt(fault)
	n.starts++
	p := n.run(fmt.Sprintf("agent-%d", n.starts), "run")
	wait.For(n.cluster.t, "the agent", func() error {
		if !p.Running() {
			return nil // a fault may come at once
		}
		now, err := Call(n.cluster, api.GetNode, api.NodeRequest{Node: n.ID})
		if err == nil && (now.Presence != api.Online || now.Hello == nil) {
			err = errors.New("it is " + string(now.Presence))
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

func (n *Node) run(log string, args ...string) *proc.Process {
	t := n.cluster.t
	t.Helper()
	p, err := proc.Start(proc.Spec{
		Name: n.Name + "-" + log, LogDir: n.cluster.logs, Path: filepath.Join(n.cluster.BinDir, "beckon-agent"),
		Args: append(args, "--state", n.State), Env: proc.Environ("BECKON_FAULT=" + n.trap),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	n.Process = p
	return p
}

// RawCall makes a call of an operator, whatever it may look like.
func RawCall(t *testing.T, c *Cluster, token, method, path, as, body string) (status int, answer []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), method, c.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{"Authorization": {"Bearer " + token}, "Accept": {as}, "Content-Type": {"application/json"}}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if answer, err = io.ReadAll(res.Body); err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, answer
}

func JoinTokenIDs(c *Cluster) map[string]bool {
	all := map[string]bool{}
	for at := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := Must(c, api.ListJoinTokens, api.ListJoinTokensRequest{PageRequest: at})
		for _, token := range page.Items {
			all[token.ID] = true
		}
		if at.After = page.Next; at.After == "" {
			return all
		}
	}
}
