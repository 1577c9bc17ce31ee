package admission

import (
	"bytes"
	"hash/fnv"
	"time"

	"github.com/onced/onced/internal/pki"
)

// kind is what the first bytes of a connection tell about its caller. Each kind has its own queue.
// Over TLS it is the library that the caller uses, so a flood from one service leaves the
// connections of other programs alone.
type kind uint64

// The kinds that are not a hash. The first three are urgent.
const (
	monitoring  kind = iota // probes and scrapes
	operating               // commands for operators
	settling                // without TLS: outcomes and renewals
	claiming                // without TLS
	unspecified             // malformed, or there are too many kinds
)

func (k kind) urgent() bool { return k <= settling }

// urgentPause is the longest pause between two connections of monitors, or of operators.
const urgentPause = 10 * time.Millisecond

// pause returns the time between two connections of this kind, when it is usual for the others.
// Outcomes need no limit: there are no more of them than claims.
func (k kind) pause(usual time.Duration) time.Duration {
	switch {
	case k == settling:
		return 0
	case k.urgent():
		return min(usual, urgentPause)
	}
	return usual
}

// peekBytes is enough for a request line, and for a TLS ClientHello up to its keys.
const peekBytes = 512

func isTLS(first []byte) bool { return len(first) > 0 && first[0] == 0x16 }

// kindOf reads the first bytes of a connection, which may end anywhere.
func kindOf(first []byte) kind {
	if isTLS(first) {
		return kindOfHello(first)
	}
	target, posts := bytes.CutPrefix(first, []byte("POST "))
	if !posts {
		return monitoring
	}
	target, _, whole := bytes.Cut(target, []byte(" "))
	path, _, _ := bytes.Cut(target, []byte("?"))
	if !whole || bytes.HasSuffix(path, []byte("/reserve")) || bytes.HasSuffix(path, []byte("/batch")) {
		return claiming
	}
	return settling
}

// Extensions of a ClientHello (RFC 8446, section 4.2).
const (
	supportedGroups      = 10
	applicationProtocols = 16
)

// kindOfHello hashes what a library offers in all its handshakes alike: cipher suites, groups and
// application protocols.
func kindOfHello(hello []byte) kind {
	const beforeSession = 5 + 4 + 2 + 32 // the headers of record and message, the version, the random bytes
	_, rest := split(hello, beforeSession)
	_, rest = vector(rest, 1) // the session id
	suites, rest := vector(rest, 2)
	_, rest = vector(rest, 1) // the compression methods
	extensions, _ := vector(rest, 2)
	if len(suites) == 0 {
		return unspecified
	}
	var groups, protocols []byte
	for len(extensions) > 0 {
		var name, value []byte
		name, extensions = split(extensions, 2)
		value, extensions = vector(extensions, 2)
		switch number(name) {
		case supportedGroups:
			groups = value
		case applicationProtocols:
			protocols = value
		}
	}
	if bytes.Contains(protocols, []byte(pki.OperatorProtocol)) {
		return operating
	}
	hash := fnv.New64a()
	_, _ = hash.Write(withoutGrease(suites)) // a hash never fails
	_, _ = hash.Write(withoutGrease(groups))
	_, _ = hash.Write(protocols)
	return max(kind(hash.Sum64()), unspecified)
}

// withoutGrease drops the random values of RFC 8701 from a list of 16-bit numbers.
func withoutGrease(list []byte) []byte {
	kept := make([]byte, 0, len(list))
	for ; len(list) >= 2; list = list[2:] {
		if list[0] != list[1] || list[0]&0x0f != 0x0a {
			kept = append(kept, list[:2]...)
		}
	}
	return kept
}

// vector reads a length of lengthBytes, and then as much of the value as b has.
func vector(b []byte, lengthBytes int) (value, rest []byte) {
	length, rest := split(b, lengthBytes)
	return split(rest, number(length))
}

func split(b []byte, n int) (head, rest []byte) {
	n = min(n, len(b))
	return b[:n], b[n:]
}

func number(bigEndian []byte) (n int) {
	for _, b := range bigEndian {
		n = n<<8 | int(b)
	}
	return n
}
