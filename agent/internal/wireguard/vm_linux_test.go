package wireguard

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// inVMEnv is set in the virtual machine, where the kernel driver must be available.
const inVMEnv = "BECKON_TEST_IN_VM"

// initScript is PID 1 of the virtual machine. It leaves the WireGuard module for the
// kernel to load on demand.
const initScript = `#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin
mkdir -p /proc /dev /tmp /sbin
ln -s /bin/busybox /sbin/modprobe
mount -t proc proc /proc
mount -t devtmpfs dev /dev
depmod
modprobe tun
uname -r
BECKON_TEST_FULL=1 BECKON_CI=1 ` + inVMEnv + `=1 /test -test.v -test.run /kernel -test.skip 'InVM|Process'
echo "exit code $?"
reboot -f
`

// packScript adds BusyBox and some modules from $1 to the current directory, and
// archives that as ../initramfs.
const packScript = `
mkdir bin && cp "$1/bin/busybox" bin/
root=$PWD
(cd "$1" && for path in drivers/net/wireguard drivers/net/tun.ko drivers/net/veth.ko lib/crypto \
	arch/x86/crypto net/ipv4/udp_tunnel.ko net/ipv6/ip6_udp_tunnel.ko; do
	cp -r --parents lib/modules/*/kernel/$path "$root"
done)
find . | bin/busybox cpio -o -H newc >../initramfs
`

// TestKernelDriverInVM runs this package's tests of the kernel driver on Debian's
// kernel in QEMU, because the host may not have the module.
func TestKernelDriverInVM(t *testing.T) {
	testenv.SkipUnlessFull(t)
	if runtime.GOARCH != "amd64" {
		t.Skip("the virtual machine requires amd64")
	}
	packages := testenv.CachePath(t, "packages/qemu")
	kernels, _ := filepath.Glob(filepath.Join(packages, "boot", "vmlinuz-*"))
	if len(kernels) == 0 {
		testenv.SkipOrFailInCI(t, "QEMU and a kernel are missing: run scripts/setup.sh test-full")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	run := func(dir, name string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0", "QEMU_MODULE_DIR=usr/lib/x86_64-linux-gnu/qemu")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
		return string(out)
	}

	root := filepath.Join(t.TempDir(), "root")
	run(".", "go", "test", "-c", "-o", filepath.Join(root, "test")) // this binary may be linked dynamically
	if err := os.WriteFile(filepath.Join(root, "init"), []byte(initScript), 0o755); err != nil {
		t.Fatal(err)
	}
	run(root, "sh", "-ec", packScript, "sh", packages)
	out := run(packages, "lib/x86_64-linux-gnu/ld-linux-x86-64.so.2",
		"--library-path", "lib/x86_64-linux-gnu:usr/lib/x86_64-linux-gnu", "usr/bin/qemu-system-x86_64",
		"-L", "usr/share/qemu", "-L", "usr/share/seabios", "-nodefaults", "-display", "none", "-serial", "stdio",
		"-no-reboot", "-m", "768", "-kernel", kernels[0], "-initrd", filepath.Join(root, "..", "initramfs"),
		"-append", "console=ttyS0 quiet panic=-1")
	t.Log(out)
	if !strings.Contains(out, "exit code 0") || !strings.Contains(out, "/kernel (") || strings.Contains(out, "--- SKIP") {
		t.Error("the tests of the kernel driver failed or did not run")
	}
}
