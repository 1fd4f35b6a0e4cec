package volumetar

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func tempDir(t *testing.T) string {
	dir := t.TempDir()
	t.Cleanup(func() { must(t, disk.RemoveAll(dir)) })
	return dir
}

// describe lists everything about a tree that an archive must preserve.
func describe(t *testing.T, root string) string {
	t.Helper()
	var b strings.Builder
	must(t, filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		must(t, err)
		stat := info.Sys().(*syscall.Stat_t)
		target, _ := os.Readlink(name)
		attr := make([]byte, 16)
		n, _ := unix.Lgetxattr(name, "user.note", attr)
		fmt.Fprintf(&b, "%q %v %d:%d %d %q %q", strings.TrimPrefix(name, root), info.Mode(),
			stat.Uid, stat.Gid, info.ModTime().UnixNano(), target, attr[:max(n, 0)])
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(name)
			must(t, err)
			fmt.Fprintf(&b, " links=%d %x", stat.Nlink, sha256.Sum256(content))
		}
		b.WriteString("\n")
		return nil
	}))
	return b.String()
}

func archiveOf(t *testing.T, location string) []byte {
	t.Helper()
	var b bytes.Buffer
	warnings, err := Write(t.Context(), &b, location)
	if err != nil || len(warnings) > 0 {
		t.Fatalf("Write() = %q, %v", warnings, err)
	}
	return b.Bytes()
}

func TestRoundTrip(t *testing.T) {
	source := tempDir(t)
	in := func(name string) string { return filepath.Join(source, name) }
	must(t,
		os.MkdirAll(in("a/read-only"), 0o755), os.Mkdir(in("a-empty"), 0o700),
		os.WriteFile(in("a/read-only/"+strings.Repeat("é", 100)+"\xff\n"), []byte("odd name"), 0o400),
		os.WriteFile(in("program"), bytes.Repeat([]byte("0123456789"), 250_000), 0o600),
		os.WriteFile(in("sparse"), []byte("start"), 0o600), os.Truncate(in("sparse"), 8<<20),
		os.Link(in("program"), in("a/link")), os.Symlink("/etc/passwd", in("absolute")),
		os.Symlink("../..", in("a/up")), unix.Mkfifo(in("fifo"), 0o640),
	)
	if os.Geteuid() == 0 {
		must(t, os.Chown(source, 999, 998), os.Chown(in("program"), 3_000_000, 7), os.Lchown(in("absolute"), 5, 6))
	}
	if err := unix.Setxattr(in("program"), "user.note", []byte("a\x00b"), 0); !errors.Is(err, unix.ENOTSUP) {
		must(t, err)
	}
	must(t,
		os.Chmod(in("program"), 0o750|fs.ModeSetuid|fs.ModeSetgid), os.Chmod(in("a/read-only"), 0o500),
		os.Chmod(source, 0o777|fs.ModeSticky), os.Chtimes(in("a"), time.Time{}, time.Unix(1e9, 123456789)),
	)
	for _, location := range []string{source, in("sparse")} {
		archive, target := archiveOf(t, location), filepath.Join(tempDir(t), "data")
		must(t, Verify(t.Context(), bytes.NewReader(archive)))
		must(t, Extract(t.Context(), bytes.NewReader(archive), target, nil))
		if got, want := describe(t, target), describe(t, location); got != want {
			t.Errorf("extracted:\n%swant:\n%s", got, want)
		}
		var stat unix.Stat_t
		if must(t, unix.Stat(target, &stat)); stat.Blocks*512 > 1<<20 {
			t.Errorf("%s occupies %d blocks, so its hole was filled", location, stat.Blocks)
		}
	}
}

func TestExtractReplacesOwners(t *testing.T) {
	owner, target := workload.Owner{UID: os.Geteuid(), GID: os.Getegid()}, filepath.Join(t.TempDir(), "data")
	archive := buildArchive(tar.Header{Name: ".", Typeflag: tar.TypeReg, Uid: 4242, Gid: 4242})
	must(t, Extract(t.Context(), bytes.NewReader(archive), target, &owner))
	var stat unix.Stat_t
	if must(t, unix.Stat(target, &stat)); int(stat.Uid) != owner.UID || int(stat.Gid) != owner.GID {
		t.Errorf("owner = %d:%d, want %v", stat.Uid, stat.Gid, owner)
	}
}

