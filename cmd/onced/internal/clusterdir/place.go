package clusterdir

import (
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

// Place is a new node and its address.
type Place struct {
	ID, Host   string
	HTTP, Peer int // ports
}

// At returns the address of a port on the node's host.
func (p Place) At(port int) string { return net.JoinHostPort(p.Host, strconv.Itoa(port)) }

// Argument returns the shortest text that ParsePlace reads as p.
func (p Place) Argument() string {
	text := p.ID + "=" + p.At(p.HTTP)
	if p.Peer != p.HTTP+1 {
		return text + ":" + strconv.Itoa(p.Peer)
	}
	return strings.TrimSuffix(text, ":"+strconv.Itoa(netaddr.DefaultPort))
}

// hosts returns the names and addresses that callers may use for the node. Its
// certificate is valid for them.
func (p Place) hosts(more []string) []string {
	return append([]string{p.Host, "localhost", "127.0.0.1", "::1"}, more...)
}

// listen returns the address to listen on. Loopback stays loopback. Otherwise it is
// every address of the machine, because others may reach it by one that it does not
// know.
func (p Place) listen(port int) string {
	if netaddr.IsLoopback(p.Host) {
		return p.At(port)
	}
	return ":" + strconv.Itoa(port)
}

const placeExample = "use NODE=HOST[:HTTPPORT[:PEERPORT]], as in n1=10.0.0.1 or n1=10.0.0.1:4747:4748"

// ParsePlaces parses the nodes that init is given. No two may share a name or an
// address.
func ParsePlaces(args []string) (places []Place, err error) {
	if len(args) == 0 {
		return nil, invalidf("nodes are required: give the name and host of each, such as: onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	}
	taken := map[string]string{}
	for _, arg := range args {
		p, err := ParsePlace(arg)
		if err != nil {
			return nil, err
		}
		for _, what := range []string{"the name " + p.ID, p.At(p.HTTP), p.At(p.Peer)} {
			if other := taken[what]; other != "" {
				return nil, invalidf("%s and %s both have %s: give each node a name and ports of its own, as in n2=%s", other, strconv.Quote(arg), what, Place{Host: p.Host}.At(p.HTTP+netaddr.PortStep))
			}
			taken[what] = strconv.Quote(arg)
		}
		places = append(places, p)
	}
	return places, nil
}

var hostPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// ParsePlace parses NODE=HOST[:HTTPPORT[:PEERPORT]].
func ParsePlace(arg string) (p Place, err error) {
	id, rest, ok := strings.Cut(arg, "=")
	if !ok {
		return p, invalidf("%s: %s", strconv.Quote(arg), placeExample)
	}
	if err := pki.CheckID(id); err != nil {
		return p, invalidf("%s: %v", strconv.Quote(arg), err)
	}
	if isOwnFolder(id) {
		return p, invalidf("%s: %s is a reserved directory name: use another name", strconv.Quote(arg), id)
	}
	host, ports, _ := strings.Cut(rest, ":")
	if inner, after, ok := strings.Cut(strings.TrimPrefix(rest, "["), "]"); ok && strings.HasPrefix(rest, "[") {
		host, ports = inner, strings.TrimPrefix(after, ":")
	}
	if !isHost(host) {
		return p, invalidf("%s: %s is not a host that others can reach: %s", strconv.Quote(arg), strconv.Quote(host), placeExample)
	}
	p = Place{ID: id, Host: host, HTTP: netaddr.DefaultPort}
	httpText, peerText, two := strings.Cut(ports, ":")
	if ports != "" {
		if p.HTTP, err = parsePort(httpText); err != nil {
			return p, invalidf("%s: port %s: use 1 to 65535", strconv.Quote(arg), strconv.Quote(httpText))
		}
	}
	p.Peer = p.HTTP + 1
	if two {
		if p.Peer, err = parsePort(peerText); err != nil {
			return p, invalidf("%s: port %s: use 1 to 65535", strconv.Quote(arg), strconv.Quote(peerText))
		}
	}
	return p, nil
}

// isHost reports whether host is a name or an address by which others could reach a
// machine.
func isHost(host string) bool {
	return !netaddr.IsUnspecified(host) && (net.ParseIP(host) != nil || hostPattern.MatchString(host))
}

// CheckHosts checks the hosts of --host.
func CheckHosts(hosts []string) error {
	for _, h := range hosts {
		if !isHost(h) {
			return invalidf("--host: %s is not a host that others can reach", strconv.Quote(h))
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
