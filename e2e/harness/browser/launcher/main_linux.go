// Launcher runs Chromium without access to netlink sockets.
//
// Chromium aborts requests with ERR_NETWORK_CHANGED whenever a network interface
// changes, and concurrent tests create interfaces all the time. Without netlink,
// it assumes a network that is online and never changes.
package main

import (
	"log"
	"os"
	"os/exec"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

func main() {
	path, err := exec.LookPath("chromium")
	if err != nil {
		log.Fatal(err)
	}
	runtime.LockOSThread() // the filter applies to one thread
	if err := denyNetlink(); err != nil {
		log.Fatalf("install seccomp filter: %v", err)
	}
	log.Fatal(unix.Exec(path, append([]string{path}, os.Args[1:]...), os.Environ()))
}

func denyNetlink() error {
	const (
		load    = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		ifEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K

		syscallNumber, firstArgument = 0, 16 // offsets in struct seccomp_data
	)
	filter := []unix.SockFilter{
		{Code: load, K: syscallNumber},
		{Code: ifEqual, K: unix.SYS_SOCKET, Jf: 3},
		{Code: load, K: firstArgument},
		{Code: ifEqual, K: unix.AF_NETLINK, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(program)))
	if errno != 0 {
		return errno
	}
	return nil
}
