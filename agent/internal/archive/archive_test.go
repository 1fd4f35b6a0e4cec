package archive_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/archive"
)

type entry = tar.Header

func file(name, text string) entry {
	return entry{Name: name, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(text)), Linkname: text}
}

func dir(name string) entry { return entry{Name: name, Typeflag: tar.TypeDir, Mode: 0o755} }

func symlink(name, target string) entry {
	return entry{Name: name, Typeflag: tar.TypeSymlink, Linkname: target, Mode: 0o777}
}

func hardlink(name, target string) entry {
	return entry{Name: name, Typeflag: tar.TypeLink, Linkname: target}
}

// pack builds a tar archive. For regular files, Linkname holds the content.
func pack(t testing.TB, entries ...entry) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, e := range entries {
		text := ""
		if e.Typeflag == tar.TypeReg {
			text, e.Linkname = e.Linkname, ""
		}
		if err := w.WriteHeader(&e); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, text); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func gzipBytes(t testing.TB, data []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func limits() archive.Limits { return archive.Limits{Bytes: 1 << 20, Entries: 20} }

func unpack(t testing.TB, data []byte) (dir string, err error) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "dest")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir, archive.Unpack(t.Context(), bytes.NewReader(data), dir, limits(), nil)
}

func TestUnpack(t *testing.T) {
	data := pack(t,
		dir("./"), entry{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{"comment": "x"}},
		entry{
			Name: "run", Typeflag: tar.TypeReg, Mode: 0o6777, Linkname: "#!", Size: 2,
			Uid: 1234, Gid: 5, Uname: "root",
		},
		file("a/b/c.txt", "deep"), entry{Name: "a/", Typeflag: tar.TypeDir, Mode: 0o1777},
		symlink("a/up", "../run"), symlink("a/b/top", "../.."), symlink("here", "."), symlink("there", "./a/b"),
		hardlink("a/again", "run"), entry{Name: "secret", Typeflag: tar.TypeReg, Mode: 0},
		file(strings.Repeat("long/", 40)+"name", "x"),
	)
	for name, data := range map[string][]byte{"tar": data, "tar.gz": gzipBytes(t, data)} {
		t.Run(name, func(t *testing.T) {
			dir, err := unpack(t, data)
			if err != nil {
				t.Fatal(err)
			}
			for path, want := range map[string]string{
				"run":       "-rwxr-xr-x",
				"a":         "drwxr-xr-x",
				"a/b/c.txt": "-rw-r--r--",
				"secret":    "-rw-------",
				"a/again":   "-rwxr-xr-x",
			} {
				info, err := os.Lstat(filepath.Join(dir, path))
				if err != nil || info.Mode().String() != want ||
					info.Sys().(*syscall.Stat_t).Uid != uint32(os.Geteuid()) {
					t.Errorf("Lstat(%s) = %v, %v; want mode %s, owned by the caller", path, info, err, want)
				}
			}
			for path, want := range map[string]string{"a/up": "#!", "there/c.txt": "deep", "a/b/top/here/run": "#!"} {
				if got, err := os.ReadFile(filepath.Join(dir, path)); err != nil || string(got) != want {
					t.Errorf("ReadFile(%s) = %q, %v; want %q", path, got, err, want)
				}
			}
		})
	}
}

