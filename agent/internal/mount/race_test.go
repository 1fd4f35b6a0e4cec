package mount

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

// A merge applies a deploy's file changes to a writable mount. After the merge is
// planned, a container that mounts only site/a replaces site/a/sub with a symlink to
// site. The merge must fail instead of following that symlink. Otherwise it could
// replace site/b, which another container may mount, with a symlink.
//
// In the file lists below, a file is PATH=CONTENT and a symlink is PATH=@TARGET.
func TestContainerCannotRedirectMergeOutOfItsMount(t *testing.T) {
	for _, change := range []string{"", "a/sub/b=2", "a/sub/b=@a/host", "a/sub/b=1 a/sub/c/d=1"} {
		f := newFixture(t)
		site := f.deploy(f.revision("site", "a/sub/keep=1 b=1"))[0].Source
		f.apply(f.revision("site", "a/sub/keep=1 a/sub/b=1 b=1"), "") // undoing this deletes a/sub/b
		next := f.revision("site", "a/sub/keep=1 b=1 "+change)
		err := f.withMerge(t.Context(), next, []string{"web"}, func(m *merge) error {
			steps, err := m.plan(t.Context(), "")
			f.must(err)
			f.write(filepath.Join(site, "a"), "sub sub=@..")
			return m.apply(t.Context(), steps)
		})
		if err == nil {
			t.Errorf("merging %q succeeded, want an error", change)
		}
		f.expect(site, "a/sub=@.. b=1")
	}
}

func TestFIFOInPlaceOfParentIsNotOpened(t *testing.T) {
	data, err := openTree(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	if err := syscall.Mkfifo(filepath.Join(data.Name(), "dir"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := data.Remove("dir/file"); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("Remove() = %v, want ENOTDIR", err)
	}
}
