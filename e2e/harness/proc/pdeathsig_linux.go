package proc

import "syscall"

// killOnParentExit makes the kernel kill the child when the test process exits.
func killOnParentExit(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
