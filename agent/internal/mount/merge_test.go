package mount

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// mergeCase deploys the files in base, makes the edits on the node, and then
// deploys the files in upload. Files are written as PATH=CONTENT, symlinks as
// PATH=@TARGET, and a bare PATH in edits deletes the file. By convention, content
// 1 is from the first upload, 2 from the second, and n was written on the node.
// "Locally" means on the operator's machine.
type mergeCase struct {
	base, edits, upload string
	conflicts           string
	want                string
	wantPreferNode      string // result with api.PreferNode, if it differs from want
}

var mergeCases = map[string]mergeCase{
	"separate changes":  {base: "a=1 b=1", edits: "b=n c=n", upload: "a=2 b=1 d/e=2", want: "a=2 b=n c=n d/e=2"},
	"identical changes": {base: "a=1", edits: "a=2 b=2", upload: "a=2 b=2", want: "a=2 b=2"},
	"deleted locally":   {base: "a=1 b=1 d/e=1 k=1", edits: "b=n d/f=n", upload: "k=1", want: "a=1 b=n d/e=1 d/f=n k=1"},
	"deleted on node":   {base: "a=1 b=1", edits: "a", upload: "a=1 b=2", want: "b=2"},
	"source missing":    {base: "a=1 d/e=1", edits: "b=n", want: "a=1 b=n d/e=1"},
	"source was empty":  {edits: "b=n", upload: "a=2", want: "a=2 b=n"},
	"types change": {
		base: "a=1 d/e=1 l=@a", upload: "a/b=2 d=2 l=@d",
		conflicts: "data/d", want: "a/b=2 d=2 l=@d", wantPreferNode: "a/b=2 d/e=1 l=@d",
	},
	"both changed": {
		base: "a=1 b=1", edits: "a=n c=node", upload: "a=2 b=2 c=2",
		conflicts: "data/a data/c", want: "a=2 b=2 c=2", wantPreferNode: "a=n b=2 c=node",
	},
	"changed locally, deleted on node": {
		base: "a=1 k=1", edits: "a", upload: "a=2 k=1",
		conflicts: "data/a", want: "a=2 k=1", wantPreferNode: "k=1",
	},
	"file replaces node data": {
		base: "d/e=1", edits: "d/f=n", upload: "d=2",
		conflicts: "data/d", want: "d=2", wantPreferNode: "d/e=1 d/f=n",
	},
	"directory replaces node data": {
		base: "d=1", edits: "d=n", upload: "d/e=2",
		conflicts: "data/d data/d/e", want: "d/e=2", wantPreferNode: "d=n",
	},
}

func (c mergeCase) setUp(t *testing.T) (f *fixture, dir string, old, next Revision) {
	f = newFixture(t)
	old, next = f.revision("data", c.base), f.revision("data", c.upload)
	dir = f.deploy(old)[0].Source
	f.write(dir, c.edits)
	return f, dir, old, next
}

func conflictsOf(err error) string {
	if conflict, ok := errors.AsType[*ConflictError](err); ok {
		return strings.Join(conflict.Paths, " ")
	} else if err != nil {
		return err.Error()
	}
	return ""
}

func TestMergeAndUndo(t *testing.T) {
	for name, c := range mergeCases {
		t.Run(name, func(t *testing.T) {
			f, dir, old, next := c.setUp(t)
			before := f.read(dir)
			for policy, want := range map[api.ConflictPolicy]string{
				api.PreferLocal: c.want, api.PreferNode: cmp.Or(c.wantPreferNode, c.want),
			} {
				if got := conflictsOf(f.prepare(next, "")); got != c.conflicts {
					t.Errorf("conflicts = %q, want %q", got, c.conflicts)
				}
				if c.conflicts != "" && conflictsOf(f.Apply(t.Context(), next, "web", "")) != c.conflicts {
					t.Error("Apply() did not report the conflicts")
				}
				f.expect(dir, before)
				f.apply(next, policy)
				f.expect(dir, want)
				f.deploy(old)
				f.expect(dir, before)
				f.expectVolumes("./data")
			}
		})
	}
}

func TestCrashAtEachStep(t *testing.T) {
	for name, c := range mergeCases {
		t.Run(name, func(t *testing.T) {
			f, dir, old, next := c.setUp(t)
			before := f.read(dir)
			for n, more := 0, true; more && !t.Failed(); n++ {
				more = f.applyFirstSteps(next, api.PreferLocal, n)
				f.deploy(old)
				f.expect(dir, before)

				f.applyFirstSteps(next, api.PreferLocal, n)
				f.apply(next, api.PreferLocal)
				f.expect(dir, c.want)
				f.applyFirstSteps(old, "", n)
				f.deploy(old)
				f.expect(dir, before)
			}
		})
	}
}

