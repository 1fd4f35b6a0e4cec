package netns

import (
	"errors"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Do calls fn with the current thread in the namespace. Sockets that fn creates
// belong to the namespace, but those of other goroutines do not.
func (ns *Namespace) Do(fn func() error) error {
	runtime.LockOSThread()
	host, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer host.Close()
	target, err := os.Open(ns.path)
	if err != nil {
		return err
	}
	defer target.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	err = fn()
	// Restore the namespace and unlock the thread. Go would otherwise terminate the
	// thread along with the goroutine, which would kill the processes that it started.
	if restoreErr := unix.Setns(int(host.Fd()), unix.CLONE_NEWNET); restoreErr != nil {
		return errors.Join(err, restoreErr)
	}
	runtime.UnlockOSThread()
	return err
}
