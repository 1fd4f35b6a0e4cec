package launcher

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// These tests cannot run in parallel, because a launcher reaps all children.
//
// The scripts exit with code 77 (node revoked) or 78 (not joined) to make the launcher
// exit instead of restarting them. That does not apply to a version on trial, which
// is one whose upgrade has not been confirmed yet.

// errInstalled is returned by the installed agent, to show that it was selected.
var errInstalled = errors.New("the installed version ran")

// machine is a test fixture with a state directory and version 1.0.0 installed.
type machine struct {
	t   *testing.T
	cfg Config
	dir versions.Dir
}

func newMachine(t *testing.T, stateDir string) *machine {
	return &machine{t: t, dir: versions.In(stateDir), cfg: Config{
		StateDir: stateDir, Installed: versions.Self("1.0.0"), Args: []string{stateDir},
		RunInstalled: func(context.Context) error { return errInstalled },
		Output:       io.Discard, Timeout: 400 * time.Millisecond, Log: slog.New(slog.DiscardHandler),
	}}
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// addVersion stores a shell script as version 1.1.0. The script receives the state
// directory as $1.
func (m *machine) addVersion(script string) versions.Version {
	data := []byte("#!/bin/sh\n" + script + "\n")
	v := versions.Version{
		RequestID: "request", Version: "1.1.0", SHA256: fmt.Sprintf("%x", sha256.Sum256(data)), StateFormats: []int{1},
	}
	m.must(os.MkdirAll(filepath.Dir(m.dir.Binary(v.SHA256)), 0o700))
	m.must(os.WriteFile(m.dir.Binary(v.SHA256), data, 0o755))
	return v
}

func (m *machine) selectVersion(v versions.Version, trial bool) {
	r := versions.Record{InstalledVersion: "1.0.0", Active: &v}
	if trial {
		r.Active, r.Trial = nil, &versions.Trial{Version: v}
	}
	m.must(m.dir.Save(r))
}

func (m *machine) expectRollback(v versions.Version, reason string) {
	m.t.Helper()
	if err := Run(m.t.Context(), m.cfg); !errors.Is(err, errInstalled) {
		m.t.Fatalf("Run() = %v, want a return to the installed version", err)
	}
	r, err := m.dir.Read()
	m.must(err)
	o, _ := r.Outcome(v.RequestID)
	if r.Selected() != nil || o.State != api.UpgradeRolledBack || !strings.Contains(o.Message, reason) {
		m.t.Errorf("record = %+v, want a rollback with reason %q", r, reason)
	}
	if _, err := os.Stat(m.dir.Binary(v.SHA256)); !errors.Is(err, os.ErrNotExist) {
		m.t.Errorf("Stat(failed binary) = %v, want it deleted", err)
	}
}

// start runs the launcher until the script creates the file "ready".
func (m *machine) start() (stop func() error) {
	ctx, cancel := context.WithCancel(m.t.Context())
	done := make(chan error, 1)
	go func() { done <- Run(ctx, m.cfg) }()
	for {
		select {
		case err := <-done:
			m.t.Fatalf("Run() = %v before the child was ready", err)
		case <-time.After(5 * time.Millisecond):
		}
		if _, err := os.Stat(filepath.Join(m.cfg.StateDir, "ready")); err == nil {
			return func() error { cancel(); return <-done }
		}
	}
}

func TestRollback(t *testing.T) {
	tests := []struct {
		name, script, reason string
		trial, hangs         bool
	}{
		{name: "trial exits", script: "echo no config >&2; exit 3", trial: true, reason: "exit status 3, last output: no config"},
		{name: "trial claims revocation", script: "exit 77", trial: true, reason: "exit status 77, no output"},
		{name: "trial exits cleanly", script: "exit 0", trial: true, reason: "started 3 times"},
		{name: "trial panics", script: "echo 'panic: boom'; seq 100; kill -ABRT $$", trial: true, reason: "aborted, last output: panic: boom"},
		{
			name: "trial hangs and ignores SIGTERM", script: "trap '' TERM; exec sleep 60", trial: true, hangs: true,
			reason: "did not establish a working connection to the server within 400ms",
		},
		{name: "confirmed version crashes", script: "exit 2", reason: "exited or hung 5 times in a row"},
	}
	for i, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := newMachine(t, t.TempDir())
			if i > 0 {
				testenv.SkipUnlessFull(t)
			}
			if !tt.hangs {
				m.cfg.Timeout = 2 * time.Second
			}
			v := m.addVersion(tt.script)
			m.selectVersion(v, tt.trial)
			m.expectRollback(v, tt.reason)
		})
	}
}

func TestRollbackOnFullDisk(t *testing.T) {
	for _, reserve := range []bool{true, false} {
		t.Run(fmt.Sprint("reserve=", reserve), func(t *testing.T) {
			testenv.SkipUnlessFull(t)
			m := newMachine(t, durabletest.SmallDisk(t, 4<<20))
			v := m.addVersion(`cat /dev/zero >>"$1/filler"; exit 1`)
			m.selectVersion(v, true)
			reason := "no space left on device"
			if reserve {
				m.must(m.dir.Reserve())
			}
			m.expectRollback(v, reason)
		})
	}
}

