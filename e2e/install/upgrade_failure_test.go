package install

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// badUpgrade is one way for an upgrade to go wrong.
type badUpgrade struct {
	name string

	fake      *agentbin.Behavior                          // the release; nil means the real agent
	header    func(*elf.Header64)                         // modifies the release before it is added
	download  faultnet.Handler                            // serves the download
	setup     func(n *fleetNode, version, release string) // runs before the request
	env       []string
	smallDisk bool // the state directory has no room for the release

	state  api.UpgradeState
	reason string // pattern for the output of beckon node show
}

const (
	shortTimeout = "BECKON_UPGRADE_TIMEOUT=10s"
	// A download that makes no progress times out several times.
	downloadTimeout = "BECKON_UPGRADE_TIMEOUT=2s"
)

var badUpgrades = []badUpgrade{
	{name: "exits at once", fake: &agentbin.Behavior{}, state: api.UpgradeRolledBack, reason: "exit status 1"},
	{
		name: "hangs", fake: &agentbin.Behavior{Hang: true}, env: []string{shortTimeout},
		state: api.UpgradeRolledBack, reason: "within 10s",
	},
	{
		// The timeout also limits each download attempt. Under the race detector, the
		// proxy takes longer than shortTimeout to forward the real agent.
		name: "cannot connect", env: []string{"BECKON_UPGRADE_TIMEOUT=45s"},
		setup: func(n *fleetNode, version, _ string) { n.proxy.Faults.InjectAll(onlyVersion(version, faultnet.Abort)) },
		state: api.UpgradeRolledBack, reason: "within 45s.*502",
	},
	{
		name: "crashes after its first heartbeat", env: []string{"BECKON_UPGRADE_TRIAL_PERIOD=30s"},
		setup: killAfterHeartbeat, state: api.UpgradeRolledBack, reason: "killed",
	},
	{
		name: "hangs in the self-test", fake: &agentbin.Behavior{HangInSelfTest: true}, env: []string{shortTimeout},
		state: api.UpgradeFailed, reason: "self-test.*10s",
	},
	{
		name: "crashes in the self-test", header: func(h *elf.Header64) { h.Entry = 1 },
		state: api.UpgradeFailed, reason: "self-test.*segmentation fault",
	},
	{
		name: "wrong platform", fake: &agentbin.Behavior{SelfTest: map[string]any{"arch": "riscv64"}},
		state: api.UpgradeFailed, reason: "linux/riscv64",
	},
	{
		name: "reports another version", fake: &agentbin.Behavior{SelfTest: map[string]any{"version": "7.7.7"}},
		state: api.UpgradeFailed, reason: `7\.7\.7`,
	},
	{
		name: "state format too old", fake: &agentbin.Behavior{SelfTest: map[string]any{"state_formats": []int{0}}},
		state: api.UpgradeFailed, reason: "state format",
	},
	{
		name: "wrong digest", fake: &agentbin.Behavior{},
		download: faultnet.RewriteBody(func(body []byte) []byte { return bytes.Replace(body, []byte("fake"), []byte("evil"), 1) }),
		state:    api.UpgradeFailed, reason: "checksum mismatch",
	},
	{
		name: "truncated download", fake: &agentbin.Behavior{}, env: []string{downloadTimeout},
		download: func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			size := int64(0) // a resumed download gets no further
			if r.Header.Get("Range") == "" {
				size = 100_000
			}
			forwardPrefix(w, r, next, size)
		},
		state: api.UpgradeFailed, reason: `received 100000 of \d+ bytes.*last error`,
	},
	{
		name: "HTML page with status 200", fake: &agentbin.Behavior{}, env: []string{downloadTimeout},
		download: faultnet.Respond(http.StatusOK, "text/html", "<h1>Blocked by policy</h1>"),
		state:    api.UpgradeFailed, reason: "download.*text/html.*Blocked by policy",
	},
	{name: "disk full", smallDisk: true, state: api.UpgradeFailed, reason: "not enough disk space"},
	{
		name: "release missing", fake: &agentbin.Behavior{}, setup: deleteStoredRelease,
		state: api.UpgradeFailed, reason: "missing or corrupt",
	},
}

func TestBadUpgradeKeepsOldVersion(t *testing.T) {
	f := newFleet(t)
	tests := map[string]func(*fleet){}
	for i, c := range badUpgrades {
		tests[c.name] = func(f *fleet) { c.test(f, fmt.Sprintf("2.%d.%d", i/10, i%10)) }
	}
	f.runConcurrently(tests)
}

