package chaos

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// nameServer resolves the names of the nodes for one node, on loopback in that node's
// network namespace.
type nameServer struct {
	conn      net.PacketConn
	addresses map[string]netip.Addr // by node id, the first label of a name
	sickness  atomic.Value          // string: a column of the matrix, or ""
	spoiled   atomic.Int64          // queries that met the sickness
}

// useNames makes the nodes reach each other by name, each through a name server of its own.
func useNames(t *trial, nodes []*Node) error {
	conf := filepath.Join(t.Dir, "resolv.conf")
	if err := os.WriteFile(conf, []byte("nameserver 127.0.0.1\n"), 0o600); err != nil {
		return err
	}

	addresses := map[string]netip.Addr{}
	for _, n := range nodes {
		addresses[n.ID] = netip.MustParseAddrPort(n.Peer).Addr()
	}

	t.nameServers = map[*Node]*nameServer{}
	for i, n := range nodes {
		s := &nameServer{addresses: addresses}
		var listenErr error
		enterErr := t.net.inside(i, func() { s.conn, listenErr = net.ListenPacket("udp", "127.0.0.1:53") })
		if err := errors.Join(enterErr, listenErr); err != nil {
			return err
		}
		t.closers = append(t.closers, s.conn.Close)
		t.nameServers[n] = s
		go s.serve()

		n.advertise = n.ID + ".cluster.test:4748"
		// Only the node's own mount namespace sees the file.
		n.enter = append(n.enter, "unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, conf)
	}
	return nil
}

func sickNameServer(_ context.Context, t *trial) (cure, error) {
	s := t.nameServers[t.sick]
	s.sickness.Store(t.result.column)
	return func() (string, error) {
		s.sickness.Store("")
		return counted(int(s.spoiled.Load()), "queries were spoiled"), nil
	}, nil
}

func (s *nameServer) serve() {
	for {
		query := make([]byte, 1500)
		n, from, err := s.conn.ReadFrom(query)
		if err != nil {
			return
		}
		sickness, _ := s.sickness.Load().(string)
		addresses, delay := s.addresses, time.Duration(0)
		if sickness != "" {
			s.spoiled.Add(1)
		}
		switch sickness {
		case hanging:
			continue
		case slow:
			delay = 3 * time.Second
		case failing:
			addresses = nil
		}
		if response := dnsResponse(query[:n], addresses); response != nil {
			time.AfterFunc(delay, func() { _, _ = s.conn.WriteTo(response, from) })
		}
	}
}

// dnsResponse answers a query with one question (RFC 1035, section 4), or returns nil.
func dnsResponse(query []byte, addresses map[string]netip.Addr) []byte {
	const header, typeAndClass = 12, 4
	if len(query) <= header {
		return nil
	}
	name, rest, _ := bytes.Cut(query[header:], []byte{0})
	if len(name) == 0 || int(name[0]) >= len(name) || len(rest) < typeAndClass {
		return nil
	}
	response := bytes.Clone(query[:header+len(name)+1+typeAndClass])
	copy(response[2:], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}) // an authoritative response to one question
	address, known := addresses[strings.ToLower(string(name[1:1+int(name[0])]))]
	switch {
	case !known:
		response[3] |= 3 // no such name
	case rest[0] == 0 && rest[1] == 1: // type A
		response[7] = 1
		response = append(response, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4) // the question's name, A, IN, no ttl, 4 bytes
		response = append(response, address.AsSlice()...)
	}
	return response
}
