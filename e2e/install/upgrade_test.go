package install

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	n := f.join("").start()

	// Patching the version string in a copy of the agent binary is much faster than
	// building the agent again.
	const version = "1.1.0-dev"
	agent, err := os.ReadFile(filepath.Join(f.BinDir, "beckon-agent"))
	f.must(err)
	release := filepath.Join(t.TempDir(), "beckon-agent")
	f.must(os.WriteFile(release, bytes.ReplaceAll(agent, []byte("0.0.0-dev"), []byte(version)), 0o600))
	f.beckon("release", "add", release, "--version", version)
	n.upgrade(version)

	f.addBadRelease()
	n.stop()
	n.start(shortTimeout) // which also shortens the delay between starts
	n.wantOutcome(n.requestUpgrade(badVersion), api.UpgradeRolledBack, version)
	n.wantNodeShowOutput(`6\.6\.6.*exit status 1`)
}

func TestUpgradeThroughInterceptingProxy(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion)
	original, err := os.ReadFile(f.installed)
	f.must(err)
	n := f.joinProxied().start()

	f.beckon("node", "upgrade", "--to", "v"+goodVersion, "--min-healthy", "0s")
	n.stop()
	n.start().wantConnected(goodVersion)
	if got := n.proxy.Faults.Requests(api.GetPublicFile, time.Time{}); got != 1 {
		t.Errorf("downloads through the proxy = %d, want 1", got)
	}
	if got, err := os.ReadFile(f.installed); err != nil || !bytes.Equal(got, original) {
		t.Errorf("the installed binary has changed (read error: %v)", err)
	}
}

func TestInterruptedDownloadResumes(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion)
	n := f.joinProxied().start()

	// The first response breaks off, and the second stalls until the agent is killed.
	const part = 1 << 20
	var mu sync.Mutex
	var ranges []string
	n.proxy.Faults.Inject(api.GetPublicFile, func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		mu.Lock()
		ranges = append(ranges, r.Header.Get("Range"))
		request := len(ranges)
		mu.Unlock()
		if request > 2 {
			faultnet.BufferResponse(w, r, next)
			return
		}
		forwardPrefix(w, r, next, part)
		if request == 1 {
			_ = wait.Until(wait.Timeout, func() error { return n.checkDownloaded(part) }) // on a timeout, the check of ranges fails
		} else {
			<-r.Context().Done()
		}
		panic(http.ErrAbortHandler)
	})
	rollout := n.requestUpgrade(goodVersion)
	wait.For(t, "the second part", func() error { return n.checkDownloaded(2 * part) })
	n.Process.Kill()
	n.StartNoWait()

	n.wantOutcome(rollout, api.UpgradeSucceeded, goodVersion)
	mu.Lock()
	defer mu.Unlock()
	if want := []string{"", "bytes=1048576-", "bytes=2097152-"}; !slices.Equal(ranges, want) {
		t.Errorf("Range headers = %q, want %q", ranges, want)
	}
}

// forwardPrefix forwards the response's headers and the first size bytes of its body.
func forwardPrefix(w http.ResponseWriter, r *http.Request, next http.RoundTripper, size int64) {
	res, err := next.RoundTrip(r)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer res.Body.Close()
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	io.CopyN(w, res.Body, size) // fails only if the client disconnected
	http.NewResponseController(w).Flush()
}

func (n *fleetNode) checkDownloaded(size int64) error {
	for _, path := range n.storedBinaries() {
		if info, err := os.Stat(path); err == nil && info.Size() == size {
			return nil
		}
	}
	return fmt.Errorf("none of %v has %d bytes", n.storedBinaries(), size)
}

