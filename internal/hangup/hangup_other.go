//go:build !linux

package hangup

// OnSocket always returns false: on other systems a closed connection is noticed only by
// reading from it.
func OnSocket(uintptr) bool { return false }
