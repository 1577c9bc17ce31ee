//go:build !linux

package cluster

import (
	"net"
	"time"
)

// setUserTimeout does nothing here. Keep-alive and the deadlines of calls must do.
func setUserTimeout(net.Conn, time.Duration) {}
