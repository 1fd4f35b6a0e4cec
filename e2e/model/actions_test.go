package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// actions maps each value of step.action to the function that performs it.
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
		if m.savedSnapshot == nil {
			return m.saveSnapshot()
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
		_, err := simfleet.Call(m.Fleet, api.RevokeNode, api.RevokeNodeRequest{Node: m.node})
		return ignoreAPIError(err)
	},

	// These actions apply to stackModel.
	"deploy":        func(m *machine, s step) error { return m.deployStack(changedServices[s.variant], "") },
	"deploy broken": deployBrokenStack,
	"rollback": func(m *machine, _ step) error {
		return m.recordDeploy(simfleet.Call(m.Fleet, api.RollbackApp, api.RollbackAppRequest{App: stackApp}))
	},
	"stop":    changeServices(api.StopApp),
	"start":   changeServices(api.StartApp),
	"restart": changeServices(api.RestartApp),
	"remove": func(m *machine, _ step) error {
		return sendOperation(m, api.DeleteApp, api.DeleteAppRequest{App: stackApp}, nil)
	},
	"delete container": deleteContainers,
	"engine outage":    engineOutage,
	// Docker reserves a container's name before it lists the container, so a
	// request from a killed agent can make the next attempt fail.
	"reserve name": func(m *machine, _ step) error {
		m.nameReserved.Store(true)
		return nil
	},
	"restart engine": func(m *machine, _ step) error {
		m.engine.Restart()
		return nil
	},

	// These actions apply to rolloutModel.
	"roll out":        rollOut(false),
	"roll out broken": rollOut(true),
	"set policy": func(m *machine, s step) error {
		m.policy = m.policy.Merge(policyChanges[s.variant])
		return nil
	},
	"pause rollout":  func(m *machine, _ step) error { return m.pauseRollout() },
	"resume rollout": func(m *machine, s step) error { return m.resumeRollout(s.variant%2 == 1) },
	"cancel rollout": func(m *machine, _ step) error { return m.cancelRollout() },
	"relabel":        func(m *machine, s step) error { return m.relabel(labelSets[s.variant]) },
	"drain":          drain,
	"join":           join,
	"partition":      partition,
	"partition zone": partitionZone,
	"fail deploys":   failDeploys,
}

// commandSequences holds the commands of the "send" action, by step.variant.
var commandSequences = [][]api.AnyKind{
	{api.Restart}, {api.Deploy, api.Deploy, api.Deploy}, {api.Deploy, api.Stop}, {api.Restart, api.Remove},
}

// clockJumps holds the offsets of the clock actions, by step.variant.
var clockJumps = []time.Duration{-time.Hour, -time.Minute, time.Minute, time.Hour}

// updateCommand calls e for one of the machine's commands. step.variant selects
// the command: 0 is the newest, 1 the one before it, and so on.
func updateCommand[Req, Res any](m *machine, s step, e api.Endpoint[Req, Res], req func(id string) Req) error {
	var ids []string
	for _, c := range m.commands {
		if c.machine == m {
			ids = append(ids, c.id)
		}
	}
	for _, op := range m.operations {
		ids = append(ids, op.commandID)
	}
	if len(ids) == 0 {
		return nil
	}
	_, err := simfleet.Call(m.Fleet, e, req(ids[len(ids)-1-s.variant%len(ids)]))
	return ignoreAPIError(err)
}

func ignoreAPIError(err error) error {
	if _, ok := errors.AsType[*api.Error](err); ok {
		return nil
	}
	return err
}

func ignoreCodes(err error, codes ...api.Code) error {
	if slices.ContainsFunc(codes, func(code api.Code) bool { return errors.Is(err, code) }) {
		return nil
	}
	return err
}

// preinstalledAppCount is the number of apps that each machine of commandModel starts with.
const preinstalledAppCount = 6

func preinstalledAppName(i int) string { return fmt.Sprint("app", i) }

func preinstallApps(m *machine) (err error) {
	for i := range preinstalledAppCount {
		_, sendErr := m.sendRaw(api.Deploy, m.deployPayload(preinstalledAppName(i), 1))
		err = errors.Join(err, sendErr)
	}
	return err
}

// deployPayload returns a deploy of the image APP:REVISION.
func (m *machine) deployPayload(app string, revision int) api.DeployPayload {
	service := api.Service{Image: fmt.Sprint(app, ":", revision), Restart: api.RestartUnlessStopped, MinReadyS: 1}
	return api.DeployPayload{
		DeploymentID: fmt.Sprintf("dep_%s_%s_%d", m.name, app, revision), AppID: app, App: app,
		Revision: int64(revision), Spec: api.AppSpec{Services: map[string]api.Service{app: service}},
	}
}

// send queues a command for the machine. All deploys target one app, so the
// agent must run them in order. Every other command targets a preinstalled app
// that no earlier command has used, so that its effects can be counted
// separately.
func (m *machine) send(kind api.AnyKind) error {
	app, revision := preinstalledAppName(m.usedApps), 1
	var payload any = api.ServicesPayload{AppID: app, App: app}
	if kind.Name() == "deploy" {
		app, revision = "web", len(m.commands)+1
		payload = m.deployPayload(app, revision)
	} else if m.usedApps++; m.usedApps > preinstalledAppCount {
		return nil
	}
	id, err := m.sendRaw(kind, payload)
	if err != nil {
		return ignoreCodes(err, api.NodeInactive, api.NotFound)
	}
	m.commands = append(m.commands,
		&trackedCommand{id: id, machine: m, kind: kind.Name(), image: fmt.Sprint(app, ":", revision)})
	return nil
}

func (m *machine) sendRaw(kind api.AnyKind, payload any) (id string, err error) {
	data, err := json.Marshal(payload)
	if err != nil {
		return "", err
	}
	res, err := simfleet.Call(m.Fleet, api.SendCommand, api.SendCommandRequest{
		Node: m.name, Kind: kind.Name(), Payload: data, ExpiresInS: 45,
	})
	return res.ID, err
}