func TestOverloadedServerCausesNoRollback(t *testing.T) {
	const timeout = 15 * time.Second
	f := newFleet(t)
	f.addReleases(goodVersion)
	overload := func(fault faultnet.Handler) func(*fleet) {
		return func(f *fleet) {
			n := f.joinProxied().start("BECKON_UPGRADE_TIMEOUT=" + timeout.String())
			rollout, resume := n.upgradeUntil(goodVersion, "upgrade_switched")
			n.proxy.Faults.InjectAll(fault)
			resume()
			var pid int
			wait.For(f.t, "the trial", func() error {
				if pid = n.agentPID(); pid == n.Process.PID() {
					return errors.New("the launcher has no child")
				}
				return nil
			})
			time.Sleep(2 * timeout)
			if got := n.get().Upgrade; got.State.Terminal() {
				f.t.Fatalf("upgrade = %+v during the overload, want no outcome", got)
			}
			n.proxy.Faults.Reset()
			n.wantOutcome(rollout, api.UpgradeSucceeded, goodVersion)
			f.waitForRollout(rollout, api.RolloutCompleted)
			if got := n.agentPID(); got != pid {
				f.t.Errorf("agent PID = %d, want %d from the start of the trial", got, pid)
			}
		}
	}
	f.runConcurrently(map[string]func(*fleet){
		"429": overload(faultnet.Respond(http.StatusTooManyRequests, "text/plain", "slow down", "Retry-After", "5")),
		"503": overload(faultnet.ForgeError(api.Unavailable)),
	})
}

func TestUpgradeBackAndForth(t *testing.T) {
	const a, b = goodVersion, laterVersion
	f := newFleet(t)
	f.addReleases(installedVersion, a, b)
	n := f.join("").start()
	for _, version := range []string{a, b, a} {
		n.upgrade(version)
	}

	// The request to return to version a arrives while version b is running but not
	// yet confirmed.
	_, resume := n.upgradeUntil(b, "upgrade_connected")
	rollout := n.requestUpgrade(a)
	resume()
	n.wantOutcome(rollout, api.UpgradeSucceeded, a)
	n.wantConnected(a)
	n.stop()
	n.start().wantConnected(a)

	// Cleanup must keep the binaries that a restart and a rollback need.
	f.addBadRelease()
	for _, version := range []string{b, installedVersion, b} {
		n.upgrade(version)
		n.wantOutcome(n.requestUpgrade(badVersion), api.UpgradeRolledBack, version)
	}
	if got := n.storedBinaries(); len(got) > 2 {
		t.Errorf("stored binaries = %v, want only the active and fallback versions", got)
	}
}

func TestLeavingFleetReturnsToInstalledVersion(t *testing.T) {
	f, other := newFleet(t), startFleet(t)
	f.addReleases(goodVersion)
	other.addReleases(goodVersion)
	n := f.join("").start()
	agent := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(f.installed, append(args, "--state", n.State)...).CombinedOutput()
		if err != nil {
			t.Fatalf("beckon-agent %s: %v\n%s", args[0], err, out)
		}
		return string(out)
	}
	moveTo := func(to *fleet, flags ...string) {
		t.Helper()
		token := testfleet.Must(to.Fleet, api.CreateJoinToken,
			api.CreateJoinTokenRequest{Name: "moved", AutoApprove: true, AllowMachineReuse: true})
		agent(append([]string{
			"join", "--no-run", "--url", token.URL, "--token", token.Token, "--ca-sha256", token.CASHA256,
		}, flags...)...)
		n.f, n.ID, n.Name = to, token.NodeID, "moved"
	}

	n.upgrade(goodVersion)
	n.Rejoin()
	n.start().wantConnected(goodVersion)

	n.stop()
	moveTo(other, "--rejoin")
	n.start().wantConnected(installedVersion)

	n.upgrade(goodVersion)
	n.stop()
	agent("leave")
	moveTo(f)
	n.start().wantConnected(installedVersion)
	if got := n.storedBinaries(); len(got) > 0 {
		t.Errorf("stored binaries = %v, want none", got)
	}
}

// An agent that cannot reach the server still sends liveness signals (SIGUSR1) to its
// launcher, the parent process that supervises upgrades. The test acts as the launcher.
func TestDisconnectedAgentReportsLiveness(t *testing.T) {
	f := newFleet(t)
	n := f.join("")
	alive := make(chan os.Signal, 1)
	signal.Notify(alive, syscall.SIGUSR1)
	defer signal.Stop(alive)
	agent := exec.Command(f.installed, "run", "--state", n.State, "--proxy", "http://127.0.0.1:1", "--no-proxy", "x.invalid")
	agent.Env = append(n.Env, "BECKON_LAUNCHER_VERSION=1.0.0", fmt.Sprint("BECKON_LAUNCHER_PID=", os.Getpid()))
	f.must(agent.Start())
	defer agent.Wait()
	defer agent.Process.Kill()
	for i := range 2 {
		select {
		case <-alive:
		case <-time.After(wait.Timeout):
			t.Fatalf("received %d liveness signals, want 2", i)
		}
	}
	if n.get().Hello != nil {
		t.Error("the agent reached the server")
	}
}

