package engine

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

//go:embed rootfs.sh
var rootfsScript string

// Image describes an image made of BusyBox and other binaries from the host's
// Debian packages.
type Image struct {
	Name         string
	Binaries     map[string]string // host paths, by name in the image's /bin
	Scripts      map[string]string // content of executable files, by path in the image
	Instructions []string          // Dockerfile instructions, such as CMD
}

// Import creates an image in the engine.
func (e *Engine) Import(image Image) {
	e.t.Helper()
	args := []string{"import"}
	for _, instruction := range append([]string{"ENV PATH=/bin"}, image.Instructions...) {
		args = append(args, "--change", instruction)
	}
	e.Docker(append(args, e.RootFS(image), image.Name)...)
}

// RootFS returns the path of a tar file that contains the image's files.
func (e *Engine) RootFS(image Image) string {
	e.t.Helper()
	dir := e.t.TempDir()
	args := []string{"-c", rootfsScript, "rootfs", dir}
	add := func(name, path string) {
		if _, err := os.Stat(path); err != nil {
			testenv.SkipOrFailInCI(e.t, "run scripts/setup.sh test: "+err.Error())
		}
		args = append(args, name+"="+path)
	}
	add("busybox", "/bin/busybox")
	for name, path := range image.Binaries {
		add(name, path)
	}
	for name, content := range image.Scripts {
		path := filepath.Join(dir, "root", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			e.t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
			e.t.Fatal(err)
		}
	}
	e.mustRun("bash", args)
	return filepath.Join(dir, "rootfs.tar")
}

// cachedArchive returns the path of a cached image archive. If the archive does not
// exist, it runs the bash script, which must write the archive to $1. The cache key is
// the script's text and the modification time of the file at the path binary.
func (e *Engine) cachedArchive(name, binary, script string, args ...string) string {
	e.t.Helper()
	info, err := os.Stat(binary)
	if err != nil {
		e.t.Fatal(err)
	}
	key := sha256.Sum256(fmt.Append(nil, script, info.ModTime().Unix()))
	path := testenv.CachePath(e.t, fmt.Sprintf("images/%s-%x.tar", name, key[:6]))
	if _, err := os.Stat(path); err != nil {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			e.t.Fatal(err)
		}
		e.mustRun("bash", append([]string{"-c", script, name, path}, args...))
	}
	return path
}
