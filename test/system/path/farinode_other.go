//go:build !linux

package main

import "net"

// farInode lets the program compile everywhere. Its faults need Linux.
func farInode(*net.TCPConn) uint32 { return 0 }
