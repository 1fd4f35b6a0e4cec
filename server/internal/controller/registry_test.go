package controller_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func (f *fixture) setRegistryReachable(node string, reachable bool) {
	health := &api.Health{Registry: &api.RegistryHealth{Configured: true, Reachable: reachable}}
	f.agents[node].Heartbeat(f.t, api.HeartbeatRequest{Health: health})
}

func TestNodeWithUnreachableRegistryKeepsAppAndUpdatesLater(t *testing.T) {
	forEachBackend(t, "n1 n2", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.join("n3")
		f.setRegistryReachable("n2", false)
		f.setRegistryReachable("n3", false)
		f.wantCommands("")
		f.wantContains("warnings", f.deploy(siteA, atOnce).Warnings, "registry is unreachable")
		f.completeCommands("n1:2")
		f.wantRollout(api.RolloutCompleted, "")
		f.wantCommands("")
		f.setRegistryReachable("n2", true)
		f.completeCommands("n2:2")
		f.setRegistryReachable("n3", true)
		f.wantCommands("n3:2")
	})
}

func TestNodeThatLosesRegistryDuringRolloutUpdatesLater(t *testing.T) {
	forEachBackend(t, "n1 n2", func(f *fixture) {
		f.deployAndSucceed(siteA)
		canary := f.deploy(siteA, oneByOne).Items[0].Node
		other := map[string]string{"n1": "n2", "n2": "n1"}[canary]
		f.setRegistryReachable(other, false)
		f.succeed(canary)
		f.wantCommands("")
		f.setRegistryReachable(other, true)
		f.completeCommands(other + ":2")
		f.wantRollout(api.RolloutCompleted, "")
	})
}
