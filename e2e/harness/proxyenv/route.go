package proxyenv

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Route is one way from the campus to the server.
type Route struct {
	ServerURL         string // of the server, as agents see it
	ProxyURL, ProxyCA string
	SystemCAs         string // a file with the CAs that its machine trusts; "" for the usual ones
	Signed            bool   // TLS, so that requests are signed
}

// uploadApp uploads an app with a file that takes more than one read.
func (s *Env) uploadApp() {
	var packed bytes.Buffer
	inflated := gzip.NewWriter(&packed)
	files := tar.NewWriter(inflated)
	for name, text := range map[string]string{"run.sh": "#!/bin/sh\necho it runs\nexec sleep 3600\n", "weight": rand.Text() + strings.Repeat(rand.Text(), 20_000)} {
		s.mustBe(files.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(text))}))
		_, err := io.WriteString(files, text)
		s.mustBe(err)
	}
	s.mustBe(errors.Join(files.Close(), inflated.Close()))
	operator := client.New(s.Cluster.URL, http.DefaultTransport, http.Header{"Authorization": {"Bearer " + s.Cluster.Token}})
	file, err := client.Upload[api.PutFileResponse](context.Background(), operator, api.PutFile, nil, &packed, int64(packed.Len()))
	s.mustBe(err)
	s.file = file.ID
}

// CheckRoute has a machine go a way, and returns its node.
func (s *Env) CheckRoute(t *testing.T, d Route, seen Expectation) (node string) {
	app := "behind-" + strings.ToLower(rand.Text()[:8])
	token := cluster.Must(s.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: app, AllowMachineReuse: true, AutoApprove: true, AllowSigned: d.Signed,
	})
	args := []string{"join", "--url", d.ServerURL, "--token", token.Token, "--ca-sha256", token.CASHA256, "--state", filepath.Join(t.TempDir(), "state")}
	if d.ProxyCA != "" {
		args = append(args, "--proxy-ca", d.ProxyCA)
	}
	agent, err := proc.Start(s.Net.Enter(proc.Spec{
		Name: "agent", LogDir: t.TempDir(), Path: filepath.Join(s.Cluster.BinDir, "beckon-agent"), Args: args, Env: proc.Environ("HTTPS_PROXY="+d.ProxyURL, "NO_PROXY=", "SSL_CERT_FILE="+d.SystemCAs),
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		agent.Kill()
		if t.Failed() {
			t.Log(agent.Stderr())
		}
	})
	if seen.Transport == "" {
		wait.For(t, "what it says", func() error {
			if !strings.Contains(agent.Stderr(), seen.Message) {
				return errors.New("it says " + agent.Stderr())
			}
			return nil
		})
		return ""
	}
	wait.For(t, "the node", func() error {
		n, err := cluster.Call(s.Cluster, api.GetNode, api.NodeRequest{Node: token.NodeID})
		if err == nil && (n.Presence != api.Online || !seen.kept(n.Wake)) {
			err = fmt.Errorf("it is %s, and woken by %+v", n.Presence, n.Wake)
		}
		return err
	})
	s.runs(t, app, token.NodeID)
	s.stay(t, token.NodeID, seen, testenv.SoakDuration(t))
	return token.NodeID
}

// runs deploys an app, reads its log, and ends it.
func (s *Env) runs(t *testing.T, app, node string) {
	cluster.Must(s.Cluster, api.PutApp, api.PutAppRequest{
		App: app, Placement: api.Placement{Node: node},
		AppSpec: api.AppSpec{Archive: &api.Archive{FileID: s.file}, Command: []string{"./run.sh"}, MinReadyS: 1},
	})
	cluster.Must(s.Cluster, api.DeployApp, api.ChangeAppRequest{App: app})
	is := func(want api.DeploymentState) {
		t.Helper()
		wait.For(t, "the deployment", func() error {
			all, err := cluster.Call(s.Cluster, api.ListDeployments, api.ListDeploymentsRequest{App: app})
			if err == nil && (len(all.Items) != 1 || all.Items[0].State != want) {
				err = fmt.Errorf("there is %+v", all.Items)
			}
			return err
		})
	}
	is(api.DeploymentRunning)
	wait.For(t, "the log", func() error {
		status, text := cluster.RawCall(t, s.Cluster, s.Cluster.Token, "GET", "/api/v1/apps/"+app+"/logs", "text/plain", "")
		if status != http.StatusOK || !strings.Contains(string(text), "it runs") {
			return fmt.Errorf("%d: %s", status, text)
		}
		return nil
	})
	cluster.Must(s.Cluster, api.StopApp, api.ChangeAppRequest{App: app})
	is(api.DeploymentStopped)
	cluster.Must(s.Cluster, api.DeleteApp, api.ChangeAppRequest{App: app})
	is(api.DeploymentRemoved)
}

// stay has a node stay where it is for long: it never counts as offline, says the truth
// of how it is woken, and gets its work.
func (s *Env) stay(t *testing.T, node string, seen Expectation, long time.Duration) {
	tick := time.NewTicker(20 * time.Second)
	defer tick.Stop()
	for end := time.Now().Add(long); time.Now().Before(end); <-tick.C {
		s.WaitForCommand(t, s.SendCommand(node))
		n := cluster.Must(s.Cluster, api.GetNode, api.NodeRequest{Node: node})
		if !seen.kept(n.Wake) {
			t.Errorf("it is woken by %+v, and PROXIES.md says %+v", n.Wake, seen)
		}
	}
	if n := s.OfflineCount(node); n > 0 {
		t.Errorf("the node was taken for offline %d times", n)
	}
}

// SendCommand sends a command that needs nothing on the node.
func (s *Env) SendCommand(node string) (id string) {
	return cluster.Must(s.Cluster, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: api.Stop.Name(), Payload: []byte(`{"app_id": "app_1", "app": "none"}`), ExpiresInS: 3600,
	}).ID
}

// WaitForCommand waits until a command has ended, which it does once.
func (s *Env) WaitForCommand(t *testing.T, id string) {
	t.Helper()
	var c api.CommandStatus
	wait.For(t, "the command", func() error {
		if c = cluster.Must(s.Cluster, api.GetCommand, api.CommandRequest{ID: id}); !c.State.Terminal() {
			return errors.New("it is " + string(c.State))
		}
		return nil
	})
	var told []string
	for _, e := range cluster.Must(s.Cluster, api.ListEvents, api.ListEventsRequest{Subject: id}).Items {
		told = append(told, e.Kind)
	}
	if got, want := strings.Join(told, " "), "command_queued command_delivered command_acked command_"+string(c.State); got != want {
		t.Errorf("the command has the events %s", got)
	}
}

func (s *Env) OfflineCount(node string) (n int) {
	for at := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := cluster.Must(s.Cluster, api.ListEvents, api.ListEventsRequest{Node: node, PageRequest: at})
		for _, e := range page.Items {
			if e.Kind == "node_offline" {
				n++
			}
		}
		if at.After = page.Next; at.After == "" {
			return n
		}
	}
}
