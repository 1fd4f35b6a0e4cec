package crash

import (
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// Every crash point named by a string literal must be tested, and every crash
// point that the tests name must exist in the code.
func TestEveryCrashPointIsTested(t *testing.T) {
	var declared []crashPoint
	for _, process := range []string{"server", "agent"} {
		for _, name := range repofile.CrashPoints(t, process) {
			declared = append(declared, crashPoint{process, name})
		}
	}
	tested := slices.Concat(commandCrashPoints, batchCrashPoints, controllerCrashPoints)
	// See TestKillMatrixCoversReconciler in e2e/app and TestAgentKillsDropNoRequests in e2e/ingress.
	coveredElsewhere := append(repofile.ReconcilerCrashPoints(t), repofile.CrashPoints(t, "agent/internal/ingress")...)
	// See TestVolumeCommandsSurviveAgentKills in e2e/database.
	coveredElsewhere = append(coveredElsewhere, repofile.CrashPoints(t, "agent/internal/volumebackup")...)
	// See TestKillMatrixCoversDatabases in e2e/database.
	coveredElsewhere = append(coveredElsewhere, repofile.CrashPoints(t, "agent/internal/postgres")...)
	// See TestUpgradeSurvivesKills in e2e/install.
	coveredElsewhere = append(coveredElsewhere, repofile.UpgradeCrashPoints(t)...)
	for _, name := range coveredElsewhere {
		tested = append(tested, crashPoint{"agent", name})
	}
	for _, p := range declared {
		if !slices.Contains(tested, p) && !slices.Contains(reconcileCrashPoints, p) {
			t.Errorf("no test kills the %s at crash point %q", p.process, p.name)
		}
	}
	for _, p := range tested {
		if !slices.Contains(declared, p) {
			t.Errorf("the %s has no crash point %q", p.process, p.name)
		}
	}
}
