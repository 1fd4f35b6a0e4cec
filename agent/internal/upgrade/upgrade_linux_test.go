package upgrade

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// The test binary doubles as agent version 1.1.0.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "self-test" {
		if err := json.NewEncoder(os.Stdout).Encode(versions.Self("1.1.0")); err != nil {
			os.Exit(1)
		}
		return
	}
	m.Run()
}

// node fakes the dependencies of a Manager and can inject faults.
type node struct {
	t   *testing.T
	cfg Config
	dir versions.Dir

	tier      *int
	busy      atomic.Bool // a command is running
	down      atomic.Bool // reports and downloads fail
	chunkSize int64       // if not zero, downloads are cut after this many bytes
	binary    []byte
	served    atomic.Pointer[api.UpgradeDocument] // on the server
	fetched   atomic.Pointer[api.UpgradeDocument] // the agent's copy; updated by Refresh
	downloads atomic.Int32

	mu      sync.Mutex
	reports []api.UpgradeReport
}

func newNode(t *testing.T, stateDir string) *node {
	n := &node{t: t, dir: versions.In(stateDir)}
	n.cfg = Config{
		StateDir: stateDir, Version: "1.0.0", LauncherVersion: "1.0.0",
		TrialPeriod: 30 * time.Second, Timeout: 5 * time.Minute,
		Documents: n, Server: n, Commands: n, Node: n, Wakeup: loop.NewSignal(), Heartbeat: loop.NewSignal(),
		Jitter: retry.NewJitter(1), Log: slog.New(slog.DiscardHandler),
	}
	n.served.Store(&api.UpgradeDocument{})
	return n
}

func (n *node) Tier() *int                     { return n.tier }
func (n *node) Idle() bool                     { return !n.busy.Load() }
func (n *node) Drain()                         {}
func (n *node) Document() *api.UpgradeDocument { return n.fetched.Load() }

func (n *node) Refresh(context.Context) error {
	n.fetched.Store(n.served.Load())
	return nil
}

