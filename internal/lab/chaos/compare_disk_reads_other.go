//go:build !linux

package chaos

import "context"

func dropPageCache(*Node, string) error { return errUnsupported }

func stallDiskReads(context.Context, *cellRun) (healFunc, error) { return nil, errUnsupported }
