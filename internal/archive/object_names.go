// Package archive keeps a continuous copy of a cluster's state in a directory or a bucket: now
// and then a base, which is the state's files, and each second a segment of the log.
// DESIGN.md describes the formats and the workings.
package archive

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
)

// Kind is a kind of object, and the name of its folder.
type Kind string

// The kinds of objects.
const (
	KindSegment Kind = "segments" // entries of the log
	KindBase    Kind = "bases"    // the list of a base's files
	KindFile    Kind = "files"    // a file of a state, as it is
)

// nameTimeFormat is the form of a log time in a name. It has all the precision of fsm.Time.
const nameTimeFormat = "20060102T150405.000000Z"

// Owner is the data directory that writes and removes a part of the archive.
type Owner struct {
	ClusterID string
	Instance  string
}

// Prefix returns what the names of the owner's objects of a kind begin with.
func (o Owner) Prefix(kind Kind) string {
	return o.ClusterID + "/" + o.Instance + "/" + string(kind) + "/"
}

// File returns the name of the owner's file with that SHA-256, in hexadecimal.
func (o Owner) File(sha256 string) Name {
	return Name{Owner: o, Kind: KindFile, SHA256: sha256}
}

// Name is all that a listing tells about an object.
type Name struct {
	Owner
	Kind   Kind
	First  uint64   // of a segment: the index of its first entry
	Last   uint64   // of a segment or a base: the index of its last entry
	Time   fsm.Time // of a segment or a base: the log time after that entry
	SHA256 string   // of a file
}

// String returns the name under which the object is stored.
func (n Name) String() string {
	at := time.UnixMicro(int64(n.Time)).UTC().Format(nameTimeFormat)
	switch n.Kind {
	case KindSegment:
		return fmt.Sprintf("%s%020d-%020d-%s", n.Prefix(n.Kind), n.First, n.Last, at)
	case KindBase:
		return fmt.Sprintf("%s%020d-%s", n.Prefix(n.Kind), n.Last, at)
	}
	return n.Prefix(n.Kind) + n.SHA256
}

// ParseName is the reverse of String. It reports false for a name that no node writes.
func ParseName(name string) (Name, bool) {
	parts := strings.Split(name, "/")
	if len(parts) != 4 || !isValidClusterOrInstanceID(parts[0]) || !isValidClusterOrInstanceID(parts[1]) {
		return Name{}, false
	}

	n := Name{Owner: Owner{ClusterID: parts[0], Instance: parts[1]}, Kind: Kind(parts[2])}
	// A field that does not parse stays 0, and the comparison at the end refuses it.
	switch fields := strings.Split(parts[3], "-"); {
	case n.Kind == KindSegment && len(fields) == 3:
		n.First, _ = strconv.ParseUint(fields[0], 10, 64)
		n.Last, _ = strconv.ParseUint(fields[1], 10, 64)
		n.Time = parseObjectNameTime(fields[2])
		if n.First == 0 || n.First > n.Last {
			return Name{}, false
		}
	case n.Kind == KindBase && len(fields) == 2:
		n.Last, _ = strconv.ParseUint(fields[0], 10, 64)
		n.Time = parseObjectNameTime(fields[1])
	case n.Kind == KindFile && isSHA256(parts[3]):
		n.SHA256 = parts[3]
	default:
		return Name{}, false
	}

	if n.String() != name {
		return Name{}, false
	}
	return n, true
}

func parseObjectNameTime(text string) fsm.Time {
	t, err := time.Parse(nameTimeFormat, text)
	if err != nil {
		return 0
	}
	return fsm.Time(t.UnixMicro())
}

// isValidClusterOrInstanceID reports whether s can be the id of a cluster or an instance.
func isValidClusterOrInstanceID(s string) bool {
	return s != "" && len(s) <= 64 && strings.Trim(s, "0123456789abcdefghijklmnopqrstuvwxyz-") == ""
}

func isSHA256(s string) bool {
	return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == ""
}
