package volumebackup

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/backup"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// fixture is a service with real writable mounts and a fake app named shop.
type fixture struct {
	*Service
	t      *testing.T
	mounts *mount.Store
	// Calls of Suspend and Resume, each with the content of ./data at that time.
	calls                 []string
	suspendErr, resumeErr error
	awaiting              map[string]bool // by volume key: whether it awaits a restore
}

func newFixture(t *testing.T) *fixture {
	dir := t.TempDir()
	f := &fixture{t: t, mounts: mount.New(filepath.Join(dir, "mounts"), nil), awaiting: map[string]bool{}}
	f.Service = New(Config{
		Dir: filepath.Join(dir, "restores"), Backups: backup.NewStore(filepath.Join(dir, "backups"), nil, time.Now),
		Apps: f, Mounts: f.mounts, Log: slog.New(slog.DiscardHandler),
	})
	f.must(f.mounts.CreateVolume(t.Context(), "shop", "./data", api.VolumeSpec{}))
	f.write("first")
	return f
}

func (f *fixture) Suspend(context.Context, string, string) error {
	f.calls = append(f.calls, "suspend "+f.read("./data"))
	return f.suspendErr
}

func (f *fixture) Resume(context.Context, string) error {
	f.calls = append(f.calls, "resume "+f.read("./data"))
	return f.resumeErr
}

func (f *fixture) VolumeSpec(string, string) api.VolumeSpec { return api.VolumeSpec{} }

func (f *fixture) SetAwaitingRestore(_, key string, awaiting bool) error {
	f.awaiting[key] = awaiting
	return nil
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) files(key string) workload.VolumeFiles {
	f.t.Helper()
	files, err := f.mounts.VolumeFiles(f.t.Context(), "shop", key)
	f.must(err)
	return files
}

func (f *fixture) write(content string) {
	f.must(os.WriteFile(filepath.Join(f.files("./data").Path, "file"), []byte(content), 0o600))
}

func (f *fixture) read(key string) string {
	content, _ := os.ReadFile(filepath.Join(f.files(key).Path, "file"))
	return string(content)
}

func (f *fixture) wantContentAndCalls(content, calls string) {
	f.t.Helper()
	if got, gotCalls := f.read("./data"), strings.Join(f.calls, ", "); got != content || gotCalls != calls {
		f.t.Errorf("content = %q after calls %q, want %q after %q", got, gotCalls, content, calls)
	}
	if isDir(f.files("./data").StagingDir) {
		f.t.Error("the staging directory was left behind")
	}
	f.calls = nil
}

func (f *fixture) backup(id string, live bool) (api.BackupResult, error) {
	return f.Backup(f.t.Context(), api.VolumeBackupPayload{App: "shop", Volume: "./data", BackupID: id, Live: live})
}

// backupAndChange backs up the content "first" and changes it to "second".
func (f *fixture) backupAndChange() *api.LocalBackup {
	res, err := f.backup("bk_1", true)
	f.must(err)
	f.write("second")
	return res.Backup
}

func restorePayload(key string, b *api.LocalBackup, safetyID string) api.VolumeRestorePayload {
	source := api.BackupSource{BackupID: b.BackupID, SHA256: b.SHA256}
	return api.VolumeRestorePayload{App: "shop", Volume: key, Source: source, SafetyBackupID: safetyID}
}

func (f *fixture) restore(commandID, key string, b *api.LocalBackup, safetyID string) (api.BackupResult, error) {
	return f.Restore(dispatch.WithCommandID(f.t.Context(), commandID), restorePayload(key, b, safetyID),
		api.CommandSecrets{})
}

