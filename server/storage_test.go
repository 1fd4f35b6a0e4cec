package server

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/s3server"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// testStorageMove uses backup and restore to move a server's uploads from its data
// directory to the external storage set in storage.Storage, and back. storageDir is
// the local directory that holds the external storage's objects.
func testStorageMove(t *testing.T, storage Config, storageDir string) {
	local := Config{DataDir: t.TempDir(), Log: discardLog}
	storage.DataDir, storage.Log = t.TempDir(), discardLog
	var uploads []string
	upload := func(cfg Config, content string) {
		s := openIdle(t, cfg)
		defer s.Close()
		res, err := s.svc.Files.Put(t.Context(), strings.NewReader(content), file.PutOptions{})
		if err = errors.Join(err, s.svc.Files.Sweep(t.Context())); err != nil {
			t.Fatal(err)
		}
		uploads = append(uploads, res.SHA256)
	}
	move := func(from, to Config) {
		_, err := Restore(t.Context(), to, bytes.NewReader(createBackup(t, from, "")), RestoreOptions{Replace: true})
		if err != nil {
			t.Fatal(err)
		}
		wantHealthy(t, "restored", to)
	}
	wantUploads := func(dir string, want int) {
		t.Helper()
		if got, _ := os.ReadDir(filepath.Join(dir, "files")); len(got) != want {
			t.Errorf("%s has the uploads %v, want %d of %q", dir, got, want, uploads)
		}
	}
	upload(local, "first")
	move(local, storage)
	upload(storage, "second")
	wantUploads(storageDir, 2)
	wantUploads(storage.DataDir, 0)

	withoutFlag := Config{DataDir: storage.DataDir, Log: discardLog}
	_, err := New(t.Context(), withoutFlag)
	servertest.WantCode(t, "start without the storage", err, api.Conflict)
	_, err = Backup(t.Context(), withoutFlag, io.Discard, "")
	servertest.WantCode(t, "backup without the storage", err, api.Conflict)

	move(storage, local)
	upload(local, "third")
	wantUploads(local.DataDir, 3)

	// Also test recovery on a new data directory. The external storage holds the
	// staging files of transfers, and is the default destination for backups.
	replacement := storage
	replacement.DataDir = t.TempDir()
	testRecovery(t, storage, replacement)
}

func TestStorageInDirectory(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	dir := t.TempDir()
	testStorageMove(t, Config{Storage: dir}, dir)
}

func TestRejectedStorageLeavesDatabaseWithoutKeys(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	cfg, _ := sharedConfigs(t, storetest.Postgres(t))
	if err := os.WriteFile(filepath.Join(cfg.Storage, "storage.id"), []byte("other\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := New(t.Context(), cfg)
	servertest.WantCode(t, "start with another fleet's storage", err, api.Conflict)
	cfg.Storage, cfg.SecretKeyFile = t.TempDir(), writeSecretKey(t, 2)
	startServer(t, cfg)
}

func TestStorageInS3(t *testing.T) {
	s3 := s3server.New(t)
	t.Setenv("AWS_ACCESS_KEY_ID", s3.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3.SecretKey)
	testStorageMove(t, Config{Storage: "s3://" + s3.Bucket, S3Endpoint: s3.Endpoint}, s3.Dir)
}
