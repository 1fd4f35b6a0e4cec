package mount

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// These tests write files as PATH=CONTENT. Content that starts with @ is the target
// of a symlink, and content that starts with #! is executable.

func TestReadOnlyContent(t *testing.T) {
	f := newFixture(t)
	f.mode = 0o600
	revision := func(files, secret string) Revision {
		rev := f.revision("conf", files)
		rev.Spec.SecretFiles = map[string]api.InlineFile{"key": {Content: []byte(secret)}}
		rev.Spec.Services["web"] = api.Service{Mounts: []api.Mount{
			{Type: api.MountFile, Source: "conf", ReadOnly: true},
			{Type: api.MountSecret, Source: "key", Mode: new(0o400)},
			{Type: api.MountFile, Source: "conf/missing", ReadOnly: true},
			{Type: api.MountVolume, Source: "db"},
		}}
		return rev
	}
	first := f.deploy(revision("a=1 run=#!", "one"))
	if first[1].Type != api.MountBind || !first[1].ReadOnly || first[3].Source != "db" {
		t.Errorf("mounts = %+v, want a read-only bind for the secret and the volume unchanged", first)
	}
	f.expectMode(first[0].Source, 0o755)
	f.expectMode(first[0].Source+"/a", 0o644)
	f.expectMode(first[0].Source+"/run", 0o755)
	f.expectMode(first[1].Source, 0o400)
	f.expectMode(first[2].Source, 0o755)

	f.Store = New(f.dir, f.cache)
	second := f.deploy(revision("a=1 run=#!", "two"))
	if second[0] != first[0] {
		t.Error("the path of unchanged content changed")
	}
	f.expect(second[1].Source, ".=two")
	if _, err := os.Stat(first[1].Source); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(old secret) = %v, want it pruned", err)
	}
	f.apply(revision("a=2", "two"), "")
	f.expect(second[0].Source, "a=1 run=#!")
	f.expectVolumes()
	f.must(f.Prune("shop"))
	if _, err := os.Stat(filepath.Join(f.dir, "shop")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(app directory) = %v, want it removed", err)
	}
}

func TestWritablePermissions(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	f := newFixture(t)
	dir := f.deploy(f.revision("data", "d/a=1 my.cnf=1 run=#!"))[0].Source
	for name, mode := range map[string]fs.FileMode{
		".": 0o777, "d": 0o777, "d/a": 0o666, "my.cnf": 0o644, "run": 0o777, "../..": 0o700,
	} {
		f.expectMode(filepath.Join(dir, name), mode)
	}
	path, uid := filepath.Join(dir, "d/a"), os.Geteuid()
	if uid == 0 {
		uid = 999
	}
	f.must(errors.Join(os.Chown(path, uid, -1), os.Chmod(path, 0o600)))
	f.deploy(f.revision("data", "d/a=#!"))
	f.expectMode(path, 0o700)
	if info, err := os.Stat(path); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != uid {
		t.Errorf("the update changed the file's owner (error: %v)", err)
	}
}

func TestPrivateWritableFileKeepsItsMode(t *testing.T) {
	f := newFixture(t)
	public := f.revision("acme.json", "file=1")
	f.mode = 0o600
	private := f.revision("acme.json", "file=1")
	path := f.deploy(private)[0].Source
	f.expectMode(path, 0o600)
	f.apply(public, "")
	f.expectMode(path, 0o666)
	f.deploy(private) // undoes the change
	f.expectMode(path, 0o600)

	service := private.Spec.Services["web"]
	service.Container.User = "1000:1000"
	private.Spec.Services["web"] = service
	f.deploy(private)
	f.expectMode(path, 0o666)
}

func TestPlantedFilesAreNotFollowed(t *testing.T) {
	f, host := newFixture(t), t.TempDir()
	f.write(host, "x=1")
	dir := f.deploy(f.revision("data", "a=1 d/x=1 e/x=1 fifo=1"))[0].Source
	f.write(dir, "a a=@"+host+"/x d d=@"+host+" e e=@../.. fifo "+tempName+"=@"+host+"/x")
	f.must(syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o666))
	for _, source := range []string{"data/a", "data/d", "data/d/x", "data/e/content", "data/fifo"} {
		err := f.Apply(t.Context(), f.revision(source, ""), "web", api.PreferLocal)
		if err == nil || !strings.Contains(err.Error(), "symlink or special file") {
			t.Errorf("Apply(%s) = %v, want it refused", source, err)
		}
	}
	data, err := openTree(dir)
	f.must(err)
	defer data.Close()
	for _, name := range []string{"a", "d/x", "fifo"} { // as if planted after planning
		if data.overwrite(name, strings.NewReader("2"), false) == nil {
			t.Errorf("overwrite(%s) succeeded", name)
		}
	}
	const files = "a=2 d/x=2 d/y=2 e/x=2 fifo=2"
	f.apply(f.revision("data", files), api.PreferLocal)
	f.expect(dir, files)
	f.must(f.RemoveVolume(t.Context(), "shop", ReplacedVolume))
	f.expect(host, "x=1")
}

func TestInvalidUploads(t *testing.T) {
	f := newFixture(t)
	for want, rev := range map[string]Revision{
		"escapes":          f.revision("data", "a=@/etc"),
		"exactly one":      f.revision("data", "file=1 other=2"),
		"mount its target": f.revision("data", "d/a=1 l=@d", "data/l"),
		"no content":       f.revision("../data", ""),
	} {
		if err := f.prepare(rev, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Prepare() = %v, want %q", err, want)
		}
	}
	f.expectVolumes()
}

func TestVolumesOutliveApp(t *testing.T) {
	f := newFixture(t)
	rev := f.revision("srv/db", "a=1")
	dir := f.deploy(rev)[0].Source
	f.write(dir, "b=node")
	other := f.deploy(f.revision("srv/db2", "c=1"))[0].Source
	f.must(f.Prune("shop"))
	if v := f.expectVolumes("./srv/db", "./srv/db2")["./srv/db"]; v.Location != dir || *v.SizeBytes != 5 {
		t.Errorf("volume = %+v, want 5 bytes in %s", v, dir)
	}
	for _, key := range []string{"./", "./..", "./srv", "srv/db", "./srv/db/a"} {
		if err := f.RemoveVolume(t.Context(), "shop", key); !errors.Is(err, workload.ErrNotFound) {
			t.Errorf("RemoveVolume(%q) = %v, want ErrNotFound", key, err)
		}
	}
	f.must(f.RemoveVolume(t.Context(), "shop", "./srv/db"))
	f.expectVolumes("./srv/db2")
	f.expect(other, "c=1")
	f.deploy(rev)
	f.expect(dir, "a=1")
	f.must(os.RemoveAll(dir))
	f.expectVolumes("./srv/db2")
	f.deploy(rev)
	f.expect(dir, "a=1")
}

func TestCorruptMetadataLosesNoData(t *testing.T) {
	for _, pattern := range []string{saltFile, "shop/" + baseFile, "shop/" + sourcesFile, "shop/*/*/manifest.json"} {
		for name, corrupt := range durabletest.Corruptions {
			t.Run(filepath.Base(pattern)+" "+name, func(t *testing.T) {
				f, dir, rev, _ := mergeCase{base: "a=1 b=1", edits: "b=n c=n"}.setUp(t)
				paths, err := filepath.Glob(filepath.Join(f.dir, pattern))
				f.must(err)
				corrupt(t, paths[0])
				f.Store = New(f.dir, f.cache)
				f.expectVolumes("./data")
				f.apply(rev, api.PreferNode)
				f.expect(dir, "a=1 b=n c=n")
			})
		}
	}
}
