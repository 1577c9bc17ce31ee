//go:build !linux

package transport

import (
	"net"
	"syscall"
	"time"
)

// limitSegments does nothing here.
func limitSegments(string, string, syscall.RawConn) error { return nil }

// setUserTimeout does nothing here. Keep-alive and the deadlines of calls must do.
func setUserTimeout(net.Conn, time.Duration) {}
