// Package hangup tells whether the other end has closed a connection, without reading from it.
package hangup

import "syscall"

// Happened reports whether c is known to be closed, at either end.
func Happened(c syscall.RawConn) bool {
	gone := false
	err := c.Control(func(fd uintptr) { gone = OnSocket(fd) })
	return gone || err != nil
}
