// Package netaddr says from where a host can be reached, and on which ports by default.
package netaddr

import "net"

// Host returns an address without its port.
func Host(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

// IsLoopback reports whether only this machine can reach host.
func IsLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// IsUnspecified reports whether host stands for all addresses of a machine.
func IsUnspecified(host string) bool {
	if host == "" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

// The ports of a cluster on one machine. Node i, counted from 1, serves HTTP on
// base+10(i-1), and the other nodes on the port after it.
const (
	DefaultPort = 4747
	PortStep    = 10
)
