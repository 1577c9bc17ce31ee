package gateway

import (
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/payload"
)

// A UUID is the same in lower and in upper case (RFC 9562), and clients write both. A key is stored as it
// was sent, so its record is also sought under the other spellings.

// isUUID reports whether a text has the 8-4-4-4-12 hex digits of a UUID of any version.
func isUUID(text string) bool {
	if len(text) != 36 {
		return false
	}
	for i, c := range []byte(text) {
		if i == 8 || i == 13 || i == 18 || i == 23 {
			if c != '-' {
				return false
			}
		} else if (c < '0' || c > '9') && (c < 'a' || c > 'f') && (c < 'A' || c > 'F') {
			return false
		}
	}
	return true
}

// otherUUIDSpellings returns the other spellings of the key that k has read, if that key or a part of a join is a UUID.
func (k KeySource) otherUUIDSpellings(r *Rule, in *payload.Request, key string) []string {
	switch {
	case k.Kind != FromJoin:
		return respellUUIDParts([]string{key}, key)
	case strings.Contains(key, ":"):
		return respellUUIDParts(strings.Split(key, ":"), key)
	}
	parts, _, _ := k.readCompositeParts(r, in) // the key is their digest
	return respellUUIDParts(parts, key)
}

// respellUUIDParts returns other keys, in which each UUID among the parts of key is in lower or in upper
// case. Those with one case for all parts come first.
func respellUUIDParts(parts []string, key string) (others []string) {
	var uuids []int
	for i, part := range parts {
		if isUUID(part) {
			uuids = append(uuids, i)
		}
	}
	if uuids == nil {
		return nil
	}

	patterns := []int{0, -1, 1, 2} // bit n says whether UUID n is in upper case
	for _, upper := range patterns[:min(2*len(uuids), maxFormerKeys)] {
		for n, i := range uuids {
			if upper>>n&1 == 1 {
				parts[i] = strings.ToUpper(parts[i])
			} else {
				parts[i] = strings.ToLower(parts[i])
			}
		}
		if other := joinKeyParts(parts); other != key && !slices.Contains(others, other) {
			others = append(others, other)
		}
	}
	return others
}
