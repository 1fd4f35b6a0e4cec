package cli

import (
	"encoding/json"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	idWeb1  = "node_019ad5a0-0000-7000-8000-000000000001"
	idWeb2  = "node_019ad5a0-0000-7000-8000-000000000002"
	idApp   = "app_019ad5a0-0000-7000-8000-000000000003"
	idDep1  = "dep_019ad5a0-0000-7000-8000-000000000011"
	idDep2  = "dep_019ad5a0-0000-7000-8000-000000000012"
	idCmd1  = "cmd_019ad5a0-0000-7000-8000-000000000021"
	idCmd2  = "cmd_019ad5a0-0000-7000-8000-000000000022"
	idToken = "tok_019ad5a0-0000-7000-8000-000000000031"
)

func web1() api.Node {
	return api.Node{
		ID:                   idWeb1,
		Name:                 "web-1",
		Kind:                 api.NodeKindMachine,
		Status:               api.StatusActive,
		Availability:         api.Schedulable,
		Presence:             api.Online,
		Labels:               api.Labels{"zone": "a", "role": "web"},
		LastSeenAt:           ago(4 * time.Second),
		CreatedAt:            *ago(50 * time.Hour),
		JoinedAt:             ago(49 * time.Hour),
		CertificateExpiresAt: ago(-20*time.Hour - 5*time.Minute),
		Hostname:             "rack\x1b[2J-7",
		OS:                   "linux",
		Arch:                 "amd64",
		AgentVersion:         "0.1.0",
		Tier:                 new(2),
		CPUCores:             8,
		MemBytes:             33554432000,
		DiskBytes:            512000000000,
		Protocol:             1,
		Hello: &api.Hello{
			Runtimes: map[string]string{"docker": "20.10.24"}, Capabilities: []string{api.CapabilityConfigDigest},
		},
		Settings:        api.Settings{Tier: new(1)},
		Config:          &api.Config{Digest: "d1", Settings: api.Settings{Tier: new(1), LogLevel: api.LogDebug}},
		TransportStatus: &api.TransportStatus{Transport: "long_poll"},
		Metrics: &api.Sample{
			TakenAt: *ago(12 * time.Second), Current: true,
			Node: &api.NodeMetrics{CPUPct: new(12.5), MemUsed: new(int64(8 << 30)), DiskUsed: new(int64(120 << 30))},
			Instances: []api.InstanceMetrics{
				{
					DeploymentID: idDep1,
					Name:         "beckon-web-00000011",
					CPUCores:     new(0.25),
					MemBytes:     new(int64(100 << 20)),
					MemLimit:     new(int64(256 << 20)),
					Restarts:     new(0),
					StartedAt:    ago(time.Hour),
				},
				{DeploymentID: idDep2},
			},
			Omitted: 3,
		},
		Conditions: []api.Condition{
			{
				Type:    api.ConditionConnected,
				Status:  api.ConditionTrue,
				Reason:  "Polling",
				Message: "stream blocked by proxy\x1b[2J",
				Since:   ago(time.Minute),
			},
			{Type: api.ConditionClock, Status: api.ConditionUnknown, Reason: "NotReported"},
		},
	}
}

func web2() api.Node {
	return api.Node{
		ID: idWeb2, Name: "web-2", Kind: api.NodeKindMachine, Status: api.StatusActive, Presence: api.Offline,
		LastSeenAt: ago(3 * time.Minute), CreatedAt: *ago(time.Hour),
	}
}

func pendingNode() api.Node {
	return api.Node{
		ID:        "node_019ad5a0-0000-7000-8000-000000000009",
		Kind:      api.NodeKindMachine,
		Status:    api.StatusPending,
		Presence:  api.PresenceUnknown,
		CreatedAt: serverTime,
	}
}

func webApp() api.App {
	return api.App{
		ID: idApp, Name: "web", Revision: 4, CreatedAt: *ago(72 * time.Hour), UpdatedAt: *ago(90 * time.Minute),
		Placement: api.Placement{Labels: api.Labels{"role": "web"}},
		Status:    api.AppStatus{State: api.AppDegraded, Ready: 1, Desired: 2, Nodes: 2, Message: "web-2 is offline"},
		Spec: api.AppSpec{Services: map[string]api.Service{"web": {
			Image:     "registry.example/web:4",
			Command:   []string{"serve", "--dir", "/srv"},
			Ports:     []api.Port{{Target: 8080, HostIP: "127.0.0.1"}},
			Env:       map[string]string{"MODE": "fast", "GREETING": "hello, world"},
			Resources: api.Resources{CPUCores: 0.5, MemBytes: 256 << 20},
		}}},
	}
}

func deployment(id, node string, state api.DeploymentState, message string) api.Deployment {
	d := api.Deployment{
		ID: id, AppID: idApp, App: "web", Node: node, Revision: 4, State: state, Message: message,
		CommandID: idCmd1, CreatedAt: *ago(time.Minute), UpdatedAt: *ago(5 * time.Second),
	}
	d.NodeID = map[string]string{"web-1": idWeb1, "web-2": idWeb2}[node]
	if state == api.DeploymentRunning {
		d.Instances = []api.Instance{{
			Service: "web", Replica: 1, ID: "4f1c9a", Name: "beckon_web_web-1", Runtime: api.RuntimeDocker,
			State: api.InstanceRunning, Health: api.Healthy, StartedAt: ago(15 * time.Second),
			Ports: []api.Port{{Target: 8080, Published: 34567, HostIP: "127.0.0.1"}},
		}}
		d.Images = map[string]api.NodeImage{"web": {ID: "sha256:77aa"}}
	}
	return d
}

func restartCommand(id, node string, state api.State) api.CommandStatus {
	c := api.CommandStatus{
		ID:        id,
		Node:      node,
		Seq:       7,
		Kind:      "restart",
		State:     state,
		CreatedAt: *ago(20 * time.Second),
		ExpiresAt: *ago(-14 * time.Minute),
		Payload:   json.RawMessage(`{"app_id":"` + idApp + `","app":"web"}`),
	}
	c.NodeID = map[string]string{"web-1": idWeb1, "web-2": idWeb2}[node]
	switch state {
	case api.Queued:
		c.WaitingOn = "web-2, offline since 11:57"
	case api.Succeeded:
		c.AckedAt, c.EndedAt = ago(19*time.Second), ago(8*time.Second)
		output := json.RawMessage(`{"deployment_id":"` + idDep1 + `"}`)
		c.Result = &api.Result{Status: api.OutcomeSucceeded, Output: output}
	case api.Failed:
		c.AckedAt, c.EndedAt = ago(19*time.Second), ago(8*time.Second)
		c.Result = &api.Result{
			Status: api.OutcomeFailed, Error: "the instance exited with code 3\nlog line one\nlog line two",
		}
	case api.Expired:
		c.NeverRan, c.EndedAt, c.Reason = true, ago(time.Second), "expired"
	case api.Lost:
		c.AckedAt, c.EndedAt, c.Reason = ago(19*time.Second), ago(time.Second), "node_revoked"
	}
	return c
}
