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

// doings are what may happen in a step.
var doings = map[string]func(*machine, step) error{
	"nothing": func(*machine, step) error { return nil },
	"send": func(m *machine, s step) error {
		for _, kind := range orders[s.item] {
			if err := m.send(kind); err != nil {
				return err
			}
		}
		return nil
	},
	"cancel": func(m *machine, s step) error {
		return change(m, s, api.CancelCommand, func(id string) api.CancelCommandRequest { return api.CancelCommandRequest{ID: id} })
	},
	"abandon": func(m *machine, s step) error {
		return change(m, s, api.AbandonCommand, func(id string) api.AbandonCommandRequest {
			return api.AbandonCommandRequest{ID: id, Reason: "enough"}
		})
	},
	"power": func(m *machine, s step) error { // cut, and there again at once or with the next one
		if m.life == nil {
			return m.start()
		}
		if err := m.kill(); err != nil || s.item == 0 {
			return err
		}
		later(s.pause)
		return m.start()
	},
	"server's power": func(m *machine, s step) error {
		if err := m.crash(); err != nil {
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
		return m.goBack()
	},
	"backup": func(m *machine, _ step) error { // likewise
		if m.kept == nil {
			m.kept = m.Backup()
			return nil
		}
		m.restoreKept()
		return nil
	},
	"clock": func(m *machine, s step) error {
		m.ahead.Add(int64(leaps[s.item]))
		return nil
	},
	"server's clock": func(m *machine, s step) error {
		m.ClockOffset.Add(int64(leaps[s.item]))
		return nil
	},
	"revoke": func(m *machine, _ step) error {
		m.revoked = true
		_, err := simcluster.Call(m.Cluster, api.RevokeNode, api.RevokeNodeRequest{Node: m.node})
		return unlessRefused(err)
	},
}

// orders are what an operator sends at once.
var orders = [][]api.AnyKind{{api.Restart}, {api.Deploy, api.Deploy, api.Deploy}, {api.Deploy, api.Stop}, {api.Restart, api.Remove}}

// leaps are what clocks do.
var leaps = []time.Duration{-time.Hour, -time.Minute, time.Minute, time.Hour}

// change has an operator do something to one of the machine's commands.
func change[Req, Res any](m *machine, s step, e api.Endpoint[Req, Res], req func(id string) Req) error {
	var mine []string
	for _, c := range m.all {
		if c.machine == m {
			mine = append(mine, c.id)
		}
	}
	if len(mine) == 0 {
		return nil
	}
	_, err := simcluster.Call(m.Cluster, e, req(mine[len(mine)-1-s.item%len(mine)]))
	return unlessRefused(err)
}

func unlessRefused(err error) error {
	if _, refused := errors.AsType[*api.Error](err); refused {
		return nil
	}
	return err
}

// send sends the machine a command: a deploy, whose lane has others, or what happens
// once to an app of its own, which has been running there.
func (m *machine) send(kind api.AnyKind) error {
	number := len(m.all) + 1
	c := &sent{machine: m, kind: kind.Name(), app: fmt.Sprint("app", number)}
	var payload any = map[string]string{"app_id": c.app, "app": c.app}
	if c.kind == "deploy" {
		payload = api.DeployPayload{
			DeploymentID: "dep_" + c.app, AppID: "web", App: "web", Revision: int64(number), AppSpec: api.AppSpec{Image: "web:1", MinReadyS: 1},
		}
	}
	m.host(c)
	text, err := json.Marshal(payload)
	if err != nil {
		return err
	}
	res, err := simcluster.Call(m.Cluster, api.SendCommand, api.SendCommandRequest{Node: m.name, Kind: c.kind, Payload: text, ExpiresInS: 45})
	if err != nil {
		return unlessRefused(err)
	}
	c.id = res.ID
	m.all = append(m.all, c)
	return nil
}

// host has the app of a command run on the machine, where it was not there before.
func (m *machine) host(c *sent) {
	all := m.engine.Containers()
	if c.kind == "deploy" || slices.ContainsFunc(all, func(one fakedocker.Container) bool { return one.ID == c.app }) {
		return
	}
	m.engine.SetContainers(append(all, fakedocker.RunningContainer(c.app, map[string]string{
		"beckon.node": m.node, "beckon.app": c.app, "beckon.deployment": "dep_" + c.app, "beckon.revision": "1",
		"beckon.observe-s": "1", "beckon.restart": "always",
	}, m.now().Add(-time.Hour))))
}
