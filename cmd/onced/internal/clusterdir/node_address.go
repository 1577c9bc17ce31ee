package clusterdir

import (
	"math"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

// NodeAddress is a new node and its address.
type NodeAddress struct {
	ID, Host   string
	HTTP, Peer int // ports
}

// At returns the address of a port on the node's host.
func (a NodeAddress) At(port int) string { return net.JoinHostPort(a.Host, strconv.Itoa(port)) }

// Argument returns the shortest text that ParseNodeAddress reads as a.
func (a NodeAddress) Argument() string {
	text := a.ID + "=" + a.At(a.HTTP)
	if a.Peer != a.HTTP+1 {
		return text + ":" + strconv.Itoa(a.Peer)
	}
	return strings.TrimSuffix(text, ":"+strconv.Itoa(netaddr.DefaultPort))
}

// certificateHosts returns the names and addresses that callers may use for the node. Its
// certificate is valid for them.
func (a NodeAddress) certificateHosts(more []string) []string {
	return append([]string{a.Host, "localhost", "127.0.0.1", "::1"}, more...)
}

// listenAddress returns the address to listen on. A node on loopback listens only there. Any other
// listens on all addresses of the machine, because others may reach it by one that it does not
// know.
func (a NodeAddress) listenAddress(port int) string {
	if netaddr.IsLoopback(a.Host) {
		return a.At(port)
	}
	return ":" + strconv.Itoa(port)
}

const nodeSyntaxHint = "use NODE=HOST[:HTTPPORT[:PEERPORT]], as in n1=10.0.0.1 or n1=10.0.0.1:4747:4748"

// ParseNodeAddresses parses the nodes that init is given. No two may share a name or an
// address.
func ParseNodeAddresses(args []string) (nodes []NodeAddress, err error) {
	if len(args) == 0 {
		return nil, invalidArgumentf("nodes are required: " +
			"give the name and host of each, such as: onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	}
	taken := map[string]string{}
	for _, arg := range args {
		p, err := ParseNodeAddress(arg)
		if err != nil {
			return nil, err
		}
		for _, what := range []string{"the name " + p.ID, p.At(p.HTTP), p.At(p.Peer)} {
			if other := taken[what]; other != "" {
				return nil, invalidArgumentf(
					"%s and %s both have %s: give each node a name and ports of its own, as in n2=%s",
					other, strconv.Quote(arg), what, NodeAddress{Host: p.Host}.At(p.HTTP+netaddr.PortStep))
			}
			taken[what] = strconv.Quote(arg)
		}
		nodes = append(nodes, p)
	}
	return nodes, nil
}

var hostPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// ParseNodeAddress parses NODE=HOST[:HTTPPORT[:PEERPORT]].
func ParseNodeAddress(arg string) (addr NodeAddress, err error) {
	id, rest, ok := strings.Cut(arg, "=")
	if !ok {
		return addr, invalidArgumentf("%s: %s", strconv.Quote(arg), nodeSyntaxHint)
	}
	if err := pki.CheckID(id); err != nil {
		return addr, invalidArgumentf("%s: %v", strconv.Quote(arg), err)
	}
	if isReservedFolderName(id) {
		return addr, invalidArgumentf("%s: %s is a reserved directory name: use another name", strconv.Quote(arg), id)
	}

	host, ports, _ := strings.Cut(rest, ":")
	if inner, after, ok := strings.Cut(strings.TrimPrefix(rest, "["), "]"); ok && strings.HasPrefix(rest, "[") {
		host, ports = inner, strings.TrimPrefix(after, ":")
	}
	if !isValidHost(host) {
		return addr, invalidArgumentf("%s: %s is not a host that others can reach: %s",
			strconv.Quote(arg), strconv.Quote(host), nodeSyntaxHint)
	}

	addr = NodeAddress{ID: id, Host: host, HTTP: netaddr.DefaultPort}
	httpText, peerText, hasPeerPort := strings.Cut(ports, ":")
	if ports != "" {
		if addr.HTTP, err = parsePort(httpText); err != nil {
			return addr, invalidArgumentf("%s: port %s: use 1 to 65535", strconv.Quote(arg), strconv.Quote(httpText))
		}
	}

	addr.Peer = addr.HTTP + 1
	if hasPeerPort {
		if addr.Peer, err = parsePort(peerText); err != nil {
			return addr, invalidArgumentf("%s: port %s: use 1 to 65535", strconv.Quote(arg), strconv.Quote(peerText))
		}
	}
	if addr.Peer > math.MaxUint16 {
		return addr, invalidArgumentf("%s: the peer port would be %d: "+
			"use a lower HTTP port, or name a peer port, as in %s=%s:%d",
			strconv.Quote(arg), addr.Peer, id, addr.At(addr.HTTP), addr.HTTP-1)
	}
	return addr, nil
}

// isValidHost reports whether host is a name or an address by which others could reach a
// machine.
func isValidHost(host string) bool {
	return !netaddr.IsUnspecified(host) && (net.ParseIP(host) != nil || hostPattern.MatchString(host))
}

// CheckHosts checks the hosts of --host.
func CheckHosts(hosts []string) error {
	for _, h := range hosts {
		if !isValidHost(h) {
			return invalidArgumentf("--host: %s is not a host that others can reach", strconv.Quote(h))
		}
	}
	return nil
}

func parsePort(s string) (int, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err == nil && n == 0 {
		err = strconv.ErrRange
	}
	return int(n), err
}
