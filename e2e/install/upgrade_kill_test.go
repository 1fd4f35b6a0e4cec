package install

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// selfTestFailVersion is a release that fails its self-test.
const selfTestFailVersion = "6.6.7"

// The crash points that an upgrade reaches: commonPoints with any release, goodPoints
// with a release that works, and badPoints with a release that fails.
var (
	commonPoints = []string{
		"upgrade_started", "upgrade_downloaded", "upgrade_tested", "upgrade_switched",
		"launcher_trial_counted", "launcher_trial_started", "upgrade_reported",
	}
	goodPoints = slices.Concat(commonPoints, []string{"upgrade_connected", "upgrade_confirming", "upgrade_confirmed"})
	badPoints  = slices.Concat(commonPoints, []string{"launcher_trial_exited", "launcher_rolled_back", "upgrade_failed"})
)

func TestKillMatrixCoversUpgrades(t *testing.T) {
	got := slices.Compact(slices.Sorted(slices.Values(slices.Concat(goodPoints, badPoints))))
	want := slices.Compact(slices.Sorted(slices.Values(repofile.UpgradeCrashPoints(t))))
	if !slices.Equal(got, want) {
		t.Errorf("tested crash points = %q, want %q", got, want)
	}
}

// victims selects the processes to kill.
type victims struct{ agent, launcher bool }

func TestUpgradeSurvivesKills(t *testing.T) {
	f := newFleet(t)
	// Nodes cycle through three versions, so that every upgrade needs a download.
	versions := []string{goodVersion, laterVersion, "1.3.0"}
	f.addReleases(versions...)
	f.addBadRelease()
	f.beckon("release", "add",
		agentbin.Fake(t, selfTestFailVersion, agentbin.Behavior{SelfTest: map[string]any{"version": "7.7.7"}}))

	tests := map[string]func(*fleet){}
	// The launcher and the agent are separate processes only after the first upgrade.
	for name, v := range map[string]victims{"agent": {agent: true}, "launcher": {launcher: true}, "both": {true, true}} {
		tests[name+"/good"] = func(f *fleet) {
			n := f.join("").start()
			n.upgrade(versions[0])
			for i, point := range goodPoints {
				n.killDuringGoodUpgrade(v, point, versions[(i+1)%len(versions)])
			}
		}
		tests[name+"/bad"] = func(f *fleet) {
			n := f.join("").start()
			n.upgrade(goodVersion)
			for _, point := range badPoints {
				n.killDuringBadUpgrade(v, point, goodVersion)
			}
		}
	}
	for _, point := range goodPoints {
		tests["first upgrade/good/"+point] = func(f *fleet) {
			f.join("").start().killDuringGoodUpgrade(victims{true, true}, point, goodVersion)
		}
	}
	for _, point := range badPoints {
		tests["first upgrade/bad/"+point] = func(f *fleet) {
			f.join("").start().killDuringBadUpgrade(victims{true, true}, point, installedVersion)
		}
	}
	f.runConcurrently(tests)
}

func (n *fleetNode) killDuringGoodUpgrade(v victims, point, version string) {
	rollout := n.killDuringUpgrade(v, point, version)
	n.wantOutcome(rollout, api.UpgradeSucceeded, version)
	n.f.waitForRollout(rollout, api.RolloutCompleted)
}

func (n *fleetNode) killDuringBadUpgrade(v victims, point, running string) {
	version, state, reason := badVersion, api.UpgradeRolledBack, `6\.6\.6.*exit status 1`
	if point == "upgrade_failed" {
		version, state, reason = selfTestFailVersion, api.UpgradeFailed, `7\.7\.7`
	}
	rollout := n.killDuringUpgrade(v, point, version)
	n.wantOutcome(rollout, state, running)
	n.wantNodeShowOutput(reason)
	n.f.waitForRollout(rollout, api.RolloutFailed) // it has no other nodes
}

// killDuringUpgrade requests an upgrade and kills processes at a crash point. Like
// a service manager, it starts the service again if the launcher (the service's main
// process) was killed. It returns the rollout's ID once an agent has connected.
func (n *fleetNode) killDuringUpgrade(v victims, point, version string) string {
	n.f.t.Logf("upgrade to %s with a kill at %s", version, point)
	rollout, resume := n.upgradeUntil(version, point)
	// At some of the launcher's crash points, there is no agent.
	if pid := n.agentPID(); v.agent && pid != n.Process.PID() {
		syscall.Kill(pid, syscall.SIGKILL) // a bad release may have exited already
	}
	if v.launcher {
		n.Process.Kill()
	}
	killedAt := time.Now()
	resume()
	if v.launcher {
		n.StartNoWait()
	}
	n.waitForHeartbeat(killedAt)
	return rollout
}
