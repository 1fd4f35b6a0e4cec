package database

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// A schedule takes, copies and verifies backups unattended, and retention deletes
// the files of older ones from both the node and backup storage.
func TestScheduledBackups(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	storage := t.TempDir()
	b := testbed.NewDatabase(t, suite.BinDir(t),
		testbed.DatabaseConfig{ServerFlags: []string{"--backup-storage", storage}})
	b.CreateDatabase("orders")
	setSchedule := func(cron string) {
		b.Beckon("backup", "schedule", "set", "often", "--database", "orders", "--cron", cron,
			"--keep", "1", "--verify")
	}
	// waitForVerified waits until there is only one backup, which is verified.
	waitForVerified := func(otherThan string) (id string) {
		t.Helper()
		wait.For(t, "a single verified backup", func() error {
			page, err := testfleet.Call(b.Server, api.ListBackups, api.ListBackupsRequest{})
			if err != nil || len(page.Items) != 1 {
				return fmt.Errorf("got %d backups, error %v", len(page.Items), err)
			}
			only := page.Items[0]
			if id = only.ID; id == otherThan || only.Verification == nil ||
				only.Verification.State != api.BackupSucceeded {
				return fmt.Errorf("backup is %+v", only)
			}
			return nil
		})
		return id
	}

	setSchedule("@every 1s")
	wait.For(t, "the first run", func() error {
		page, err := testfleet.Call(b.Server, api.ListBackups, api.ListBackupsRequest{})
		if err == nil && len(page.Items) == 0 {
			err = errors.New("there are no backups")
		}
		return err
	})
	setSchedule("@yearly")
	first := waitForVerified("")
	b.Beckon("backup", "schedule", "run", "often")
	second := waitForVerified(first)

	var copies []string
	wait.For(t, "the old files to be deleted", func() error {
		local, _ := filepath.Glob(filepath.Join(b.Node.State, "backups", "*.data"))
		copies, _ = filepath.Glob(filepath.Join(storage, "copies", "*.data"))
		if len(local) != 1 || len(copies) != 1 {
			return fmt.Errorf("files are %v and %v", local, copies)
		}
		return nil
	})

	// Verification reads the off-node copy, so it fails if that copy is corrupt, even
	// though the node's file is intact.
	data, err := os.ReadFile(copies[0])
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 1
	if err := os.WriteFile(copies[0], data, 0o600); err != nil {
		t.Fatal(err)
	}
	req := api.BackupActionRequest{ID: second, WriteOptions: api.WriteOptions{Wait: 60}}
	res, err := testfleet.Call(b.Server, api.VerifyBackup, req)
	if err != nil || res.State != api.OperationFailed {
		t.Errorf("verifying a damaged copy = %+v, %v; want a failed operation", res.Operation, err)
	}
}