func (c badUpgrade) test(f *fleet, version string) {
	t := f.t
	starts := filepath.Join(t.TempDir(), "starts")
	release := c.addRelease(f, version, starts)
	if c.smallDisk {
		f.StateRoot = durabletest.SmallDisk(t, 8<<20)
	}
	n := f.joinProxied().start(c.env...)
	f.StateRoot = ""
	n.proxy.Faults.Inject(api.GetPublicFile, c.download)
	if c.setup != nil {
		c.setup(n, version, release)
	}

	other := f.join("other-" + n.Name).start() // its name sorts later, so n is the canary
	rollout := n.requestUpgrade(version, other.Name)
	if got := n.wantOutcome(rollout, c.state, installedVersion); !regexp.MustCompile(c.reason).MatchString(got) {
		t.Errorf("reason = %q, want a match for %q", got, c.reason)
	}
	f.waitForRollout(rollout, api.RolloutPaused)

	// The agent does not retry the upgrade, even after a restart.
	finished, trialStarts := time.Now(), f.countStarts(starts, "run")
	n.stop()
	n.start().wantConnected(installedVersion)
	if got := n.proxy.Faults.Requests(api.GetPublicFile, finished); got != 0 {
		t.Errorf("downloads after the outcome = %d, want 0", got)
	}
	if got := n.proxy.Faults.Requests(api.GetPublicFile, time.Time{}); got > 1 && c.download == nil {
		t.Errorf("downloads = %d, want at most 1", got)
	}
	wantSelfTests := 0
	if c.fake != nil && c.download == nil && c.setup == nil {
		wantSelfTests = 1
	}
	if got := f.countStarts(starts, "self-test"); got != wantSelfTests {
		t.Errorf("self-tests = %d, want %d", got, wantSelfTests)
	}
	if got := f.countStarts(starts, "run"); got != trialStarts || got > 3 || (got > 0 && c.state == api.UpgradeFailed) {
		t.Errorf("starts = %d, of which %d before the outcome; want at most 3, all in a trial", got, trialStarts)
	}
	if got := n.storedBinaries(); len(got) > 0 {
		t.Errorf("stored binaries = %v, want none", got)
	}
	n.wantNodeShowOutput(c.reason)
	if r := f.waitForRollout(rollout, api.RolloutPaused); r.Counts[api.RolloutNodePending] != 1 {
		t.Errorf("rollout = %+v, want the other node to be pending", r)
	}
}

// addRelease builds the release, uploads it to the server and returns the path of its
// binary. A fake agent appends a line to the file named log each time it starts.
func (c badUpgrade) addRelease(f *fleet, version, log string) (path string) {
	if c.fake == nil {
		path = agentbin.Real(f.t, version)
	} else {
		behavior := *c.fake
		behavior.Log = log
		path = agentbin.Fake(f.t, version, behavior)
	}
	if c.header != nil {
		f.patchELFHeader(path, c.header)
	}
	f.beckon("release", "add", path)
	return path
}

func killAfterHeartbeat(n *fleetNode, version, _ string) {
	kill := func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		pid := n.agentPID()
		faultnet.BufferResponse(w, r, next)
		time.AfterFunc(time.Second, func() { syscall.Kill(pid, syscall.SIGKILL) })
	}
	n.proxy.Faults.Inject(api.Heartbeat, onlyVersion(version, kill))
}

func deleteStoredRelease(n *fleetNode, _, release string) {
	data, err := os.ReadFile(release)
	n.f.must(err)
	n.f.must(os.Remove(filepath.Join(n.f.DataDir, "releases", fmt.Sprintf("%x", sha256.Sum256(data)))))
}

func (f *fleet) patchELFHeader(path string, patch func(*elf.Header64)) {
	f.t.Helper()
	data, err := os.ReadFile(path)
	f.must(err)
	var header elf.Header64
	_, err = binary.Decode(data, binary.NativeEndian, &header)
	f.must(err)
	patch(&header)
	_, err = binary.Encode(data, binary.NativeEndian, header)
	f.must(err)
	f.must(os.WriteFile(path, data, 0o700))
}

// countStarts returns how often a fake agent has logged a subcommand.
func (f *fleet) countStarts(log, command string) int {
	f.t.Helper()
	data, err := os.ReadFile(log)
	if !os.IsNotExist(err) {
		f.must(err)
	}
	return strings.Count(string(data), command+"\n")
}