func TestCorruptFilesSelectInstalledVersion(t *testing.T) {
	for name, corrupt := range durabletest.Corruptions {
		contentIntact := name == "world-writable" || name == "wrong owner"
		t.Run("binary "+name, func(t *testing.T) {
			if contentIntact && os.Geteuid() != 0 {
				t.Skip("only root distrusts files that others can write")
			}
			m := newMachine(t, t.TempDir())
			v := m.addVersion("exit 77")
			m.selectVersion(v, false)
			corrupt(t, m.dir.Binary(v.SHA256))
			m.expectRollback(v, "cannot be started")
		})
		if contentIntact {
			continue
		}
		t.Run("record "+name, func(t *testing.T) {
			m := newMachine(t, t.TempDir())
			m.selectVersion(m.addVersion("exit 77"), false)
			corrupt(t, filepath.Join(m.cfg.StateDir, "versions", "record.json"))
			if err := Run(t.Context(), m.cfg); !errors.Is(err, errInstalled) {
				t.Errorf("Run() = %v, want the installed version", err)
			}
		})
	}
}

func TestRevokedAndNotJoinedExitsAreForwarded(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.selectVersion(m.addVersion("exit 77"), false)
	if exit, ok := errors.AsType[*ExitError](Run(t.Context(), m.cfg)); !ok || exit.Code != 77 {
		t.Errorf("Run() = %v, want exit code 77", exit)
	}
	m.selectVersion(m.addVersion("exit 78"), false)
	if err := Run(t.Context(), m.cfg); !errors.Is(err, state.ErrNotJoined) {
		t.Errorf("Run() = %v, want ErrNotJoined", err)
	}
}

func TestStopIsForwarded(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.cfg.Timeout = time.Minute
	m.selectVersion(m.addVersion(`trap 'exit 9' TERM; touch "$1/ready"; while :; do sleep 0.02; done`), false)
	if exit, ok := errors.AsType[*ExitError](m.start()()); !ok || exit.Code != 9 {
		t.Errorf("Run() = %v, want the exit code of the child's SIGTERM handler", exit)
	}
}

func TestSecondLauncherDoesNotDisturbTrial(t *testing.T) {
	testenv.SkipUnlessFull(t)
	m := newMachine(t, t.TempDir())
	m.cfg.Timeout = time.Minute
	m.selectVersion(m.addVersion(`touch "$1/ready"; exec sleep 60`), true)
	stop := m.start()
	if err := Run(t.Context(), m.cfg); !errors.Is(err, versions.ErrLocked) {
		t.Errorf("second Run() = %v, want ErrLocked", err)
	}
	m.must(stop())
	if r, err := m.dir.Read(); err != nil || r.Trial == nil || r.Trial.Starts != 1 {
		t.Errorf("Read() = %+v, %v, want a trial with one start", r, err)
	}
}

func TestHungVersionFallsBack(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.cfg.Timeout, m.cfg.HangTimeout = 40*time.Millisecond, 30*time.Millisecond
	v := m.addVersion("trap '' QUIT TERM; exec sleep 60")
	m.selectVersion(v, false)
	m.expectRollback(v, "5 times in a row within an hour of starting; killed because it stopped responding")
}

func TestVersionThatSignalsLivenessKeepsRunning(t *testing.T) {
	testenv.SkipUnlessFull(t)
	m := newMachine(t, t.TempDir())
	m.cfg.HangTimeout = time.Second
	script := `for i in $(seq 50); do kill -USR1 $BECKON_LAUNCHER_PID; sleep 0.05; done; exit 77`
	m.selectVersion(m.addVersion(script), false)
	if exit, ok := errors.AsType[*ExitError](Run(t.Context(), m.cfg)); !ok || exit.Code != 77 {
		t.Errorf("Run() = %v, want the child to reach its exit", exit)
	}
}

func TestUnreadableRecordIsUsedOnceReadable(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.cfg.Timeout = 200 * time.Millisecond
	m.selectVersion(m.addVersion("exit 77"), false)
	// Reading through a link to itself fails with ELOOP, even for root.
	path := filepath.Join(m.cfg.StateDir, "versions", "record.json")
	m.must(errors.Join(os.Rename(path, path+".saved"), os.Symlink(path, path)))
	m.cfg.RunInstalled = func(ctx context.Context) error {
		if err := errors.Join(os.Remove(path), os.Rename(path+".saved", path)); err != nil {
			return fmt.Errorf("the record was moved: %w", err)
		}
		<-ctx.Done()
		return nil
	}
	err := Run(t.Context(), m.cfg)
	if exit, ok := errors.AsType[*ExitError](err); !ok || exit.Code != 77 {
		t.Errorf("Run() = %v, want the exit of the selected version", err)
	}
}

func TestResetAppliesOnce(t *testing.T) {
	m := newMachine(t, t.TempDir())
	v := m.addVersion("exit 77")
	m.selectVersion(v, false)
	m.must(m.dir.RequestReset())
	if err := Run(t.Context(), m.cfg); !errors.Is(err, errInstalled) || m.dir.Verify(v.SHA256) == nil {
		t.Errorf("Run() = %v, want the installed version, and the other one deleted", err)
	}
	m.selectVersion(m.addVersion("exit 77"), false)
	if _, ok := errors.AsType[*ExitError](Run(t.Context(), m.cfg)); !ok {
		t.Error("a version that was selected after the reset did not run")
	}
}
