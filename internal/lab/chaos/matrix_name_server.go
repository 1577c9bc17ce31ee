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
	conn           net.PacketConn
	addresses      map[string]netip.Addr // by node id, the first label of a name
	faultMode      atomic.Value          // string: a column of the matrix, or ""
	faultedQueries atomic.Int64          // queries that met the fault
}

// useNameServers makes the nodes reach each other by name, each through a name server of its own.
func useNameServers(cr *cellRun, nodes []*Node) error {
	conf := filepath.Join(cr.Dir, "resolv.conf")
	if err := os.WriteFile(conf, []byte("nameserver 127.0.0.1\n"), 0o600); err != nil {
		return err
	}

	addresses := map[string]netip.Addr{}
	for _, n := range nodes {
		addresses[n.ID] = netip.MustParseAddrPort(n.Peer).Addr()
	}

	cr.nameServers = map[*Node]*nameServer{}
	for i, n := range nodes {
		s := &nameServer{addresses: addresses}
		var listenErr error
		enterErr := cr.net.runInNamespace(i, func() { s.conn, listenErr = net.ListenPacket("udp", "127.0.0.1:53") })
		if err := errors.Join(enterErr, listenErr); err != nil {
			return err
		}
		cr.closers = append(cr.closers, s.conn.Close)
		cr.nameServers[n] = s
		go s.serve()

		n.advertise = n.ID + ".cluster.test:4748"
		// Only the node's own mount namespace sees the file.
		n.commandPrefix = append(n.commandPrefix,
			"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, conf)
	}
	return nil
}

func injectNameServerFault(_ context.Context, cr *cellRun) (healFunc, error) {
	s := cr.nameServers[cr.victim]
	s.faultMode.Store(cr.result.column)
	return func() (string, error) {
		s.faultMode.Store("")
		return proofIfNonzero(int(s.faultedQueries.Load()), "queries were spoiled"), nil
	}, nil
}

func (s *nameServer) serve() {
	for {
		query := make([]byte, 1500)
		n, from, err := s.conn.ReadFrom(query)
		if err != nil {
			return
		}
		mode, _ := s.faultMode.Load().(string)
		addresses, delay := s.addresses, time.Duration(0)
		if mode != "" {
			s.faultedQueries.Add(1)
		}
		switch mode {
		case modeHanging:
			continue
		case modeSlow:
			delay = 3 * time.Second
		case modeFailing:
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