// truncatingWriter shrinks a file as soon as the archive produces output.
type truncatingWriter struct {
	bytes.Buffer
	file string
}

func (w *truncatingWriter) Write(p []byte) (int, error) {
	n, _ := w.Buffer.Write(p)
	return n, os.Truncate(w.file, 1)
}

func TestWriteWarnsAboutChangingFile(t *testing.T) {
	w := truncatingWriter{file: filepath.Join(t.TempDir(), "log")}
	must(t, os.WriteFile(w.file, make([]byte, 100), 0o600))
	warnings, err := Write(t.Context(), &w, w.file)
	must(t, err, Verify(t.Context(), &w))
	if len(warnings) != 1 || !strings.Contains(warnings[0], "changed during the backup") {
		t.Errorf("warnings = %q", warnings)
	}
}

func buildArchive(headers ...tar.Header) []byte {
	var b bytes.Buffer
	compressed := gzip.NewWriter(&b)
	w := tar.NewWriter(compressed)
	for _, h := range headers {
		h.Mode = 0o777
		_ = w.WriteHeader(&h)
	}
	_, _ = w.Close(), compressed.Close()
	return b.Bytes()
}

func TestExtractCannotEscape(t *testing.T) {
	outside := t.TempDir()
	must(t, os.WriteFile(filepath.Join(outside, "secret"), nil, 0o600))
	before := describe(t, outside)
	entry := func(typeflag byte, name, target string) tar.Header {
		return tar.Header{Typeflag: typeflag, Name: name, Linkname: target}
	}
	root, link := entry(tar.TypeDir, ".", ""), entry(tar.TypeSymlink, "link", outside)
	fileLink := entry(tar.TypeSymlink, "f", outside+"/secret")
	for name, headers := range map[string][]tar.Header{
		"no entries":                nil,
		"root is a symlink":         {entry(tar.TypeSymlink, ".", outside), entry(tar.TypeReg, "new", "")},
		"second root":               {root, root},
		"parent directory":          {root, entry(tar.TypeReg, "../new", "")},
		"absolute path":             {root, entry(tar.TypeReg, outside+"/new", "")},
		"file below a symlink":      {root, link, entry(tar.TypeReg, "link/new", "")},
		"directory over a symlink":  {root, link, entry(tar.TypeDir, "link", ""), entry(tar.TypeReg, "link/new", "")},
		"file over a symlink":       {root, fileLink, entry(tar.TypeReg, "f", "")},
		"hard link to the outside":  {root, entry(tar.TypeLink, "f", outside+"/secret")},
		"hard link through symlink": {root, link, entry(tar.TypeLink, "f", "link/secret")},
		"device":                    {root, entry(tar.TypeBlock, "sda", "")},
	} {
		dir := t.TempDir()
		owner := workload.Owner{UID: os.Geteuid(), GID: os.Getegid()}
		if Extract(t.Context(), bytes.NewReader(buildArchive(headers...)), filepath.Join(dir, "data"), &owner) == nil {
			t.Errorf("%s: the archive was accepted", name)
		}
		if _, err := os.Lstat(filepath.Join(dir, "new")); err == nil || describe(t, outside) != before {
			t.Fatalf("%s: files outside the volume changed", name)
		}
	}
}

func TestVerifyDetectsDamage(t *testing.T) {
	source := t.TempDir()
	must(t, os.WriteFile(filepath.Join(source, "file"), []byte("content"), 0o600))
	archive := archiveOf(t, source)
	for n := range len(archive) {
		if Verify(t.Context(), bytes.NewReader(archive[:n])) == nil {
			t.Fatalf("accepted the first %d of %d bytes", n, len(archive))
		}
	}
	archive[len(archive)-8]++
	if err := Verify(t.Context(), bytes.NewReader(archive)); !errors.Is(err, gzip.ErrChecksum) {
		t.Errorf("Verify() = %v, want a checksum error", err)
	}
}
