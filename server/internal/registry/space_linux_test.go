package registry_test

import (
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestUploadLeavesDiskSpaceForTheDatabase(t *testing.T) {
	testenv.SkipUnlessFull(t)
	if os.Geteuid() != 0 {
		testenv.SkipOrFailInCI(t, "mounting a file system requires root: run the tests with sudo")
	}
	f := newFixture(t)
	dir := f.Config.RegistryStorage.String()
	f.check(os.Mkdir(dir, 0o700))

	// Only this thread sees the mount. The thread is never unlocked, so it exits
	// when the test ends.
	runtime.LockOSThread()
	f.check(syscall.Unshare(syscall.CLONE_NEWNS))
	f.check(syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	f.check(syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=262m"))
	defer syscall.Unmount(dir, 0)

	large := strings.Repeat("x", 16<<20)
	err := f.Registry.PutBlob(t.Context(), "shop", digestOf(large), strings.NewReader(large))
	servertest.WantCode(t, "large layer", err, api.StorageFull)
	f.putBlob("shop", "fits once the failed upload is deleted")
}
