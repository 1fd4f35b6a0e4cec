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
func (env *Env) uploadApp() {
	var archive bytes.Buffer
	zw := gzip.NewWriter(&archive)
	tw := tar.NewWriter(zw)
	for name, text := range map[string]string{"run.sh": "#!/bin/sh\necho it runs\nexec sleep 3600\n", "weight": rand.Text() + strings.Repeat(rand.Text(), 20_000)} {
		env.must(tw.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(text))}))
		_, err := io.WriteString(tw, text)
		env.must(err)
	}
	env.must(errors.Join(tw.Close(), zw.Close()))
	operator := client.New(env.Cluster.URL, http.DefaultTransport, http.Header{"Authorization": {"Bearer " + env.Cluster.Token}})
	file, err := client.Upload[api.PutFileResponse](context.Background(), operator, api.PutFile, nil, &archive, int64(archive.Len()))
	env.must(err)
	env.archiveID = file.ID
}

// CheckRoute has a machine go a way, and returns its node.
func (env *Env) CheckRoute(t *testing.T, route Route, expect Expectation) (node string) {
	app := "behind-" + strings.ToLower(rand.Text()[:8])
	token := cluster.Must(env.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: app, AllowMachineReuse: true, AutoApprove: true, AllowSigned: route.Signed,
	})
	args := []string{"join", "--url", route.ServerURL, "--token", token.Token, "--ca-sha256", token.CASHA256, "--state", filepath.Join(t.TempDir(), "state")}
	if route.ProxyCA != "" {
		args = append(args, "--proxy-ca", route.ProxyCA)
	}
	agent, err := proc.Start(env.Net.Enter(proc.Spec{
		Name: "agent", LogDir: t.TempDir(), Path: filepath.Join(env.Cluster.BinDir, "beckon-agent"), Args: args, Env: proc.Environ("HTTPS_PROXY="+route.ProxyURL, "NO_PROXY=", "SSL_CERT_FILE="+route.SystemCAs),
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
	if expect.Transport == "" {
		wait.For(t, "what it says", func() error {
			if !strings.Contains(agent.Stderr(), expect.Message) {
				return errors.New("it says " + agent.Stderr())
			}
			return nil
		})
		return ""
	}
	wait.For(t, "the node", func() error {
		n, err := cluster.Call(env.Cluster, api.GetNode, api.NodeRequest{Node: token.NodeID})
		if err == nil && (n.Presence != api.Online || !expect.matches(n.Wake)) {
			err = fmt.Errorf("it is %s, and woken by %+v", n.Presence, n.Wake)
		}
		return err
	})
	env.checkAppLifecycle(t, app, token.NodeID)
	env.checkStaysOnline(t, token.NodeID, expect, testenv.SoakDuration(t))
	return token.NodeID
}

// checkAppLifecycle deploys an app, reads its log, and ends it.
func (env *Env) checkAppLifecycle(t *testing.T, app, node string) {
	cluster.Must(env.Cluster, api.PutApp, api.PutAppRequest{
		App: app, Placement: api.Placement{Node: node},
		AppSpec: api.AppSpec{Archive: &api.Archive{FileID: env.archiveID}, Command: []string{"./run.sh"}, MinReadyS: 1},
	})
	cluster.Must(env.Cluster, api.DeployApp, api.ChangeAppRequest{App: app})
	waitForState := func(want api.DeploymentState) {
		t.Helper()
		wait.For(t, "the deployment", func() error {
			all, err := cluster.Call(env.Cluster, api.ListDeployments, api.ListDeploymentsRequest{App: app})
			if err == nil && (len(all.Items) != 1 || all.Items[0].State != want) {
				err = fmt.Errorf("there is %+v", all.Items)
			}
			return err
		})
	}
	waitForState(api.DeploymentRunning)
	wait.For(t, "the log", func() error {
		status, text := cluster.RawCall(t, env.Cluster, env.Cluster.Token, "GET", "/api/v1/apps/"+app+"/logs", "text/plain", "")
		if status != http.StatusOK || !strings.Contains(string(text), "it runs") {
			return fmt.Errorf("%d: %s", status, text)
		}
		return nil
	})
	cluster.Must(env.Cluster, api.StopApp, api.ChangeAppRequest{App: app})
	waitForState(api.DeploymentStopped)
	cluster.Must(env.Cluster, api.DeleteApp, api.ChangeAppRequest{App: app})
	waitForState(api.DeploymentRemoved)
}

// checkStaysOnline has a node stay where it is for long: it never counts as offline, says the truth
// of how it is woken, and gets its work.
func (env *Env) checkStaysOnline(t *testing.T, node string, expect Expectation, duration time.Duration) {
	tick := time.NewTicker(20 * time.Second)
	defer tick.Stop()
	for end := time.Now().Add(duration); time.Now().Before(end); <-tick.C {
		env.WaitForCommand(t, env.SendCommand(node))
		n := cluster.Must(env.Cluster, api.GetNode, api.NodeRequest{Node: node})
		if !expect.matches(n.Wake) {
			t.Errorf("it is woken by %+v, and PROXIES.md says %+v", n.Wake, expect)
		}
	}
	if n := env.OfflineCount(node); n > 0 {
		t.Errorf("the node was taken for offline %d times", n)
	}
}

// SendCommand sends a command that needs nothing on the node.
func (env *Env) SendCommand(node string) (id string) {
	return cluster.Must(env.Cluster, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: api.Stop.Name(), Payload: []byte(`{"app_id": "app_1", "app": "none"}`), ExpiresInS: 3600,
	}).ID
}

// WaitForCommand waits until a command has ended, which it does once.
func (env *Env) WaitForCommand(t *testing.T, id string) {
	t.Helper()
	var c api.CommandStatus
	wait.For(t, "the command", func() error {
		if c = cluster.Must(env.Cluster, api.GetCommand, api.CommandRequest{ID: id}); !c.State.Terminal() {
			return errors.New("it is " + string(c.State))
		}
		return nil
	})
	var kinds []string
	for _, e := range cluster.Must(env.Cluster, api.ListEvents, api.ListEventsRequest{Subject: id}).Items {
		kinds = append(kinds, e.Kind)
	}
	if got, want := strings.Join(kinds, " "), "command_queued command_delivered command_acked command_"+string(c.State); got != want {
		t.Errorf("the command has the events %s", got)
	}
}

func (env *Env) OfflineCount(node string) (n int) {
	for pageReq := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := cluster.Must(env.Cluster, api.ListEvents, api.ListEventsRequest{Node: node, PageRequest: pageReq})
		for _, e := range page.Items {
			if e.Kind == "node_offline" {
				n++
			}
		}
		if pageReq.After = page.Next; pageReq.After == "" {
			return n
		}
	}
}