func (n *node) Open(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
	n.downloads.Add(1)
	if n.down.Load() {
		return nil, errors.New("connection refused")
	}
	var r io.Reader = bytes.NewReader(n.binary[offset:])
	if n.chunkSize > 0 {
		r = io.MultiReader(io.LimitReader(r, n.chunkSize), iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	return io.NopCloser(r), nil
}

func (n *node) Report(_ context.Context, r api.UpgradeReport) error {
	if n.down.Load() {
		return errors.New("connection refused")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reports = append(n.reports, r)
	return nil
}

// request asks the agent to upgrade to binary as version 1.1.0. The caller may modify
// the returned request.
func (n *node) request(binary []byte) *api.DesiredVersion {
	n.binary = binary
	doc := &api.UpgradeDocument{Cursor: 1, Desired: &api.DesiredVersion{
		ID: "request", Version: "1.1.0", Binaries: []api.AgentBinary{{
			OS: runtime.GOOS, Arch: runtime.GOARCH,
			SHA256: fmt.Sprintf("%x", sha256.Sum256(binary)), SizeBytes: int64(len(binary)),
		}},
	}}
	n.served.Store(doc)
	n.fetched.Store(doc)
	return doc.Desired
}

// start runs an agent process. stop returns the result of Run.
func (n *node) start() (m *Manager, stop func() error) {
	m = New(n.cfg)
	ctx, cancel := context.WithCancel(n.t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	return m, func() error { cancel(); return <-done }
}

// runFor runs an agent process for some time.
func (n *node) runFor(d time.Duration) error {
	_, stop := n.start()
	time.Sleep(d)
	return stop()
}

func (n *node) record() versions.Record {
	r, err := n.dir.Read()
	if err != nil {
		n.t.Fatal(err)
	}
	return r
}

func (n *node) outcomes() []api.UpgradeReport {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.reports), func(r api.UpgradeReport) bool { return !r.State.Terminal() })
}

func (n *node) expectOutcome(state api.UpgradeState, message string) {
	n.t.Helper()
	got := n.outcomes()
	if len(got) != 1 || got[0].State != state || !strings.Contains(got[0].Message, message) {
		n.t.Errorf("reported outcomes = %+v, want one that is %s with %q", got, state, message)
	}
}

func readFile(t *testing.T, path string) []byte {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestPermanentFailuresAreNotRetried(t *testing.T) {
	tests := map[string]func(*node){
		"remote upgrades are disabled: by the owner": func(n *node) { n.cfg.Disabled = "by the owner" },
		"requires tier 3":        func(n *node) { n.tier = new(2) },
		"no binary for":          func(n *node) { n.request(n.binary).Binaries[0].Arch = "mips" },
		"invalid digest":         func(n *node) { n.request(n.binary).Binaries[0].SHA256 = "../../bin" },
		"invalid binary size":    func(n *node) { n.request(n.binary).Binaries[0].SizeBytes = api.MaxAgentBinary + 1 },
		"checksum mismatch":      func(n *node) { n.binary = bytes.ToUpper(n.binary) },
		"truncated":              func(n *node) { n.binary = n.binary[:10] },
		"not a Linux executable": func(*node) {},
		"wrong platform": func(n *node) {
			binary := readFile(n.t, "/bin/false")
			binary[18], binary[19] = 8, 0 // e_machine
			n.request(binary)
		},
		"self-test failed: exit status 1":  func(n *node) { n.request(readFile(n.t, "/bin/false")) },
		"self-test printed invalid output": func(n *node) { n.request(readFile(n.t, "/bin/true")) },
		"interrupted 5 times": func(n *node) {
			v := versions.Version{RequestID: "request", SHA256: n.Document().Desired.Binaries[0].SHA256}
			if err := n.dir.Save(versions.Record{Attempt: &versions.Attempt{Version: v, Count: maxAttempts}}); err != nil {
				n.t.Fatal(err)
			}
		},
	}
	for want, setUp := range tests {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, t.TempDir())
				n.request([]byte("#!/bin/sh\necho this is a script\n"))
				setUp(n)
				if err := n.runFor(5 * time.Minute); err != nil {
					t.Fatalf("Run() = %v", err)
				}
				n.expectOutcome(api.UpgradeFailed, want)

				// After a restart, the agent only repeats the outcome.
				n.reports = nil
				downloads := n.downloads.Load()
				if err := n.runFor(time.Minute); err != nil || n.downloads.Load() != downloads {
					t.Errorf("Run() = %v after %d more downloads, want none", err, n.downloads.Load()-downloads)
				}
				n.expectOutcome(api.UpgradeFailed, want)
				if files := durabletest.Files(t, n.cfg.StateDir); len(files) != 1 || n.record().Selected() != nil {
					t.Errorf("found %d files and record %+v, want only a record without a selection", len(files), n.record())
				}
			})
		})
	}
}

func TestUnsuitableStateDirectory(t *testing.T) {
	tests := map[string]func(t *testing.T) (stateDir string){
		"cannot read this node's state": func(t *testing.T) string {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "format-2"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			return dir
		},
		"not enough disk space": func(t *testing.T) string { return durabletest.SmallDisk(t, 1<<20) },
		"no space left on device": func(t *testing.T) string {
			dir := durabletest.SmallDisk(t, 1<<20)
			durabletest.Fill(t, dir)
			return dir
		},
		"mounted noexec": func(t *testing.T) string {
			dir := durabletest.SmallDisk(t, 256<<20)
			if out, err := exec.Command("mount", "-o", "remount,noexec", dir).CombinedOutput(); err != nil {
				t.Fatalf("remount: %v: %s", err, out)
			}
			return dir
		},
	}
	for want, stateDir := range tests {
		t.Run(want, func(t *testing.T) {
			testenv.SkipUnlessFull(t)
			dir := stateDir(t)
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, dir)
				n.request(readFile(t, "/proc/self/exe"))
				if err := n.runFor(time.Minute); err != nil {
					t.Fatalf("Run() = %v", err)
				}
				n.expectOutcome(api.UpgradeFailed, want)
			})
		})
	}
}

func TestStalledDownloadFailsAndIsReportedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, t.TempDir())
		n.request([]byte("binary"))
		n.down.Store(true)
		_, stop := n.start()
		defer stop()
		time.Sleep((maxAttempts - 1) * n.cfg.Timeout)
		if r := n.record(); len(r.Outcomes) > 0 {
			t.Fatalf("outcomes = %+v before the last attempt", r.Outcomes)
		}
		time.Sleep(2 * n.cfg.Timeout)
		n.down.Store(false)
		time.Sleep(time.Minute)
		n.expectOutcome(api.UpgradeFailed, "no progress in 5 attempts")
	})
}

func TestWithdrawnRequestIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, t.TempDir())
		n.request(make([]byte, 1000))
		n.chunkSize = 1
		_, stop := n.start()
		defer stop()
		time.Sleep(10 * time.Second)
		n.fetched.Store(&api.UpgradeDocument{Cursor: 2})
		n.cfg.Wakeup.Notify()
		time.Sleep(10 * time.Second)
		if files := durabletest.Files(t, n.cfg.StateDir); len(files) != 1 || n.record().Latest() != nil {
			t.Errorf("found %d files and record %+v, want only an empty record", len(files), n.record())
		}
	})
}

// The agent switches to the new version even though the server rejects its heartbeats
// as too old and the download takes many attempts. It first waits for a running command.
func TestSwitch(t *testing.T) {
	testenv.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, t.TempDir())
		n.cfg.Timeout = 2 * time.Second
		n.request(readFile(t, "/proc/self/exe")).Version = "v1.1.0"
		n.chunkSize = int64(len(n.binary) / (4 * maxAttempts))
		n.fetched.Store(nil)
		n.busy.Store(true)
		m, stop := n.start()
		m.RecordHeartbeat(api.Errorf(api.UpgradeRequired, "too old"))
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if last := n.reports[len(n.reports)-1]; last.State != api.UpgradeWaiting || n.record().Trial != nil {
			t.Errorf("last report = %+v, want to wait for the command", last)
		}
		n.busy.Store(false)
		time.Sleep(time.Second)
		if err := stop(); !errors.Is(err, ErrSwitched) {
			t.Fatalf("Run() = %v, want ErrSwitched", err)
		}
		if trial := n.record().Trial; trial == nil || n.dir.Verify(trial.SHA256) != nil || len(n.outcomes()) > 0 {
			t.Errorf("trial = %+v, outcomes = %+v, want an intact binary and no outcome", trial, n.outcomes())
		}
	})
}

// A new version runs on trial until heartbeats succeed. The trial is extended while
// the server is overloaded, but not after other errors.
func TestTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, t.TempDir())
		n.cfg.Version, n.cfg.Child = "1.2.0", true
		previous := versions.Version{RequestID: "earlier", Version: "1.1.0", SHA256: strings.Repeat("a", 64)}
		err := n.dir.Save(versions.Record{Active: &previous, Trial: &versions.Trial{
			Version: versions.Version{RequestID: "current", Version: "1.2.0", SHA256: strings.Repeat("b", 64)},
		}})
		if err != nil {
			t.Fatal(err)
		}
		n.request([]byte("the next version"))
		n.fetched.Store(nil)
		m, stop := n.start()
		defer stop()

		m.RecordHeartbeat(errors.New("bad certificate"))
		time.Sleep(2 * time.Minute)
		if trial := n.record().Trial; trial.LastError != "bad certificate" || trial.Extensions != 0 {
			t.Errorf("after a failure, trial = %+v, want the error and no extension", trial)
		}
		m.RecordHeartbeat(nil)
		m.RecordHeartbeat(api.Errorf(api.Unavailable, "overloaded"))
		time.Sleep(n.cfg.Timeout)
		if trial := n.record().Trial; trial == nil || trial.Extensions < 2 || n.downloads.Load() > 0 {
			t.Fatalf("during an overload, trial = %+v, want extensions and no other upgrade", trial)
		}
		n.fetched.Store(&api.UpgradeDocument{Cursor: 2})
		m.RecordHeartbeat(nil)
		time.Sleep(time.Second)
		if r := n.record(); r.Trial != nil || r.Active.Version != "1.2.0" || r.Fallback.Version != "1.1.0" {
			t.Errorf("record = %+v, want 1.2.0 active with fallback 1.1.0", r)
		}
		n.expectOutcome(api.UpgradeSucceeded, "")
	})
}