// invalidArchives returns archives that must be rejected, each with a substring
// of the expected error.
func invalidArchives(t testing.TB) map[string]struct {
	data []byte
	want string
} {
	type testCase = struct {
		data []byte
		want string
	}
	big := file("big", strings.Repeat("x", 2<<20))
	var many []entry
	for i := range 25 {
		many = append(many, file("f"+string(rune('a'+i)), ""))
	}
	cases := map[string]testCase{
		"absolute":              {pack(t, file("/etc/passwd", "x")), "absolute path"},
		"parent":                {pack(t, file("../x", "x")), "(..)"},
		"parent inside":         {pack(t, file("a/../../x", "x")), "(..)"},
		"parent within root":    {pack(t, file("a/../x", "x")), "(..)"},
		"symlink to parent":     {pack(t, symlink("l", "../x")), "escapes"},
		"absolute symlink":      {pack(t, symlink("l", "/etc")), "escapes"},
		"nested symlink escape": {pack(t, symlink("a/l", "../../x")), "escapes"},
		"escape via symlink": {
			pack(t, dir("a/b"), symlink("a/b/up", "../.."), symlink("m", "a/b/up/../x")), "escapes",
		},
		"empty symlink":     {pack(t, symlink("l", "")), "target is empty"},
		"write via symlink": {pack(t, symlink("l", "."), file("l/x", "x")), "is not a directory"},
		"write via two symlinks": {
			pack(t, dir("d"), symlink("l", "d"), symlink("m", "l"), file("m/x", "x")), "is not a directory",
		},
		"symlink replaces dir":  {pack(t, file("d/x", "x"), symlink("d", ".")), "duplicate"},
		"dir replaces symlink":  {pack(t, symlink("d", "."), dir("d")), "is not a directory"},
		"duplicate file":        {pack(t, file("x", "1"), file("x", "2")), "duplicate"},
		"file replaces symlink": {pack(t, file("x", "1"), symlink("l", "x"), file("l", "2")), "duplicate"},
		"parent is a file":      {pack(t, file("x", "1"), file("x/y", "2")), "is not a directory"},
		"hard link to parent":   {pack(t, hardlink("h", "../x")), "escapes"},
		"absolute hard link":    {pack(t, hardlink("h", "/etc/passwd")), "escapes"},
		"dangling hard link":    {pack(t, hardlink("h", "x")), "not a previously extracted"},
		"hard link to symlink": {
			pack(t, file("x", "1"), symlink("l", "x"), hardlink("h", "l")), "not a previously extracted",
		},
		"hard link via symlink": {
			pack(t, file("d/x", "1"), symlink("l", "d"), hardlink("h", "l/x")), "not a previously extracted",
		},
		"character device": {
			pack(t, entry{Name: "null", Typeflag: tar.TypeChar, Devmajor: 1, Devminor: 3}), "unsupported type",
		},
		"block device":      {pack(t, entry{Name: "sda", Typeflag: tar.TypeBlock, Devmajor: 8}), "unsupported type"},
		"fifo":              {pack(t, entry{Name: "pipe", Typeflag: tar.TypeFifo}), "unsupported type"},
		"no name":           {pack(t, file(".", "x")), "name is empty"},
		"too large":         {pack(t, big), "too large"},
		"gzip bomb":         {gzipBytes(t, pack(t, big)), "too large"},
		"too many entries":  {pack(t, many...), "more than 20 entries"},
		"zero bytes":        {nil, "is empty"},
		"empty":             {pack(t), "is empty"},
		"text":              {[]byte(strings.Repeat("hello", 200)), "not a valid tar"},
		"zip":               {append([]byte("PK\x03\x04"), make([]byte, 600)...), "not a valid tar"},
		"invalid gzip":      {[]byte("\x1f\x8bxxxxxxxxxxxxxxxx"), "invalid gzip header"},
		"truncated gzip":    {gzipBytes(t, pack(t, file("x", strings.Repeat("x", 5000))))[:60], "truncated"},
		"truncated tar":     {pack(t, file("x", strings.Repeat("x", 5000)))[:2000], "truncated"},
		"oversized padding": {gzipBytes(t, append(pack(t, file("x", "x")), make([]byte, 2<<20)...)), "too large"},
	}
	corrupt := gzipBytes(t, pack(t, file("x", "x")))
	corrupt[len(corrupt)-6] ^= 1
	cases["wrong checksum"] = testCase{corrupt, "checksum"}
	return cases
}

