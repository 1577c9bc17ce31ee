//go:build !unix

package upstream

// readable always returns false: on these systems, unread data is noticed only when it
// is read.
func readable(uintptr) bool { return false }