// The server tracks only the newer request, but the older one is rolled back last.
func TestConsecutiveRollbacksAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, t.TempDir())
		var r versions.Record
		r.Finish(versions.Version{RequestID: "newer", Version: "1.2.0"}, api.UpgradeRolledBack, "crash loop")
		r.Finish(versions.Version{RequestID: "older", Version: "1.1.0"}, api.UpgradeRolledBack, "crash loop")
		if err := n.dir.Save(r); err != nil {
			t.Fatal(err)
		}
		n.fetched.Store(&api.UpgradeDocument{Cursor: 4})
		if err := n.runFor(time.Minute); err != nil {
			t.Fatalf("Run() = %v", err)
		}
		if got := n.outcomes(); !slices.ContainsFunc(got, func(r api.UpgradeReport) bool { return r.ID == "newer" }) {
			t.Errorf("reported outcomes = %+v, want one for the newer request", got)
		}
	})
}

func TestSelfTestTimeout(t *testing.T) {
	path := filepath.Join(t.TempDir(), "agent")
	if err := os.WriteFile(path, []byte("#!/bin/sh\nexec sleep 60\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := selfTest(t.Context(), path, 20*time.Millisecond); err == nil || !strings.Contains(err.Error(), "did not finish") {
		t.Errorf("selfTest() = %v, want a timeout", err)
	}
}

func TestSelfTestWaitsForBusyFile(t *testing.T) {
	file, err := os.OpenFile(filepath.Join(t.TempDir(), "agent"), os.O_CREATE|os.O_WRONLY, 0o755)
	if err == nil {
		_, err = file.WriteString("#!/bin/sh\necho '{\"version\": \"1.1.0\"}'\n")
	}
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(30*time.Millisecond, func() { file.Close() })
	if info, err := selfTest(t.Context(), file.Name(), time.Minute); err != nil || info.Version != "1.1.0" {
		t.Errorf("selfTest() = %+v, %v, want version 1.1.0", info, err)
	}
}

func TestCheckBuild(t *testing.T) {
	foreign := versions.Self("1.1.0")
	foreign.OS = "freebsd"
	for _, tt := range []struct {
		info   versions.BuildInfo
		format int
		want   string
	}{
		{versions.Self("v1.1.0"), 1, "<nil>"},
		{versions.Self("1.1.0-dirty"), 1, `reports version "1.1.0-dirty" instead of 1.1.0`},
		{foreign, 1, `reports platform "freebsd/`},
		{versions.Self("1.1.0"), 2, "the state format is 2"},
	} {
		if got := fmt.Sprint(checkBuild(tt.info, "1.1.0", tt.format)); !strings.Contains(got, tt.want) {
			t.Errorf("checkBuild(%+v) = %s, want %s", tt.info, got, tt.want)
		}
	}
}

func TestUnreadableRecordOnlyDelaysRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, t.TempDir())
		if err := n.dir.Save(versions.Record{InstalledVersion: "0.9.0"}); err != nil {
			t.Fatal(err)
		}
		_, stop := n.start()
		defer stop()
		synctest.Wait()
		// Reading through a link to itself fails with ELOOP, even for root.
		path := filepath.Join(n.cfg.StateDir, "versions", "record.json")
		if err := errors.Join(os.Rename(path, path+".saved"), os.Symlink(path, path)); err != nil {
			t.Fatal(err)
		}
		n.request(nil).Version = n.cfg.Version
		n.cfg.Wakeup.Notify()
		time.Sleep(10 * time.Minute)
		if got := n.outcomes(); len(got) > 0 {
			t.Errorf("outcomes while the record is unreadable = %+v, want none", got)
		}
		if err := os.Rename(path+".saved", path); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		n.expectOutcome(api.UpgradeSucceeded, "")
		if r := n.record(); r.InstalledVersion != "0.9.0" {
			t.Errorf("record = %+v, want its earlier content retained", r)
		}
	})
}
