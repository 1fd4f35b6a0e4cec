package process

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// kernelVersion returns the kernel name and release.
func kernelVersion() string {
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return "linux"
	}
	return "linux " + strings.TrimSpace(string(release))
}

// restrictChildren prevents child processes from gaining privileges or
// inheriting file descriptors. Call it on the thread that starts them.
func restrictChildren() error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	// This needs Linux 5.11. Older kernels rely on the agent's use of
	// O_CLOEXEC.
	_ = unix.CloseRange(3, ^uint(0), unix.CLOSE_RANGE_CLOEXEC)
	return nil
}

// dieWithParent kills the child when the thread that started it exits.
func dieWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }

// allowPrivilegedPorts lets the child bind ports below 1024.
func allowPrivilegedPorts(a *syscall.SysProcAttr) {
	a.AmbientCaps = []uintptr{unix.CAP_NET_BIND_SERVICE}
}

// killAll kills every process of an instance. It finds them by the instance ID in
// their environment, so it also finds processes that left the process group or
// outlived the supervisor.
func killAll(ctx context.Context, id string) error {
	return pollUntil(ctx, func() bool {
		pids := instancePIDs(id)
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited already
		}
		return len(pids) == 0
	})
}

func instancePIDs(id string) (pids []int) {
	paths, err := filepath.Glob("/proc/[0-9]*/environ")
	if err != nil {
		return nil
	}
	needle := []byte("\x00" + instanceEnv + "=" + id + "\x00")
	for _, path := range paths {
		env, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(append([]byte{0}, env...), needle) {
			continue // exited, inaccessible or unrelated
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}
