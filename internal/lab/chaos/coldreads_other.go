//go:build !linux

package chaos

import "context"

func dropPageCache(*Node, string) error                  { return errNotHere }
func stalledReads(context.Context, *trial) (cure, error) { return nil, errNotHere }
