package console

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// TestUploadAndUpgrade uploads an agent binary and rolls it out to two nodes. The
// second one rolls back, and succeeds when the rollout is resumed.
func TestUploadAndUpgrade(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := newFleet(t, time.Minute, func(f *fleet) {
		f.add(machine{name: "web-1", site: "berlin", role: "web", cores: 1})
		f.add(machine{name: "web-2", site: "berlin", role: "web", cores: 1})
		f.add(machine{name: "db-1", site: "berlin", role: "database", cores: 1, noUpgrades: true})
	})
	b := browser.New(t, serveOnLoopback(t, f.Fleet))
	b.Allow("/actions/release/upload")
	b.Open("/nodes")
	signIn(b, f.Token)
	b.Click("Agent upgrades")

	// The binary has no version stamp, so the first attempt fails.
	path := filepath.Join(t.TempDir(), "beckon-agent")
	binary := append(releasetest.Binary("", runtime.GOARCH), make([]byte, 20<<20)...)
	if err := os.WriteFile(path, binary, 0o600); err != nil {
		t.Fatal(err)
	}
	b.Click("Upload binary")
	b.ChooseFile("[data-body]", path)
	b.Click("Show curl")
	b.WaitForText("#dialog pre", "--data-binary")
	b.ClickOn("#dialog .primary")
	b.WaitForText("#dialog .error", "version")
	b.Fill("[name=version]", "1.4.0")
	b.ClickOn("#dialog .primary")
	b.WaitForText("#releases", fmt.Sprintf("%.4x", sha256.Sum256(binary)))

	b.Click("Upgrade nodes")
	b.Fill("[name=healthy]", "0")
	b.ClickOn("#dialog .primary")
	b.WaitForText("[data-preview]", "Upgrade to 1.4.0: 2 nodes")
	b.WaitForText("[data-preview]", "Skip db-1")
	if rollouts := simfleet.Must(f.Fleet, api.ListRollouts, api.ListRolloutsRequest{}).Items; len(rollouts) > 0 {
		t.Fatalf("rollouts before confirming = %+v, want none", rollouts)
	}
	b.ClickOn("#dialog .primary")
	b.WaitForText("h1", "Rollout of agent 1.4.0")

	canary := f.machines["web-1"].upgrades.Next(t)
	canary.Report(api.UpgradeDownloading, "downloaded 5 MiB")
	b.WaitForText("td", "downloaded 5 MiB")
	canary.Succeed()
	f.machines["web-2"].upgrades.Next(t).Report(api.UpgradeRolledBack, hostileLogLine)
	b.WaitForText("#rollout h2", "Paused")
	b.WaitForText("#rollout .error", hostileLogLine)
	b.Click("Resume")
	b.ClickOn("#dialog .primary")
	f.machines["web-2"].upgrades.Next(t).Succeed()
	b.WaitForText("#rollout h2", "Completed")
	b.Click("web-2")
	b.WaitForText("#last-upgrade", "Upgraded to 1.4.0")
}
