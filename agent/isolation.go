package agent

import (
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/isolation"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
)

// newIsolation constructs the service that isolates database networks with firewall
// rules and verifies the isolation from temporary (probe) containers.
func newIsolation(
	cfg Config, dir *state.Dir, id *state.Identity, tracker *status.Tracker, trigger *status.HeartbeatTrigger,
) (*isolation.Manager, error) {
	ns, err := dir.Namespace()
	if err != nil {
		return nil, err
	}
	engine, err := docker.New(docker.Config{
		Host: cfg.Docker, Dial: cfg.Dial, Namespace: isolation.ProbeNamespace(ns.Name), NodeID: id.NodeID,
	})
	if err != nil {
		return nil, err
	}
	return isolation.New(isolation.Config{
		Enabled: cfg.Databases, Tier: id.Tier, Namespace: ns.Name, Engine: engine,
		ResultFile: dir.Path("isolation-check"), Status: tracker, Heartbeat: trigger.Wakeup, Log: cfg.Log,
	}), nil
}
