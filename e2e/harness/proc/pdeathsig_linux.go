package proc

import "syscall"

// killOnParentExit has the process die with the test, however that ends.
func killOnParentExit(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
