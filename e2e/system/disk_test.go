package system

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// With a full disk the server rejects writes and keeps serving reads. It
// recovers without a restart and has stored exactly the writes that it
// acknowledged.
func TestServerRecoversFromFullDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	fleet := suite.NewFleet(t)
	fleet.DataDir = filepath.Join(disk, "data")
	fleet.Start("")
	committed := map[string]bool{}
	if err := createToken(fleet, committed); err != nil {
		t.Fatal(err)
	}

	filler := durabletest.Fill(t, disk)
	writeErr := writeUntilError(t, fleet, committed)
	if !errors.Is(writeErr, api.StorageFull) && !errors.Is(writeErr, api.Unavailable) {
		t.Errorf("write error = %v, want storage_full or unavailable", writeErr)
	}
	if _, err := testfleet.Call(fleet, api.Healthz, api.HealthRequest{}); err != nil {
		t.Errorf("healthz on a full disk: %v", err)
	}
	wait.For(t, "readyz to see the full disk", func() error { // checked once per second
		_, err := testfleet.Call(fleet, api.Readyz, api.HealthRequest{})
		if errors.Is(err, api.StorageFull) || errors.Is(err, api.Unavailable) {
			return nil
		}
		return fmt.Errorf("readyz = %v, want storage_full or unavailable", err)
	})
	if got := testfleet.JoinTokenIDs(fleet); !maps.Equal(got, committed) {
		t.Errorf("disk full: got %d tokens, want the %d committed", len(got), len(committed))
	}

	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "writes to succeed", func() error { return createToken(fleet, committed) })
	wait.For(t, "readyz to recover", func() error {
		_, err := testfleet.Call(fleet, api.Readyz, api.HealthRequest{})
		return err
	})
	if got := testfleet.JoinTokenIDs(fleet); !maps.Equal(got, committed) {
		t.Errorf("after freeing space: got %d tokens, want the %d committed", len(got), len(committed))
	}
	fleet.Stop()
	fleet.Start("")
	if got := testfleet.JoinTokenIDs(fleet); !maps.Equal(got, committed) {
		t.Errorf("after restart: got %d tokens, want the %d committed", len(got), len(committed))
	}
}

// An I/O error is reported as "unavailable" with Retry-After, not as a full
// disk or an internal error. The server recovers when the disk does.
func TestServerRecoversFromWriteErrors(t *testing.T) {
	t.Parallel()
	fleet := suite.NewFleet(t)
	fleet.Start("")
	committed := map[string]bool{}
	if err := createToken(fleet, committed); err != nil {
		t.Fatal(err)
	}

	setFileSizeLimit(t, fleet.ServerProcess.PID(), "0") // every write to a file fails
	for range 3 {
		err := createToken(fleet, committed)
		problem, ok := errors.AsType[*api.Error](err)
		if !ok || problem.Code != api.Unavailable ||
			problem.RetryAfter == 0 || !strings.Contains(problem.Detail, "disk") {
			t.Errorf("write error = %v, want unavailable with Retry-After and a mention of the disk", err)
		}
	}
	if got := testfleet.JoinTokenIDs(fleet); !maps.Equal(got, committed) {
		t.Errorf("disk failing: got %d tokens, want the %d committed", len(got), len(committed))
	}

	setFileSizeLimit(t, fleet.ServerProcess.PID(), "unlimited")
	wait.For(t, "writes to succeed", func() error { return createToken(fleet, committed) })
	fleet.Stop()
	fleet.Start("")
	if got := testfleet.JoinTokenIDs(fleet); !maps.Equal(got, committed) {
		t.Errorf("after restart: got %d tokens, want the %d committed", len(got), len(committed))
	}
}

// setFileSizeLimit sets the soft RLIMIT_FSIZE of a running process.
func setFileSizeLimit(t *testing.T, pid int, size string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "prlimit", fmt.Sprint("--pid=", pid), "--fsize="+size+":")
	out, err := cmd.CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		testenv.SkipOrFailInCI(t, "this test needs prlimit: install util-linux")
	}
	if err != nil {
		t.Fatalf("prlimit: %v: %s", err, out)
	}
}

// The failed start must name the cause and leave the data intact.
func TestServerRefusesToStartOnFullDisk(t *testing.T) {
	t.Parallel()
	disk := durabletest.SmallDisk(t, 24<<20)
	fleet := suite.NewFleet(t)
	fleet.DataDir = filepath.Join(disk, "data")
	fleet.Start("")
	committed := map[string]bool{}
	if err := createToken(fleet, committed); err != nil {
		t.Fatal(err)
	}
	fleet.Stop()
	filler := durabletest.Fill(t, disk)
	if code, stderr := fleet.RunUntilExit(); code != 1 || !strings.Contains(stderr, "no space left") {
		t.Errorf("exit code = %d, stderr = %q; want 1 and a disk space error", code, stderr)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	fleet.Start("")
	if got := testfleet.JoinTokenIDs(fleet); !maps.Equal(got, committed) {
		t.Errorf("got %d tokens, want the %d committed", len(got), len(committed))
	}
}

// createToken creates a join token and, on success, adds its ID to committed.
func createToken(fleet *testfleet.Fleet, committed map[string]bool) error {
	token, err := testfleet.Call(fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true})
	if err == nil {
		committed[token.ID] = true
	}
	return err
}

// writeUntilError returns the first write error. Writes succeed on a full disk
// until the free space inside the database files is used up.
func writeUntilError(t *testing.T, fleet *testfleet.Fleet, committed map[string]bool) error {
	t.Helper()
	for range 10_000 {
		if err := createToken(fleet, committed); err != nil {
			return err
		}
	}
	t.Fatal("10,000 writes succeeded on a full disk")
	return nil
}
