package admission

import (
	"bytes"
	"hash/fnv"
	"time"

	"github.com/onced/onced/internal/pki"
)

// callerKind is what the first bytes of a connection reveal about its caller. Each kind has its own
// queue. Over TLS it is the library that the caller uses, so a flood from one service leaves the
// connections of other programs alone.
type callerKind uint64

// The kinds that are not a hash. The first three are urgent.
const (
	kindMonitor     callerKind = iota // probes and scrapes
	kindOperator                      // commands for operators
	kindOutcome                       // without TLS: outcomes and renewals
	kindClaim                         // without TLS
	kindUnspecified                   // malformed, or there are too many kinds
)

func (k callerKind) isMonitorOrOutcome() bool { return k <= kindOutcome }

// urgentPause is the longest pause between two connections of monitors, or of operators.
const urgentPause = 10 * time.Millisecond

// pauseBetweenConns returns the time between two connections of this kind, given the usual pause of
// the kinds that are not urgent. Outcomes need no limit: there are no more of them than claims.
func (k callerKind) pauseBetweenConns(usual time.Duration) time.Duration {
	switch {
	case k == kindOutcome:
		return 0
	case k.isMonitorOrOutcome():
		return min(usual, urgentPause)
	}
	return usual
}

// peekBytes is enough for a request line, and for a TLS ClientHello up to its keys.
const peekBytes = 512

func isTLS(first []byte) bool { return len(first) > 0 && first[0] == 0x16 }

// classifyCallerByFirstBytes reads the first bytes of a connection, which may end anywhere.
func classifyCallerByFirstBytes(first []byte) callerKind {
	if isTLS(first) {
		return classifyClientHello(first)
	}
	target, posts := bytes.CutPrefix(first, []byte("POST "))
	if !posts {
		return kindMonitor
	}
	target, _, whole := bytes.Cut(target, []byte(" "))
	path, _, _ := bytes.Cut(target, []byte("?"))
	if !whole || bytes.HasSuffix(path, []byte("/reserve")) || bytes.HasSuffix(path, []byte("/batch")) {
		return kindClaim
	}
	return kindOutcome
}

// Extensions of a ClientHello (RFC 8446, section 4.2).
const (
	supportedGroups      = 10
	applicationProtocols = 16
)

// classifyClientHello hashes what a library offers in all its handshakes alike: cipher suites,
// groups and application protocols.
func classifyClientHello(hello []byte) callerKind {
	const beforeSession = 5 + 4 + 2 + 32 // the headers of record and message, the version, the random bytes
	_, rest := splitBytesAt(hello, beforeSession)
	_, rest = readLengthPrefixed(rest, 1) // the session id
	suites, rest := readLengthPrefixed(rest, 2)
	_, rest = readLengthPrefixed(rest, 1) // the compression methods
	extensions, _ := readLengthPrefixed(rest, 2)
	if len(suites) == 0 {
		return kindUnspecified
	}

	var groups, protocols []byte
	for len(extensions) > 0 {
		var name, value []byte
		name, extensions = splitBytesAt(extensions, 2)
		value, extensions = readLengthPrefixed(extensions, 2)
		switch decodeBigEndian(name) {
		case supportedGroups:
			groups = value
		case applicationProtocols:
			protocols = value
		}
	}
	if bytes.Contains(protocols, []byte(pki.OperatorProtocol)) {
		return kindOperator
	}

	hash := fnv.New64a()
	_, _ = hash.Write(withoutTLSGrease(suites)) // a hash never fails
	_, _ = hash.Write(withoutTLSGrease(groups))
	_, _ = hash.Write(protocols)
	return max(callerKind(hash.Sum64()), kindUnspecified)
}

// withoutTLSGrease drops the random values of RFC 8701 from a list of 16-bit numbers.
func withoutTLSGrease(list []byte) []byte {
	kept := make([]byte, 0, len(list))
	for ; len(list) >= 2; list = list[2:] {
		if list[0] != list[1] || list[0]&0x0f != 0x0a {
			kept = append(kept, list[:2]...)
		}
	}
	return kept
}

// readLengthPrefixed reads a length of lengthBytes, and then as much of the value as b has.
func readLengthPrefixed(b []byte, lengthBytes int) (value, rest []byte) {
	length, rest := splitBytesAt(b, lengthBytes)
	return splitBytesAt(rest, decodeBigEndian(length))
}

func splitBytesAt(b []byte, n int) (head, rest []byte) {
	n = min(n, len(b))
	return b[:n], b[n:]
}

func decodeBigEndian(bigEndian []byte) (n int) {
	for _, b := range bigEndian {
		n = n<<8 | int(b)
	}
	return n
}