func TestCorruptConfirmedBinaryFallsBack(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion, laterVersion)
	n := f.join("").start()
	corrupt := func(version string) {
		t.Helper()
		n.stop()
		for _, path := range n.storedBinaries() {
			data, err := os.ReadFile(path)
			f.must(err)
			if bytes.Contains(data, []byte(":"+version+":")) {
				data[len(data)/2] ^= 1
				f.must(os.WriteFile(path, data, 0o700))
			}
		}
		n.start()
	}
	n.upgrade(goodVersion)
	n.upgrade(laterVersion)

	corrupt(laterVersion)
	n.waitFor("the rollback", func(node api.Node) bool { return node.Upgrade.State == api.UpgradeRolledBack })
	n.wantConnected(goodVersion)
	n.wantNodeShowOutput(`1\.2\.0.*corrupt`)

	corrupt(goodVersion)
	n.wantConnected(installedVersion)
	n.upgrade(laterVersion) // a new request downloads it again
}

func TestOfflineNodeUpgradesOnReturn(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion)
	online, offline := f.join("online").start(), f.join("offline").start()
	offline.stop()
	wait.For(t, "the node to be offline", func() error {
		if got := offline.get().Presence; got != api.Offline {
			return fmt.Errorf("presence = %s", got)
		}
		return nil
	})

	f.beckon("node", "upgrade", "--to", goodVersion, "--min-healthy", "0s")
	rollout := online.get().Upgrade.RolloutID
	online.wantOutcome(rollout, api.UpgradeSucceeded, goodVersion)
	f.waitForRollout(rollout, api.RolloutCompleted)

	f.Stop()
	f.Start("")
	offline.StartNoWait()
	offline.wantOutcome(rollout, api.UpgradeSucceeded, goodVersion)
}

func TestAgentWithUnsupportedProtocolUpgrades(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion)
	n := f.join("").start()
	n.stop()
	n.Binary = agentbin.Outdated(t, "0.9.0")
	n.StartNoWait()
	wait.For(t, "a 426 response", func() error {
		if !strings.Contains(n.Process.Stderr(), "protocol 0 is not supported") {
			return errors.New("the agent has not logged one")
		}
		return nil
	})
	n.waitFor("the node to be offline", func(node api.Node) bool { return node.Presence == api.Offline })

	f.beckon("node", "upgrade", "--to", goodVersion, "--min-healthy", "0s")
	if got := n.get().Upgrade; got == nil || got.State != api.UpgradeSucceeded {
		t.Fatalf("upgrade = %+v after the rollout, want it to have succeeded as the canary", got)
	}
	n.wantConnected(goodVersion)
}

func TestUpgradeRunsInBatchesAfterCanary(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion)
	starts := filepath.Join(t.TempDir(), "starts")
	f.beckon("release", "add", agentbin.Fake(t, badVersion, agentbin.Behavior{Log: starts}))
	nodes := []*fleetNode{f.join("a").start(), f.join("b").start(), f.join("c").start()}
	upgradeAll := func(version string) []string {
		return []string{"node", "upgrade", "--to", version, "--max-parallel", "2", "--min-healthy", "1s"}
	}
	batches := func() (sizes [4]int) {
		rollout := testfleet.Must(f.Fleet, api.ListRollouts, api.ListRolloutsRequest{}).Items[0].ID
		req := api.ListRolloutNodesRequest{Rollout: rollout}
		for _, n := range testfleet.Must(f.Fleet, api.ListRolloutNodes, req).Items {
			sizes[n.Batch]++
		}
		return sizes
	}

	f.beckonFails(`(?s)paused.*exit status 1|exit status 1.*paused`, upgradeAll(badVersion)...)
	for _, n := range nodes {
		n.wantConnected(installedVersion)
	}
	if got, want := batches(), [4]int{2, 1}; got != want {
		t.Errorf("nodes by batch of the bad release = %v, want %v", got, want)
	}
	if got := f.countStarts(starts, "self-test"); got != 1 {
		t.Errorf("the bad release reached %d nodes, want only the canary", got)
	}

	f.beckon(upgradeAll(goodVersion)...)
	if got, want := batches(), [4]int{0, 1, 2}; got != want {
		t.Errorf("nodes by batch of the good release = %v, want %v", got, want)
	}
	for _, n := range nodes {
		if got := n.get().AgentVersion; got != goodVersion {
			t.Errorf("%s runs version %s after the rollout, want %s", n.Name, got, goodVersion)
		}
	}
}

