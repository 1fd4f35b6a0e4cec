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
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Route is a network path to the server from the network namespace in which agents run.
type Route struct {
	ServerURL string // value of --url
	ProxyURL  string // value of HTTPS_PROXY
	ProxyCA   string // value of --proxy-ca
	SystemCAs string // value of SSL_CERT_FILE
	Signed    bool   // the proxy intercepts TLS, so the node signs requests instead of using mutual TLS
	Want      Expectation
}

// uploadApp uploads the test app, padded so that downloading it takes several reads.
func (env *Env) uploadApp() {
	var archive bytes.Buffer
	zw := gzip.NewWriter(&archive)
	tw := tar.NewWriter(zw)
	for name, text := range map[string]string{
		"run.sh":  "#!/bin/sh\necho app started\nexec sleep 3600\n",
		"padding": rand.Text() + strings.Repeat(rand.Text(), 20_000),
	} {
		env.must(tw.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(text))}))
		_, err := io.WriteString(tw, text)
		env.must(err)
	}
	env.must(errors.Join(tw.Close(), zw.Close()))
	operator := client.New(env.Fleet.URL, http.DefaultTransport, http.Header{
		"Authorization": {"Bearer " + env.Fleet.Token},
	})
	file, err := client.Upload[api.PutFileResponse](context.Background(),
		operator, api.PutFile, nil, &archive, int64(archive.Len()))
	env.must(err)
	env.archiveID = file.ID
}

// CheckRoute joins a node over route, runs an app on it and returns the node
// ID. If the join is expected to fail, it checks the agent's error and returns
// "".
func (env *Env) CheckRoute(t *testing.T, route Route) (node string) {
	app := "behind-" + strings.ToLower(rand.Text()[:8])
	token := testfleet.Must(env.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: app, AllowMachineReuse: true, AutoApprove: true, AllowSigned: route.Signed,
	})
	args := []string{
		"join", "--url", route.ServerURL, "--token", token.Token,
		"--ca-sha256", token.CASHA256, "--state", filepath.Join(t.TempDir(), "state"),
	}
	if route.ProxyCA != "" {
		args = append(args, "--proxy-ca", route.ProxyCA)
	}
	agent, err := proc.Start(env.Net.Enter(proc.Spec{
		Name:   "agent",
		LogDir: t.TempDir(),
		Path:   filepath.Join(env.Fleet.BinDir, "beckon-agent"),
		Args:   args,
		Env:    proc.Environ("HTTPS_PROXY="+route.ProxyURL, "NO_PROXY=", "SSL_CERT_FILE="+route.SystemCAs),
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
	if route.Want.Transport == "" {
		wait.For(t, "the join error", func() error {
			if !strings.Contains(agent.Stderr(), route.Want.Message) {
				return fmt.Errorf("agent output lacks %q:\n%s", route.Want.Message, agent.Stderr())
			}
			return nil
		})
		return ""
	}
	wait.For(t, "the node", func() error {
		n, err := testfleet.Call(env.Fleet, api.GetNode, api.NodeRequest{Node: token.NodeID})
		if err == nil && (n.Presence != api.Online || !route.Want.matches(n.TransportStatus)) {
			err = fmt.Errorf("node is %s with notification transport %+v", n.Presence, n.TransportStatus)
		}
		return err
	})
	env.checkAppLifecycle(t, app, token.NodeID)
	env.checkStaysOnline(t, token.NodeID, route.Want, testenv.SoakDuration(t))
	return token.NodeID
}

// checkAppLifecycle deploys an app, reads its log, stops it and removes it.
func (env *Env) checkAppLifecycle(t *testing.T, app, node string) {
	testfleet.Must(env.Fleet, api.DeployApp, api.DeployAppRequest{App: app, AppDefinition: api.AppDefinition{
		Placement: api.Placement{Node: node},
		SingleService: api.SingleService{
			Archive: &api.Archive{FileID: env.archiveID}, Command: []string{"./run.sh"}, MinReadyS: 1,
		},
	}})
	waitForState := func(want api.DeploymentState) {
		t.Helper()
		wait.For(t, "the deployment", func() error {
			all, err := testfleet.Call(env.Fleet, api.ListDeployments, api.ListDeploymentsRequest{App: app})
			if err == nil && (len(all.Items) != 1 || all.Items[0].State != want) {
				err = fmt.Errorf("deployments are %+v", all.Items)
			}
			return err
		})
	}
	waitForState(api.DeploymentRunning)
	wait.For(t, "the log", func() error {
		status, text := testfleet.RawCall(t, env.Fleet, env.Fleet.Token,
			"GET", "/api/v1/apps/"+app+"/logs", "text/plain", "")
		if status != http.StatusOK || !strings.Contains(string(text), "app started") {
			return fmt.Errorf("%d: %s", status, text)
		}
		return nil
	})
	testfleet.Must(env.Fleet, api.StopApp, api.ChangeAppRequest{App: app})
	waitForState(api.DeploymentStopped)
	testfleet.Must(env.Fleet, api.DeleteApp, api.DeleteAppRequest{App: app})
	waitForState(api.DeploymentRemoved)
}

// checkStaysOnline verifies for the given duration that the node runs commands,
// uses the expected transport and never goes offline.
func (env *Env) checkStaysOnline(t *testing.T, node string, expect Expectation, duration time.Duration) {
	tick := time.NewTicker(20 * time.Second)
	defer tick.Stop()
	for end := time.Now().Add(duration); time.Now().Before(end); <-tick.C {
		env.WaitForCommand(t, env.SendCommand(node))
		n := testfleet.Must(env.Fleet, api.GetNode, api.NodeRequest{Node: node})
		if !expect.matches(n.TransportStatus) {
			t.Errorf("notification transport = %+v, want %+v", n.TransportStatus, expect)
		}
	}
	if n := env.OfflineCount(node); n > 0 {
		t.Errorf("node went offline %d times, want 0", n)
	}
}

// SendCommand queues a no-op command and returns its ID.
func (env *Env) SendCommand(node string) (id string) {
	return testfleet.Must(env.Fleet, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: api.Stop.Name(), Payload: []byte(`{"app_id": "app_1", "app": "none"}`), ExpiresInS: 3600,
	}).ID
}

// WaitForCommand waits for a command to finish and verifies that it passed
// through each state exactly once.
func (env *Env) WaitForCommand(t *testing.T, id string) {
	t.Helper()
	var c api.CommandStatus
	wait.For(t, "the command", func() error {
		if c = testfleet.Must(env.Fleet, api.GetCommand, api.CommandRequest{ID: id}); !c.State.Terminal() {
			return errors.New("command is " + string(c.State))
		}
		return nil
	})
	var kinds []string
	for _, e := range testfleet.Must(env.Fleet, api.ListEvents, api.ListEventsRequest{Subject: id}).Items {
		kinds = append(kinds, e.Kind)
	}
	want := "command_queued command_delivered command_acked command_" + string(c.State)
	if got := strings.Join(kinds, " "); got != want {
		t.Errorf("command events = %s, want %s", got, want)
	}
}

// OfflineCount returns the number of times the node has gone offline.
func (env *Env) OfflineCount(node string) (n int) {
	for pageReq := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := testfleet.Must(env.Fleet, api.ListEvents, api.ListEventsRequest{Node: node, PageRequest: pageReq})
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
