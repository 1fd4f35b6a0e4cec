package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// fakeTransfers serves the text "copy KEY" and records what is uploaded.
type fakeTransfers struct {
	uploaded string
	err      error
}

func (f *fakeTransfers) Download(_ context.Context, _ api.Download, key string) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader("copy " + key)), nil
}

func (f *fakeTransfers) Upload(_ context.Context, _ api.Upload, plaintext io.Reader) error {
	data, err := io.ReadAll(plaintext)
	f.uploaded = string(data)
	return errors.Join(err, f.err)
}

func create(s *Store, id, content string, writeErr error) (*api.LocalBackup, error) {
	b := api.LocalBackup{BackupID: id, Subject: api.Subject{Type: api.SubjectVolume, App: "shop", Volume: "data"}}
	return s.Create(b, func(w io.Writer) error {
		_, err := io.WriteString(w, content)
		return errors.Join(err, writeErr)
	})
}

// newStore returns a store that holds the backup bk_1 with the content "abc".
func newStore(t *testing.T) (*Store, *fakeTransfers, *api.LocalBackup) {
	transfers := &fakeTransfers{}
	s := NewStore(t.TempDir()+"/backups", transfers, time.Now)
	b, err := create(s, "bk_1", "abc", nil)
	if err != nil {
		t.Fatal(err)
	}
	return s, transfers, b
}

func wantFiles(t *testing.T, s *Store, want string) {
	t.Helper()
	entries, err := os.ReadDir(s.dir)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if got := strings.Join(names, " "); err != nil || got != want {
		t.Errorf("files = %q, %v; want %q", got, err, want)
	}
}

func TestCreateIsIdempotent(t *testing.T) {
	s, _, b := newStore(t)
	if b.SizeBytes != 3 || b.SHA256 != "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad" {
		t.Errorf("backup = %+v", b)
	}
	if again, err := create(s, "bk_1", "other", nil); err != nil || again.SHA256 != b.SHA256 {
		t.Errorf("second Create() = %+v, %v", again, err)
	}
	if all, err := s.List(); err != nil || len(all) != 1 || all[0].SHA256 != b.SHA256 {
		t.Errorf("List() = %+v, %v", all, err)
	}
}

func TestFailedOrEmptyBackupLeavesNothing(t *testing.T) {
	s, _, _ := newStore(t)
	failure := errors.New("pg_dump failed")
	if _, err := create(s, "bk_2", "partial", failure); !errors.Is(err, failure) {
		t.Errorf("Create() = %v", err)
	}
	if _, err := create(s, "bk_3", "", nil); err == nil {
		t.Error("created an empty backup")
	}
	wantFiles(t, s, "bk_1.data bk_1.json")
}

func TestNewStoreDeletesIncompleteBackups(t *testing.T) {
	s, _, _ := newStore(t)
	for _, name := range []string{".tmp-123", "bk_2.data"} {
		if err := os.WriteFile(s.path(name, ""), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantFiles(t, NewStore(s.dir, nil, time.Now), "bk_1.data bk_1.json")
}

func TestOpenChoosesLocalFileOrOffNodeCopy(t *testing.T) {
	s, _, b := newStore(t)
	offNode := &api.Download{TransferID: "tr_1"}
	for name, tc := range map[string]struct {
		source                api.BackupSource
		restore, verification string
	}{
		"local":            {api.BackupSource{BackupID: "bk_1", SHA256: b.SHA256}, "abc", "abc"},
		"both":             {api.BackupSource{BackupID: "bk_1", SHA256: b.SHA256, Copy: offNode}, "abc", "copy key"},
		"corrupt":          {api.BackupSource{BackupID: "bk_1", SHA256: "0"}, "not found", "not found"},
		"corrupt, copy":    {api.BackupSource{BackupID: "bk_1", SHA256: "0", Copy: offNode}, "copy key", "copy key"},
		"missing":          {api.BackupSource{BackupID: "bk_2"}, "not found", "not found"},
		"missing, as copy": {api.BackupSource{BackupID: "bk_2", Copy: offNode}, "copy key", "copy key"},
	} {
		read := func(r io.ReadCloser, err error) string {
			if errors.Is(err, api.NotFound) {
				return "not found"
			} else if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			data, _ := io.ReadAll(r)
			return string(data)
		}
		secrets := api.CommandSecrets{FileKeys: map[string]string{"tr_1": "key"}}
		if got := read(s.Open(t.Context(), tc.source, secrets)); got != tc.restore {
			t.Errorf("%s: Open read %q, want %q", name, got, tc.restore)
		}
		if got := read(s.OpenForVerification(t.Context(), tc.source, secrets)); got != tc.verification {
			t.Errorf("%s: OpenForVerification read %q, want %q", name, got, tc.verification)
		}
	}
}

func TestUploadReportsNotFoundOnlyForTheLocalFile(t *testing.T) {
	s, transfers, _ := newStore(t)
	p := api.UploadBackupPayload{BackupID: "bk_1"}
	if _, err := s.Upload(t.Context(), p); err != nil || transfers.uploaded != "abc" {
		t.Errorf("uploaded %q, %v", transfers.uploaded, err)
	}
	transfers.err = api.Errorf(api.NotFound, "transfer expired")
	if _, err := s.Upload(t.Context(), p); err == nil || errors.Is(err, api.NotFound) {
		t.Errorf("with an expired transfer, Upload() = %v", err)
	}
	if err := os.WriteFile(s.path("bk_1", dataSuffix), []byte("abd"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Upload(t.Context(), p); !errors.Is(err, api.NotFound) {
		t.Errorf("with a corrupt file, Upload() = %v", err)
	}
}

func TestPruneIgnoresMissingBackups(t *testing.T) {
	s, _, _ := newStore(t)
	if _, err := s.Prune(t.Context(), api.PruneBackupsPayload{BackupIDs: []string{"bk_0", "bk_1"}}); err != nil {
		t.Error(err)
	}
	wantFiles(t, s, "")
}
