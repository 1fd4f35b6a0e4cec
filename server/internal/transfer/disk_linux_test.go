package transfer_test

import (
	"os"
	"runtime"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestUploadLeavesDiskSpaceForTheDatabase(t *testing.T) {
	testenv.SkipUnlessFull(t)
	if os.Geteuid() != 0 {
		testenv.SkipOrFailInCI(t, "mounting a file system requires root: run the tests with sudo")
	}
	fleet, dir := servertest.New(t, servertest.SQLite(t)), t.TempDir()
	fleet.Reconfigure(func(c *wiring.Config) { c.TransferStorage = blob.DirBucket(dir) })
	f := fixture{fleet, t, fleet.Join(t, "one")}

	// Only this OS thread sees the mount. The thread is never unlocked, so Go
	// terminates it when the test ends.
	runtime.LockOSThread()
	f.check(syscall.Unshare(syscall.CLONE_NEWNS))
	f.check(syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	f.check(syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=256m"))
	defer syscall.Unmount(dir, 0)

	u := f.createUpload(transfer.Export, content)
	servertest.WantCode(t, "nearly full disk", f.put(f.node, u, 0, content[:chunkSize], false), api.StorageFull)
	f.check(syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size=260m"))
	f.check(f.put(f.node, u, 0, content[:chunkSize], false))
	f.check(f.put(f.node, u, chunkSize, content[chunkSize:], true))
	f.wantContent(f.export(u.TransferID))
}
