package localcluster

import "syscall"

// endWithParent makes the kernel kill a process when this one ends without cleaning up.
func endWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
