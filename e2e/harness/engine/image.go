package engine

import (
	_ "embed"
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
	e.mustRun("bash", args)
	return filepath.Join(dir, "rootfs.tar")
}