func TestUndoKeepsWritesOfFailedRevision(t *testing.T) {
	f, dir, old, next := mergeCase{base: "a=1 c=1", edits: "c=n", upload: "a=2 b=2 c=2"}.setUp(t)
	f.apply(next, api.PreferLocal)
	f.write(dir, "a=x b=y c=z")
	f.deploy(old)
	f.expect(dir, "a=x b=y c=n")
	backups := f.expectVolumes("./data", ReplacedVolume)[ReplacedVolume].Location
	if got := f.read(backups); !strings.HasSuffix(got, "/data/c=z") {
		t.Errorf("backups = %q, want the displaced version of c", got)
	}
}

func TestRollbackIsAnOrdinaryMerge(t *testing.T) {
	f, dir, old, next := mergeCase{base: "a=1", edits: "a=n", upload: "a=2"}.setUp(t)
	f.apply(next, api.PreferLocal)
	f.must(f.Prune("shop", old, next))
	f.deploy(old)
	f.expect(dir, "a=1")
	f.must(f.RemoveVolume(t.Context(), "shop", ReplacedVolume))
	f.expectVolumes("./data")
}

func TestSingleFileKeepsInode(t *testing.T) {
	f := newFixture(t)
	version := func(text string) Revision { return f.revision("conf/app.ini", "file="+text) }
	f.deploy(f.revision("conf/app.ini", "")) // a missing file is mounted as a directory
	path := f.deploy(version("first"))[0].Source
	mounted := filepath.Join(f.dir, ".link") // like a bind mount, a hard link follows the inode
	f.must(os.Link(path, mounted))
	f.deploy(version("2"))
	f.expect(mounted, ".=2")

	f.write(mounted, ".=node")
	f.apply(version("3"), api.PreferLocal)
	f.expect(mounted, ".=3")
	f.deploy(version("2"))
	f.expect(mounted, ".=node")

	f.applyFirstSteps(version("complete"), api.PreferLocal, 1)
	f.write(mounted, ".=comp")
	f.deploy(version("complete"))
	f.deploy(f.revision("conf/app.ini", ""))
	f.expect(mounted, ".=complete")
	f.expect(path, ".=complete")
}

func TestMountingParentOrSubdirectoryKeepsData(t *testing.T) {
	f := newFixture(t)
	dir := f.deploy(f.revision("srv/db", "a=1"))[0].Source
	f.write(dir, "b=n")
	project := f.deploy(f.revision(".", "main=1 srv/db/a=2"))[0].Source
	f.expect(project, "main=1 srv/db/a=2 srv/db/b=n")
	f.expectMode(project, 0o777)
	mounts := f.deploy(f.revision(".", "main=2", "srv/db", "var/log")) // both are missing locally
	f.expect(project, "main=2 srv/db/a=2 srv/db/b=n")
	f.expectMode(mounts[2].Source, 0o777)
	last := f.revision("srv/db", "a=3")
	f.deploy(last)
	f.expect(dir, "a=3 b=n")
	f.expectVolumes("./", ReplacedVolume) // a=2 was no longer part of any upload
	if !Includes("./", "./srv/db") || Includes("./srv/db", "./") || Includes("./", "named") {
		t.Error("Includes() must hold only for a path inside another")
	}
	for key, want := range map[string]bool{"./": true, "./srv/db/x": true, "./srv/d": false, "srv": false} {
		if got := InUse(last.Spec, key); got != want {
			t.Errorf("InUse(%q) = %t, want %t", key, got, want)
		}
	}
}

// Reading the sparse files would take far longer than the test's timeout.
func TestLargeNodeFilesAreNotRead(t *testing.T) {
	f, dir, _, next := mergeCase{base: "a=1 b=1", edits: "c=n", upload: "a=2 b=1"}.setUp(t)
	for _, name := range []string{"a", "b", "c"} {
		f.must(os.Truncate(filepath.Join(dir, name), 8<<40))
	}
	if got := conflictsOf(f.prepare(next, "")); got != "data/a" {
		t.Errorf("conflicts = %q, want data/a", got)
	}
}

func TestFilesOmittedFromUploadStayOnNode(t *testing.T) {
	f, dir, _, without := mergeCase{base: "a=1 b=1 c=1 k=1", upload: "k=1"}.setUp(t)
	expectWarning := func(rev Revision, suffix string) {
		t.Helper()
		warnings, err := f.Prepare(t.Context(), rev, "")
		f.must(err)
		if got := strings.Join(warnings, "; "); !strings.HasSuffix(got, suffix) || (got == "") != (suffix == "") {
			t.Errorf("warnings = %q, want %q", got, suffix)
		}
	}
	expectWarning(without, "writable mount: ./data/a, ./data/b, ./data/c")
	f.deploy(without)
	f.expect(dir, "a=1 b=1 c=1 k=1")
	expectWarning(without, "")

	// Uploading the files again causes no conflict and can be undone.
	f.write(dir, "b=n c")
	again := f.revision("data", "a=22 b=1 c=1 k=1")
	expectWarning(again, "files:replaced: ./data/a")
	f.apply(again, "")
	f.deploy(without)
	f.expect(dir, "a=1 b=n k=1")

	f.deploy(again)
	f.deploy(without) // a rollback
	f.expect(dir, "a=22 b=n c=1 k=1")
}
