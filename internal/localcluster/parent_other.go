//go:build !linux

package localcluster

import "syscall"

func endWithParent(*syscall.SysProcAttr) {}
