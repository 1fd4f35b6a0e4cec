package blob_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/blob"
)

var abcDescriptor = blob.Descriptor{SHA256: "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad", Size: 3}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newDir(t *testing.T) blob.Dir {
	d := blob.Dir(filepath.Join(t.TempDir(), "data[1]")) // must not be treated as a glob pattern
	must(t, d.Init())
	return d
}

// writeUncommitted returns an uncommitted blob that contains "abc".
func writeUncommitted(t *testing.T, s blob.Store) blob.Writer {
	t.Helper()
	w, err := s.Create(t.Context(), blob.Files)
	must(t, err)
	t.Cleanup(func() { w.Close() })
	_, err = io.WriteString(w, "abc")
	must(t, err)
	return w
}

func commit(t *testing.T, w blob.Writer) {
	t.Helper()
	if got, err := w.Commit(); got != abcDescriptor || err != nil {
		t.Fatalf("Commit() = %+v, %v; want %+v", got, err, abcDescriptor)
	}
	must(t, w.Close())
}

func TestBlobLifecycle(t *testing.T) {
	d := newDir(t)
	wantList := func(want ...string) {
		t.Helper()
		if got, err := d.List(t.Context(), blob.Files); !slices.Equal(got, want) || err != nil {
			t.Errorf("List() = %v, %v; want %v", got, err, want)
		}
	}
	w := writeUncommitted(t, d)
	wantList()
	commit(t, w)
	must(t, d.Delete(t.Context(), "other", abcDescriptor.SHA256))
	for _, digest := range []string{"", "..", "../files"} {
		if d.Delete(t.Context(), blob.Files, digest) == nil {
			t.Errorf("Delete(%q) succeeded, want an error", digest)
		}
	}
	wantList(abcDescriptor.SHA256)
	content, err := blob.OpenVerified(t.Context(), d, blob.Files, abcDescriptor)
	must(t, err)
	defer content.Close()
	must(t, d.Delete(t.Context(), blob.Files, abcDescriptor.SHA256))
	wantList()
	if data, err := io.ReadAll(content); string(data) != "abc" || err != nil {
		t.Errorf("content = %q, %v; want abc", data, err)
	}
}

func TestUncommittedBlobsAreRemoved(t *testing.T) {
	d := newDir(t)
	for name, discard := range map[string]func(blob.Writer) error{
		"Close": blob.Writer.Close,
		"Init":  func(blob.Writer) error { return d.Init() },
	} {
		must(t, discard(writeUncommitted(t, d)))
		if entries, err := os.ReadDir(filepath.Join(string(d), "files")); len(entries) > 0 || err != nil {
			t.Errorf("directory after %s = %v, %v; want empty", name, entries, err)
		}
	}
}

func TestInitSharedRemovesOnlyAbandonedBlobs(t *testing.T) {
	d := newDir(t)
	abandoned, longAgo := filepath.Join(string(d), "files", "1.tmp"), time.Now().Add(-2*time.Hour)
	must(t, errors.Join(os.WriteFile(abandoned, nil, 0o600), os.Chtimes(abandoned, longAgo, longAgo)))
	w := writeUncommitted(t, d)
	must(t, d.InitShared())
	commit(t, w)
	if _, err := os.Stat(abandoned); err == nil {
		t.Error("the abandoned blob remains")
	}
}

func TestCommitRepairsCorruptBlob(t *testing.T) {
	d := newDir(t)
	commit(t, writeUncommitted(t, d))
	path := filepath.Join(string(d), "files", abcDescriptor.SHA256)
	for desc, corrupt := range map[string]func() error{
		"modified":  func() error { return os.WriteFile(path, []byte("abd"), 0o600) },
		"truncated": func() error { return os.Truncate(path, 1) },
		"missing":   func() error { return os.Remove(path) },
		"directory": func() error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o700)) },
	} {
		must(t, corrupt())
		if _, err := blob.OpenVerified(t.Context(), d, blob.Files, abcDescriptor); !errors.Is(err, blob.ErrCorrupt) {
			t.Errorf("%s: OpenVerified() = %v, want ErrCorrupt", desc, err)
		}
		commit(t, writeUncommitted(t, d))
		content, err := blob.OpenVerified(t.Context(), d, blob.Files, abcDescriptor)
		must(t, err)
		content.Close()
	}
}
