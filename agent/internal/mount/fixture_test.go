package mount

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/api"
)

// fixture is a Store with one app. Tests describe a file tree as space-separated
// PATH=CONTENT pairs. Content that starts with @ is the target of a symlink,
// and content that starts with #! is executable.
type fixture struct {
	*Store
	t       *testing.T
	uploads map[string][]byte
	mode    fs.FileMode // of uploaded files
}

func newFixture(t *testing.T) *fixture {
	dir, err := os.MkdirTemp("/dev/shm", "beckon-mount-") // syncing a real disk is slow
	if err != nil {
		dir = t.TempDir()
	}
	f := &fixture{t: t, uploads: map[string][]byte{}, mode: 0o640}
	t.Cleanup(func() { f.must(os.RemoveAll(dir)) })
	if _, err := disk.Available(dir, 64<<20); err != nil { // containers have a small /dev/shm
		f.must(os.Remove(dir))
		dir = t.TempDir()
	}
	f.Store = New(filepath.Join(dir, "mounts"), file.NewCache(filepath.Join(dir, "cache"), f))
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) Open(_ context.Context, id string, offset int64) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(f.uploads[id][offset:])), nil
}

func (f *fixture) upload(files string) *api.Archive {
	if files == "" {
		return nil
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for pair := range strings.FieldsSeq(files) {
		name, text, _ := strings.Cut(pair, "=")
		h := &tar.Header{Name: name, Mode: int64(withExec(f.mode, strings.HasPrefix(text, "#!")))}
		if target, ok := strings.CutPrefix(text, "@"); ok {
			h.Typeflag, h.Linkname, text = tar.TypeSymlink, target, ""
		}
		h.Size = int64(len(text))
		f.must(w.WriteHeader(h))
		_, err := io.WriteString(w, text)
		f.must(err)
	}
	f.must(w.Close())
	sum := fmt.Sprintf("%x", sha256.Sum256(out.Bytes()))
	a := api.Archive{FileID: sum, SHA256: sum, SizeBytes: int64(out.Len())}
	f.uploads[sum] = out.Bytes()
	f.must(f.cache.Fetch(f.t.Context(), "shop", a))
	return &a
}

// revision returns a revision whose uploaded files are at the project-relative path
// key. Its service has a writable mount for key and for each path in nested. If files
// starts with "file=", the upload is a single file instead of a directory.
func (f *fixture) revision(key, files string, nested ...string) Revision {
	var service api.Service
	for _, source := range append([]string{key}, nested...) {
		service.Mounts = append(service.Mounts, api.Mount{Type: api.MountFile, Source: source, Target: "/" + source})
	}
	source := api.FileSource{Archive: f.upload(files), SingleFile: strings.HasPrefix(files, "file=")}
	return Revision{App: "shop", Spec: api.AppSpec{
		Services: map[string]api.Service{"web": service}, Files: map[string]api.FileSource{key: source},
	}}
}

func (f *fixture) prepare(rev Revision, policy api.ConflictPolicy) error {
	_, err := f.Prepare(f.t.Context(), rev, policy)
	return err
}

// apply prepares a revision and applies it twice, because Apply must be idempotent.
func (f *fixture) apply(rev Revision, policy api.ConflictPolicy) {
	f.t.Helper()
	f.must(f.prepare(rev, policy))
	f.must(f.Apply(f.t.Context(), rev, "web", policy))
	f.must(f.Apply(f.t.Context(), rev, "web", ""))
}

// deploy applies a revision, discards its undo records and returns its mounts.
func (f *fixture) deploy(rev Revision) []api.Mount {
	f.t.Helper()
	f.apply(rev, "")
	f.must(f.Prune(rev.App, rev))
	mounts, err := f.Resolve(rev, "web")
	f.must(err)
	return mounts
}

// applyFirstSteps simulates a crash after n steps of a merge. It reports whether
// any steps remain.
func (f *fixture) applyFirstSteps(rev Revision, policy api.ConflictPolicy, n int) (more bool) {
	f.must(f.withMerge(f.t.Context(), rev, []string{"web"}, func(m *merge) error {
		steps, err := m.plan(f.t.Context(), policy)
		f.must(errors.Join(err, m.registerSources(), m.saveIntent(steps)))
		for _, s := range steps[:min(n, len(steps))] {
			f.must(m.execute(s))
		}
		more = n < len(steps)
		return nil
	}))
	return more
}

// write changes files as a container would. A path without content is deleted.
func (f *fixture) write(dir, files string) {
	for pair := range strings.FieldsSeq(files) {
		name, text, create := strings.Cut(pair, "=")
		path := filepath.Join(dir, name)
		f.must(os.MkdirAll(filepath.Dir(path), 0o755))
		if target, ok := strings.CutPrefix(text, "@"); ok {
			f.must(os.Symlink(target, path))
		} else if create {
			f.must(os.WriteFile(path, []byte(text), 0o644))
		} else {
			f.must(os.RemoveAll(path))
		}
	}
}

func (f *fixture) read(dir string) string {
	var pairs []string
	f.must(filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		name, _ := filepath.Rel(dir, path)
		if target, err := os.Readlink(path); err == nil {
			pairs = append(pairs, name+"=@"+target)
			return nil
		}
		data, err := os.ReadFile(path)
		pairs = append(pairs, name+"="+string(data))
		return err
	}))
	return strings.Join(pairs, " ")
}

func (f *fixture) expect(dir, want string) {
	f.t.Helper()
	if got := f.read(dir); got != want {
		f.t.Errorf("files = %q, want %q", got, want)
	}
}

func (f *fixture) expectMode(path string, want fs.FileMode) {
	f.t.Helper()
	info, err := os.Stat(path)
	f.must(err)
	if got := info.Mode().Perm(); got != want {
		f.t.Errorf("mode of %s = %v, want %v", path, got, want)
	}
}

func (f *fixture) expectVolumes(keys ...string) map[string]api.VolumeStatus {
	f.t.Helper()
	all, err := f.Volumes(f.t.Context(), true)
	f.must(err)
	byKey := map[string]api.VolumeStatus{}
	for _, v := range all {
		byKey[v.Key] = v
	}
	if got := slices.Sorted(maps.Keys(byKey)); !slices.Equal(got, keys) {
		f.t.Fatalf("volumes = %q, want %q", got, keys)
	}
	return byKey
}
