// Package fakeupgrade lets a test carry out the upgrade requests of an in-process
// agent, which cannot switch to another binary. The server is real.
package fakeupgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Node simulates the upgrades of one agent. The zero value is ready to use.
type Node struct {
	mu      sync.Mutex
	version string         // replaces the agent's version, if set
	client  *client.Client // has the credentials of the latest heartbeat
}

// Wrap returns a transport for agent.Config.WrapTransport. It reports to the server
// that the agent accepts upgrades, and withholds upgrade requests from the agent.
func (n *Node) Wrap(next http.RoundTripper) http.RoundTripper { return transport{n, next} }

type transport struct {
	*Node
	next http.RoundTripper
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == api.GetUpgrade.Path {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	r = r.Clone(r.Context())
	t.mu.Lock()
	if t.version != "" {
		r.Header.Set(api.HeaderAgentVersion, t.version)
	}
	if r.URL.Path == api.Heartbeat.Path {
		t.client = client.New("https://"+r.URL.Host, t.next, r.Header.Clone())
	}
	t.mu.Unlock()
	if r.URL.Path == api.Heartbeat.Path {
		if err := enableUpgrades(r); err != nil {
			return nil, err
		}
	}
	return t.next.RoundTrip(r)
}

func enableUpgrades(heartbeat *http.Request) error {
	defer heartbeat.Body.Close()
	var req api.HeartbeatRequest
	if err := json.NewDecoder(heartbeat.Body).Decode(&req); err != nil {
		return err
	}
	if req.Hello != nil {
		req.Hello.Installation = &api.Installation{Kind: "systemd"}
	}
	body, err := json.Marshal(req)
	heartbeat.Body, heartbeat.GetBody = io.NopCloser(bytes.NewReader(body)), nil
	heartbeat.ContentLength = int64(len(body))
	return err
}

// Upgrade is an upgrade request that a node has fetched from the server. Its methods
// fail the test on error.
type Upgrade struct {
	api.DesiredVersion
	t      testing.TB
	node   *Node
	client *client.Client
}

// Next waits for the server to request an upgrade of the node.
func (n *Node) Next(t testing.TB) *Upgrade {
	t.Helper()
	u := &Upgrade{t: t, node: n}
	wait.For(t, "an upgrade request", func() error {
		n.mu.Lock()
		u.client = n.client
		n.mu.Unlock()
		if u.client == nil {
			return errors.New("the agent has sent no heartbeat")
		}
		envelope, err := client.Call(t.Context(), u.client, api.GetUpgrade, api.DocumentRequest{})
		if err != nil {
			return err
		}
		var doc api.UpgradeDocument
		if err := json.Unmarshal([]byte(envelope.Data), &doc); err != nil {
			return err
		}
		if doc.Desired == nil {
			return errors.New("the document has no desired version")
		}
		u.DesiredVersion = *doc.Desired
		return nil
	})
	return u
}

// Report reports progress or a failure. The node keeps its version.
func (u *Upgrade) Report(state api.UpgradeState, message string) {
	u.t.Helper()
	u.send(api.UpgradeReport{
		State: state, Message: message, RunningVersion: u.client.Header.Get(api.HeaderAgentVersion),
	})
}

// Succeed reports success. The agent's later requests carry the new version.
func (u *Upgrade) Succeed() {
	u.t.Helper()
	u.node.mu.Lock()
	u.node.version = u.Version
	u.node.mu.Unlock()
	u.send(api.UpgradeReport{State: api.UpgradeSucceeded, RunningVersion: u.Version})
}

func (u *Upgrade) send(report api.UpgradeReport) {
	u.t.Helper()
	report.ID = u.ID
	if _, err := client.Call(u.t.Context(), u.client, api.PostUpgradeReport, report); err != nil {
		u.t.Fatalf("report upgrade state %s: %v", report.State, err)
	}
}