func TestBackupSuspendsAndAlwaysResumes(t *testing.T) {
	f := newFixture(t)
	f.resumeErr = errors.New("web.1 crashed")
	for range 2 { // a repeated command does not stop the app again
		res, err := f.backup("bk_1", false)
		f.must(err)
		_, err = f.Verify(t.Context(), restorePayload("./data", res.Backup, ""), api.CommandSecrets{})
		f.must(err)
	}
	f.wantContentAndCalls("first", "suspend first, resume first")
	if res, err := f.backup("bk_2", false); err != nil ||
		!strings.Contains(strings.Join(res.Warnings, ""), "crashed") {
		t.Errorf("Backup() = %+v, %v; want a warning", res, err)
	}
	f.calls, f.suspendErr = nil, errors.New("stop timed out")
	if res, err := f.backup("bk_3", false); !errors.Is(err, f.suspendErr) || res.Backup != nil {
		t.Errorf("Backup() = %+v, %v", res, err)
	}
	f.wantContentAndCalls("first", "suspend first, resume first")
	_, err := f.Backup(t.Context(), api.VolumeBackupPayload{App: "shop", Volume: "./other", BackupID: "bk_4"})
	if !errors.Is(err, api.NotFound) {
		t.Errorf("backup of a missing volume: %v", err)
	}
}

func TestRestoreAndUndo(t *testing.T) {
	f := newFixture(t)
	res, err := f.restore("cmd_1", "./data", f.backupAndChange(), "bk_safety")
	f.must(err)
	f.wantContentAndCalls("first", "suspend second, resume first")
	_, err = f.restore("cmd_2", "./data", res.Backup, "")
	f.must(err)
	f.wantContentAndCalls("second", "suspend first, resume second")
}

func TestRepeatedRestoreRetainsNewWrites(t *testing.T) {
	f := newFixture(t)
	b := f.backupAndChange()
	first, err := f.restore("cmd_1", "./data", b, "bk_safety")
	f.must(err)
	f.write("third")
	f.must(os.Mkdir(f.files("./data").StagingDir, 0o700)) // as after a crash before the cleanup
	f.Service, f.calls = New(f.cfg), nil
	again, err := f.restore("cmd_1", "./data", b, "bk_safety")
	if err != nil || again.Backup == nil || again.Backup.SHA256 != first.Backup.SHA256 {
		t.Errorf("Restore() = %+v, %v; want the first safety backup", again, err)
	}
	f.wantContentAndCalls("third", "")
}

func TestFailedRestoreChangesNothing(t *testing.T) {
	f := newFixture(t)
	b := f.backupAndChange()
	if _, err := f.restore("cmd_1", "./data", b, "invalid ID"); err == nil ||
		!strings.Contains(err.Error(), "safety") {
		t.Errorf("Restore() = %v, want the safety backup to fail", err)
	}
	f.wantContentAndCalls("second", "suspend second, resume second")

	file := filepath.Join(f.files("./data").Path, "file")
	var res api.BackupResult
	f.must(f.archive(t.Context(), f.volume("shop", "./file"), file, "bk_file", &res))
	if _, err := f.restore("cmd_2", "./data", res.Backup, ""); err == nil {
		t.Error("restored a file over a directory")
	}
	f.wantContentAndCalls("second", "")
	_, err := f.restore("cmd_3", "./acme.json", res.Backup, "")
	if content, _ := os.ReadFile(f.files("./acme.json").Path); err != nil || string(content) != "second" {
		t.Errorf("restore of a single file: %q, %v", content, err)
	}
}

func TestRestoreCreatesVolume(t *testing.T) {
	f := newFixture(t)
	b := f.backupAndChange()
	res, err := f.restore("cmd_1", "./a/copy", b, "bk_safety")
	if err != nil || res.Backup != nil || f.read("./a/copy") != "first" || f.awaiting["./a/copy"] {
		t.Errorf("Restore() = %+v, %v; awaiting restore: %v", res, err, f.awaiting)
	}
	for _, key := range []string{"./../escape", "./a/../b", "./.", "./data/inner", "./a", "./", mount.ReplacedVolume} {
		if _, err := f.restore("cmd_2", key, b, ""); err == nil {
			t.Errorf("created the volume %s", key)
		}
	}
	f.suspendErr = errors.New("stop timed out")
	if _, err := f.restore("cmd_3", "./failed", b, ""); err == nil || !f.awaiting["./failed"] {
		t.Errorf("Restore() = %v; awaiting restore: %v", err, f.awaiting)
	}
	if volumes, err := f.mounts.Volumes(t.Context(), false); err != nil || len(volumes) != 2 {
		t.Errorf("volumes = %+v, %v; want ./a/copy and ./data", volumes, err)
	}
}
