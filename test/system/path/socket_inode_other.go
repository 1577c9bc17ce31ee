//go:build !linux

package main

import "net"

// peerSocketInode lets the program compile everywhere. Its faults need Linux.
func peerSocketInode(*net.TCPConn) uint32 { return 0 }
