package server

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/s3server"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

var discardLog = slog.New(slog.DiscardHandler)

// openIdle returns a server that has no listeners and runs no background jobs. The
// caller must close it.
func openIdle(t *testing.T, cfg Config) *testServer {
	t.Helper()
	s, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return &testServer{Server: s, t: t}
}

// uploadBackupCopy simulates a node uploading an off-node copy of a database backup, and
// returns the copy's ID. The next sweep moves the copy to backup storage.
func (s *testServer) uploadBackupCopy() string {
	s.t.Helper()
	id := s.receiveDump(transfer.Copy)
	s.update(func(tx *store.Tx) error { return s.svc.Transfers.Retain(tx, id, nil) })
	return id
}

func (s *testServer) sweepTransfers() {
	s.t.Helper()
	if err := s.svc.Transfers.Sweep(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

func (s *testServer) storeServerBackup(id string) api.Backup {
	s.t.Helper()
	b, err := s.svc.ServerBackups.Write(s.t.Context(), api.Backup{ID: id, CreatedAt: time.Now()}, passphrase)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

func (s *testServer) wantCopyIntact(copyID string) {
	s.t.Helper()
	var export api.Transfer
	s.update(func(tx *store.Tx) (err error) {
		export, err = s.svc.Transfers.Export(tx, copyID, "")
		return err
	})
	var got bytes.Buffer
	content, err := s.svc.Transfers.OpenExport(s.t.Context(), export.ID)
	if err == nil {
		_, err = got.ReadFrom(content)
	}
	if got.String() != dump {
		s.t.Errorf("copy %s has %d bytes, %v; want the dump", copyID, got.Len(), err)
	}
}

// testRecovery backs up a server with the configuration from, restores the latest
// backup with the configuration to, and checks that the off-node copies of database
// backups that were uploaded before and after that server backup are usable.
func testRecovery(t *testing.T, from, to Config) {
	s := openIdle(t, from)
	before := s.uploadBackupCopy()
	s.sweepTransfers()
	s.storeServerBackup("bkp_1")
	during, export := s.uploadBackupCopy(), s.receiveDump(transfer.Export)
	s.storeServerBackup("bkp_2")
	if _, err := s.svc.Vault.Rekey(t.Context(), api.RekeySecretsRequest{}); err != nil {
		t.Fatal(err)
	}
	after := s.uploadBackupCopy()
	s.sweepTransfers()
	s.wantCopyIntact(before)
	s.Close()

	name, content, err := OpenStoredBackup(t.Context(), to, api.LatestBackup)
	if err != nil || !strings.Contains(name, "bkp_2") {
		t.Fatalf("OpenStoredBackup() = %q, %v; want the second backup", name, err)
	}
	defer content.Close()
	res, err := Restore(t.Context(), to, content, RestoreOptions{Passphrase: passphrase, Replace: true})
	if err != nil || res.Manifest.OmittedCopies != 1 {
		t.Fatalf("Restore() = %+v, %v; want one omitted copy", res.Manifest, err)
	}
	wantHealthy(t, "restored", to)
	s = openIdle(t, to)
	defer s.Close()
	s.sweepTransfers()
	_, err = s.svc.Transfers.Get(t.Context(), api.TransferRequest{ID: export})
	servertest.WantCode(t, "export after the restore", err, api.NotFound)
	unknown, missing, err := s.svc.Transfers.Scan(t.Context())
	if err != nil || len(unknown) != 2 || len(missing) > 0 {
		t.Fatalf("Scan() = %v, %q, %v; want two unknown copies", unknown, missing, err)
	}
	for _, c := range unknown {
		s.update(func(tx *store.Tx) error { return s.svc.Transfers.Adopt(tx, c) })
	}
	for _, id := range []string{before, during, after} {
		s.wantCopyIntact(id)
	}
	backups, err := s.svc.ServerBackups.List(t.Context())
	if err != nil || len(backups) != 2 {
		t.Fatalf("List() = %+v, %v; want both backups", backups, err)
	}
	if err := s.svc.ServerBackups.Verify(t.Context(), backups[0], passphrase); err != nil {
		t.Errorf("Verify() = %v", err)
	}
}

func TestRestoreKeepsDefaultBackupStorage(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	cfg := Config{DataDir: t.TempDir(), Log: discardLog}
	testRecovery(t, cfg, cfg)
}

func TestRecoveryIntoPostgres(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	from := Config{DataDir: t.TempDir(), Database: storetest.Postgres(t), BackupStorage: t.TempDir(), Log: discardLog}
	to := from
	to.DataDir, to.Database = t.TempDir(), storetest.Postgres(t)
	testRecovery(t, from, to)
}

func TestRecoveryFromS3(t *testing.T) {
	s3 := s3server.New(t)
	t.Setenv("AWS_ACCESS_KEY_ID", s3.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3.SecretKey)
	from := Config{
		DataDir: t.TempDir(), Log: discardLog,
		BackupStorage: "s3://" + s3.Bucket + "/beckon", S3Endpoint: s3.Endpoint, S3Region: s3.Region,
	}
	to := from
	to.DataDir = filepath.Join(t.TempDir(), "new")
	testRecovery(t, from, to)

	s3.Stop()
	s := openIdle(t, to) // the server starts even though S3 is down
	defer s.Close()
	_, err := s.svc.ServerBackups.Write(t.Context(), api.Backup{ID: "bkp_3"}, passphrase)
	servertest.WantCode(t, "backup during an outage", err, api.Unavailable)
}

func TestStoredServerBackups(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	ctx, cfg := t.Context(), Config{DataDir: t.TempDir(), BackupStorage: t.TempDir(), Log: discardLog}
	_, _, err := OpenStoredBackup(ctx, cfg, api.LatestBackup)
	servertest.WantCode(t, "empty storage", err, api.NotFound)
	s := openIdle(t, cfg)
	defer s.Close()
	other := openIdle(t, Config{DataDir: t.TempDir(), BackupStorage: cfg.BackupStorage, Log: discardLog})
	defer other.Close()
	backups, b := s.svc.ServerBackups, s.storeServerBackup("bkp_1")
	other.storeServerBackup("bkp_2")

	_, _, err = OpenStoredBackup(ctx, cfg, api.LatestBackup)
	servertest.WantCode(t, "latest of two fleets", err, api.Invalid)
	name, content, err := OpenStoredBackup(ctx, cfg, b.ID)
	if err != nil {
		t.Fatal(err)
	}
	content.Close()
	if listed, err := backups.List(ctx); len(listed) != 1 || listed[0].SizeBytes != b.SizeBytes {
		t.Errorf("List() = %+v, %v; want only %+v", listed, err, b)
	}
	if err := backups.Verify(ctx, b, passphrase); err != nil {
		t.Errorf("Verify() = %v", err)
	}
	servertest.WantCode(t, "wrong passphrase", backups.Verify(ctx, b, "wrong"), api.Invalid)
	path := filepath.Join(cfg.BackupStorage, "server", name)
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)-1] ^= 1
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	servertest.WantCode(t, "corrupt backup", backups.Verify(ctx, b, passphrase), api.Invalid)
	if err := errors.Join(backups.Delete(ctx, b), backups.Delete(ctx, b)); err != nil {
		t.Errorf("Delete() twice = %v", err)
	}
	servertest.WantCode(t, "deleted backup", backups.Verify(ctx, b, passphrase), api.NotFound)
	if left, _ := filepath.Glob(filepath.Join(cfg.DataDir, ".*")); len(left) > 0 {
		t.Errorf("temporary files remain: %q", left)
	}
}

func TestCheckReportsMissingCopies(t *testing.T) {
	t.Parallel()
	s := openIdle(t, Config{DataDir: t.TempDir(), Log: discardLog})
	defer s.Close()
	id := s.uploadBackupCopy()
	s.sweepTransfers()
	if err := os.Truncate(filepath.Join(s.cfg.DataDir, "backups", "copies", id+".data"), 10); err != nil {
		t.Fatal(err)
	}
	results, err := Check(t.Context(), s.cfg)
	if !slices.ContainsFunc(results, func(r CheckResult) bool {
		return r.Component == "backups" && r.Status == CheckWarning && strings.Contains(r.Detail, "1 of 1")
	}) {
		t.Errorf("Check() = %+v, %v; want a warning about the copy", results, err)
	}
}

func TestInvalidBackupStorageSettings(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for _, cfg := range []Config{
		{BackupStorage: filepath.Join(dir, "elsewhere")}, {BackupStorage: dir}, {S3Endpoint: "https://s3.example.com"},
	} {
		cfg.DataDir = dir
		_, err := New(t.Context(), cfg)
		servertest.WantCode(t, cfg.BackupStorage+cfg.S3Endpoint, err, api.Invalid)
	}
}
