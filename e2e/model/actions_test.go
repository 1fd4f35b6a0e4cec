package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// actions implements each step.action.
var actions = map[string]func(*machine, step) error{
	"wait": func(*machine, step) error { return nil },
	"send": func(m *machine, s step) error {
		for _, kind := range commandSequences[s.variant] {
			if err := m.send(kind); err != nil {
				return err
			}
		}
		return nil
	},
	"cancel": func(m *machine, s step) error {
		return updateCommand(m, s, api.CancelCommand, func(id string) api.CancelCommandRequest {
			return api.CancelCommandRequest{ID: id}
		})
	},
	"abandon": func(m *machine, s step) error {
		return updateCommand(m, s, api.AbandonCommand, func(id string) api.AbandonCommandRequest {
			return api.AbandonCommandRequest{ID: id, Reason: "test"}
		})
	},
	// Kills the agent, or starts it if it is down. With variant 0 it stays
	// down.
	"kill agent": func(m *machine, s step) error {
		if m.process == nil {
			return m.start()
		}
		if err := m.kill(); err != nil || s.variant == 0 {
			return err
		}
		time.Sleep(s.pause)
		return m.start()
	},
	"kill server": func(m *machine, s step) error {
		if err := m.crashServer(); err != nil {
			return err
		}
		time.Sleep(s.pause)
		m.StartServer()
		return nil
	},
	// Alternately takes a snapshot of the machine and reverts to it.
	"snapshot": func(m *machine, _ step) error {
		if m.saved == nil {
			return m.save()
		}
		return m.revert()
	},
	// Alternately backs up the server and restores that backup.
	"backup": func(m *machine, _ step) error {
		if m.backup == nil {
			m.backup = m.Backup()
			return nil
		}
		m.restoreBackup()
		return nil
	},
	"agent clock": func(m *machine, s step) error {
		m.clockOffset.Add(int64(clockJumps[s.variant]))
		return nil
	},
	"server clock": func(m *machine, s step) error {
		m.ClockOffset.Add(int64(clockJumps[s.variant]))
		return nil
	},
	"revoke": func(m *machine, _ step) error {
		m.revoked = true
		_, err := simcluster.Call(m.Cluster, api.RevokeNode, api.RevokeNodeRequest{Node: m.node})
		return ignoreAPIError(err)
	},
}

// commandSequences holds the commands of the "send" action, by step.variant.
var commandSequences = [][]api.AnyKind{
	{api.Restart}, {api.Deploy, api.Deploy, api.Deploy}, {api.Deploy, api.Stop}, {api.Restart, api.Remove},
}

// clockJumps holds the offsets of the clock actions, by step.variant.
var clockJumps = []time.Duration{-time.Hour, -time.Minute, time.Minute, time.Hour}

// updateCommand calls e for one of the machine's commands. step.variant counts
// back from the newest.
func updateCommand[Req, Res any](m *machine, s step, e api.Endpoint[Req, Res], req func(id string) Req) error {
	var ids []string
	for _, c := range m.commands {
		if c.machine == m {
			ids = append(ids, c.id)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	_, err := simcluster.Call(m.Cluster, e, req(ids[len(ids)-1-s.variant%len(ids)]))
	return ignoreAPIError(err)
}

func ignoreAPIError(err error) error {
	if _, ok := errors.AsType[*api.Error](err); ok {
		return nil
	}
	return err
}

// send queues a command for the machine. All deploys target one app, so they
// share a lane. Every other command gets its own running app, so that its
// effects can be counted separately.
func (m *machine) send(kind api.AnyKind) error {
	number := len(m.commands) + 1
	c := &trackedCommand{machine: m, kind: kind.Name(), app: fmt.Sprint("app", number)}
	var payload any = map[string]string{"app_id": c.app, "app": c.app}
	if c.kind == "deploy" {
		payload = api.DeployPayload{
			DeploymentID: "dep_" + c.app,
			AppID:        "web",
			App:          "web",
			Revision:     int64(number),
			AppSpec:      api.AppSpec{Image: "web:1", MinReadyS: 1},
		}
	}
	m.ensureAppRunning(c)
	data, err := json.Marshal(payload)
	if err != nil {
		return err
	}
	res, err := simcluster.Call(m.Cluster, api.SendCommand, api.SendCommandRequest{
		Node: m.name, Kind: c.kind, Payload: data, ExpiresInS: 45,
	})
	if err != nil {
		return ignoreAPIError(err)
	}
	c.id = res.ID
	m.commands = append(m.commands, c)
	return nil
}

// ensureAppRunning creates the container that c acts on, if it is missing.
func (m *machine) ensureAppRunning(c *trackedCommand) {
	all := m.engine.Containers()
	if c.kind == "deploy" ||
		slices.ContainsFunc(all, func(container fakedocker.Container) bool { return container.ID == c.app }) {
		return
	}
	m.engine.SetContainers(append(all, fakedocker.RunningContainer(c.app, map[string]string{
		"beckon.node": m.node, "beckon.app": c.app, "beckon.deployment": "dep_" + c.app, "beckon.revision": "1",
		"beckon.min-ready-s": "1", "beckon.restart": "always",
	}, m.now().Add(-time.Hour))))
}
