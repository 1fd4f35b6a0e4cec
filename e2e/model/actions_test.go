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

// actions are what may happen in a step.
var actions = map[string]func(*machine, step) error{
	"nothing": func(*machine, step) error { return nil },
	"send": func(m *machine, s step) error {
		for _, kind := range commandSequences[s.variant] {
			if err := m.send(kind); err != nil {
				return err
			}
		}
		return nil
	},
	"cancel": func(m *machine, s step) error {
		return updateCommand(m, s, api.CancelCommand, func(id string) api.CancelCommandRequest { return api.CancelCommandRequest{ID: id} })
	},
	"abandon": func(m *machine, s step) error {
		return updateCommand(m, s, api.AbandonCommand, func(id string) api.AbandonCommandRequest {
			return api.AbandonCommandRequest{ID: id, Reason: "enough"}
		})
	},
	"power": func(m *machine, s step) error { // cut, and there again at once or with the next one
		if m.process == nil {
			return m.start()
		}
		if err := m.kill(); err != nil || s.variant == 0 {
			return err
		}
		later(s.pause)
		return m.start()
	},
	"server's power": func(m *machine, s step) error {
		if err := m.crashServer(); err != nil {
			return err
		}
		later(s.pause)
		m.StartServer()
		return nil
	},
	"snapshot": func(m *machine, _ step) error { // taken, and gone back to with the next one
		if m.saved == nil {
			return m.save()
		}
		return m.revert()
	},
	"backup": func(m *machine, _ step) error { // likewise
		if m.backup == nil {
			m.backup = m.Backup()
			return nil
		}
		m.restoreBackup()
		return nil
	},
	"clock": func(m *machine, s step) error {
		m.clockOffset.Add(int64(clockJumps[s.variant]))
		return nil
	},
	"server's clock": func(m *machine, s step) error {
		m.ClockOffset.Add(int64(clockJumps[s.variant]))
		return nil
	},
	"revoke": func(m *machine, _ step) error {
		m.revoked = true
		_, err := simcluster.Call(m.Cluster, api.RevokeNode, api.RevokeNodeRequest{Node: m.node})
		return ignoreAPIError(err)
	},
}

// commandSequences are what an operator sends at once.
var commandSequences = [][]api.AnyKind{{api.Restart}, {api.Deploy, api.Deploy, api.Deploy}, {api.Deploy, api.Stop}, {api.Restart, api.Remove}}

// clockJumps are what clocks do.
var clockJumps = []time.Duration{-time.Hour, -time.Minute, time.Minute, time.Hour}

// updateCommand has an operator do something to one of the machine's commands.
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
	if _, refused := errors.AsType[*api.Error](err); refused {
		return nil
	}
	return err
}

// send sends the machine a command: a deploy, whose lane has others, or what happens
// once to an app of its own, which has been running there.
func (m *machine) send(kind api.AnyKind) error {
	number := len(m.commands) + 1
	c := &trackedCommand{machine: m, kind: kind.Name(), app: fmt.Sprint("app", number)}
	var payload any = map[string]string{"app_id": c.app, "app": c.app}
	if c.kind == "deploy" {
		payload = api.DeployPayload{
			DeploymentID: "dep_" + c.app, AppID: "web", App: "web", Revision: int64(number), AppSpec: api.AppSpec{Image: "web:1", MinReadyS: 1},
		}
	}
	m.ensureAppRunning(c)
	text, err := json.Marshal(payload)
	if err != nil {
		return err
	}
	res, err := simcluster.Call(m.Cluster, api.SendCommand, api.SendCommandRequest{Node: m.name, Kind: c.kind, Payload: text, ExpiresInS: 45})
	if err != nil {
		return ignoreAPIError(err)
	}
	c.id = res.ID
	m.commands = append(m.commands, c)
	return nil
}

// ensureAppRunning has the app of a command run on the machine, where it was not there before.
func (m *machine) ensureAppRunning(c *trackedCommand) {
	all := m.engine.Containers()
	if c.kind == "deploy" || slices.ContainsFunc(all, func(container fakedocker.Container) bool { return container.ID == c.app }) {
		return
	}
	m.engine.SetContainers(append(all, fakedocker.RunningContainer(c.app, map[string]string{
		"beckon.node": m.node, "beckon.app": c.app, "beckon.deployment": "dep_" + c.app, "beckon.revision": "1",
		"beckon.observe-s": "1", "beckon.restart": "always",
	}, m.now().Add(-time.Hour))))
}