func TestUnpackRejectsInvalidArchives(t *testing.T) {
	for name, c := range invalidArchives(t) {
		t.Run(name, func(t *testing.T) {
			dir, err := unpack(t, c.data)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Unpack() = %v, want error containing %q", err, c.want)
			}
			checkContained(t, dir)
		})
	}
}

// checkContained verifies that nothing was written next to dir and that dir
// contains no special files or escaping symlinks.
func checkContained(t testing.TB, dir string) {
	t.Helper()
	siblings, err := os.ReadDir(filepath.Dir(dir))
	if err != nil || len(siblings) != 1 {
		t.Fatalf("parent directory contains %v, %v; want only the destination", siblings, err)
	}
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if kind := info.Mode() &^ fs.ModePerm; kind != 0 && kind != fs.ModeDir && kind != fs.ModeSymlink {
			t.Errorf("%s has unexpected mode %v", path, info.Mode())
		}
		target, err := filepath.EvalSymlinks(path)
		if err == nil && target != dir && !strings.HasPrefix(target, dir+"/") {
			t.Errorf("%s resolves to %s, outside the destination", path, target)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestUnpackSetsOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Log("chown requires root; TestUnpack covers default ownership")
		return
	}
	target := t.TempDir()
	data := pack(t, file("d/x", "1"), symlink("l", "d"), hardlink("h", "d/x"))
	owner := &archive.Owner{UID: 65534, GID: 65533}
	if err := archive.Unpack(t.Context(), bytes.NewReader(data), target, limits(), owner); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"d", "d/x", "l", "h"} {
		info, err := os.Lstat(filepath.Join(target, name))
		if err != nil || info.Sys().(*syscall.Stat_t).Uid != 65534 || info.Sys().(*syscall.Stat_t).Gid != 65533 {
			t.Errorf("Lstat(%s) = %+v, %v; want owner 65534:65533", name, info, err)
		}
	}
}

func TestUnpackStopsOnCancel(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := archive.Unpack(ctx, bytes.NewReader(pack(t, file("x", "x"))), t.TempDir(), limits(), nil)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Unpack() = %v, want context.Canceled", err)
	}
}

func FuzzUnpack(f *testing.F) {
	for _, c := range invalidArchives(f) {
		if len(c.data) < 64<<10 {
			f.Add(c.data)
		}
	}
	f.Add(pack(f, file("a/b", "x"), symlink("a/l", "../a"), hardlink("h", "a/b")))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir, err := unpack(t, data)
		if err != nil && err.Error() == "" {
			t.Error("Unpack returned an empty error message")
		}
		checkContained(t, dir)
	})
}

func TestUnpackBuildContext(t *testing.T) {
	outside := t.TempDir()
	for name, test := range map[string]struct {
		entries []entry
		wantErr string
	}{
		"empty":                   {},
		"escaping symlinks":       {entries: []entry{symlink("abs", outside), symlink("up", "../..")}},
		"write below a symlink":   {[]entry{symlink("abs", outside), file("abs/x", "x")}, "not a directory"},
		"write through a symlink": {[]entry{symlink("abs", outside+"/x"), file("abs", "x")}, "duplicate"},
		"hard link to a symlink":  {[]entry{symlink("abs", "/etc/passwd"), hardlink("x", "abs")}, "not a previously"},
	} {
		dir := t.TempDir()
		err := archive.UnpackBuildContext(t.Context(), bytes.NewReader(pack(t, test.entries...)), dir, limits())
		if (err == nil) != (test.wantErr == "") || err != nil && !strings.Contains(err.Error(), test.wantErr) {
			t.Errorf("%s: error = %v, want %q", name, err, test.wantErr)
		}
		if target, _ := os.Readlink(filepath.Join(dir, "abs")); test.entries != nil && target != test.entries[0].Linkname {
			t.Errorf("%s: link target = %q", name, target)
		}
	}
	if entries, _ := os.ReadDir(outside); len(entries) > 0 {
		t.Errorf("files were written outside the directory: %v", entries)
	}
}
