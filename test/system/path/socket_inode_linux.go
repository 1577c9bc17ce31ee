package main

import (
	"encoding/binary"
	"net"

	"golang.org/x/sys/unix"
)

// peerSocketInode returns the inode of the other end of a local connection, or 0 if that is
// closed. It asks sock_diag(7): reading /proc/net/tcp would hold up all traffic.
func peerSocketInode(c *net.TCPConn) uint32 {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)

	type socketID struct {
		Ports     [2][2]byte
		Addresses [2][16]byte
		_         uint32
		Cookie    int64
	}
	question := struct {
		unix.NlMsghdr
		Family, Protocol uint8
		_                [6]byte
		ID               socketID
	}{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, ID: socketID{Cookie: -1}}
	question.Len, question.Type, question.Flags = uint32(binary.Size(question)), unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_REQUEST
	for i, end := range []*net.TCPAddr{c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr)} {
		binary.BigEndian.PutUint16(question.ID.Ports[i][:], uint16(end.Port))
		copy(question.ID.Addresses[i][:], end.IP.To4())
	}

	var reply struct {
		unix.NlMsghdr
		_     [68]byte
		Inode uint32
	}
	message, _ := binary.Append(nil, binary.NativeEndian, question)
	if _, err := unix.Write(fd, message); err != nil {
		return 0
	}

	message = make([]byte, binary.Size(reply))
	if _, err := unix.Read(fd, message); err != nil {
		return 0
	}
	if _, err := binary.Decode(message, binary.NativeEndian, &reply); err != nil || reply.Type != question.Type {
		return 0
	}
	return reply.Inode
}