func TestIneligibleNodeIsNotUpgraded(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion)
	wantRefused := func(n *fleetNode, version, reason string) {
		n.f.t.Helper()
		n.f.beckonFails(reason, "node", "upgrade", "--to", version, n.Name)
		n.wantConnected(installedVersion)
		if got := n.storedBinaries(); len(got) > 0 {
			n.f.t.Errorf("stored binaries = %v, want none", got)
		}
	}
	// disableDuringRequest shows that the agent does not rely on the server's check.
	disableDuringRequest := func(f *fleet) {
		n := f.join("").start()
		rollout, _ := n.upgradeUntil(goodVersion, "upgrade_downloaded")
		n.Process.Kill()
		n.start("BECKON_NO_REMOTE_UPGRADES=1").wantOutcome(rollout, api.UpgradeFailed, installedVersion)
		n.wantNodeShowOutput("remote upgrades are disabled")
	}
	f.runConcurrently(map[string]func(*fleet){
		"disabled by the owner": func(f *fleet) {
			wantRefused(f.join("").start("BECKON_NO_REMOTE_UPGRADES=1"), goodVersion, "--no-remote-upgrades")
		},
		"disabled after the request": disableDuringRequest,
		"tier 2": func(f *fleet) {
			wantRefused(f.join("", "--tier", "2").start(), goodVersion, "tier")
		},
		"no binary for the platform": func(f *fleet) {
			path := agentbin.Fake(f.t, badVersion, agentbin.Behavior{})
			machine := elf.EM_AARCH64
			if runtime.GOARCH == "arm64" {
				machine = elf.EM_X86_64
			}
			f.patchELFHeader(path, func(h *elf.Header64) { h.Machine = uint16(machine) })
			f.beckon("release", "add", path)
			wantRefused(f.join("").start(), badVersion, "linux/"+runtime.GOARCH)
		},
		"no such release": func(f *fleet) { wantRefused(f.join("").start(), "9.9.9", `9\.9\.9`) },
	})
}

func TestServerRestoreDoesNotDowngrade(t *testing.T) {
	f := newFleet(t)
	f.addReleases(goodVersion, laterVersion)
	dir := t.TempDir()
	backup, passphrase := filepath.Join(dir, "server.bak"), filepath.Join(dir, "passphrase")
	f.must(os.WriteFile(passphrase, []byte("correct horse battery staple\n"), 0o600))

	// The backup has one finished upgrade request, and one unfinished request that its
	// node never receives.
	finished, open := f.join("finished").start(), f.join("open").start()
	nodes := []*fleetNode{finished, open}
	finished.upgrade(goodVersion)
	open.stop()
	open.requestUpgrade(goodVersion)
	f.beckon("backup", backup, "--data", f.DataDir, "--passphrase-file", passphrase)
	rollout := open.requestUpgrade(laterVersion)
	open.start().wantOutcome(rollout, api.UpgradeSucceeded, laterVersion)
	finished.upgrade(laterVersion)
	pids := []int{finished.agentPID(), open.agentPID()}

	f.ServerProcess.Kill()
	f.beckon("restore", backup, "--replace", "--data", f.DataDir, "--passphrase-file", passphrase)
	f.Start("")
	for _, n := range nodes {
		n.wantConnected(laterVersion)
	}
	f.beckon("fleet", "resume")
	for range 2 { // by its second heartbeat, an agent has acted on the first response
		for _, n := range nodes {
			n.wantConnected(laterVersion)
		}
	}
	for i, n := range nodes {
		if got := n.agentPID(); got != pids[i] {
			t.Errorf("agent PID of %s = %d, want %d from before the restore", n.Name, got, pids[i])
		}
	}
	open.upgrade(goodVersion) // new requests still arrive
}
