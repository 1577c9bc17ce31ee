//go:build !linux

package chaos

func newDeadMount(string) (*deadMount, error) { return nil, errUnsupported }
