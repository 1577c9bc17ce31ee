package encryption

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"strings"
)

// A keyed digest is digestScheme, the id of its key, a dash, and the first macSize bytes of
// an HMAC-SHA256 in base64. This is a stored format.
const (
	digestScheme = "hmac-"
	macSize      = 16
)

// Digest returns the keyed form of an outcome's plain digest. It also covers the record's
// name: otherwise a guess could be committed under another key, and compared.
func (k Key) Digest(namespace, key, plain string) string {
	mac := hmac.New(sha256.New, k.forDigests[:])
	mac.Write(appendLengthPrefixed(appendLengthPrefixed(appendLengthPrefixed(nil, namespace), key), plain))
	return digestScheme + k.id.String() + "-" + base64.RawURLEncoding.EncodeToString(mac.Sum(nil)[:macSize])
}

// SameDigest reports whether stored, which a record has, is plain or a keyed form of it. It
// is false if kr lacks the key that stored names.
func (kr *Keyring) SameDigest(stored, namespace, key, plain string) bool {
	id, keyed := keyIDOfKeyedDigest(stored)
	if !keyed {
		return stored == plain
	}
	k, ok := kr.Key(id)
	return ok && hmac.Equal([]byte(stored), []byte(k.Digest(namespace, key, plain)))
}

// LacksKeyOf returns the key that a stored digest names, and reports whether kr lacks it.
func (kr *Keyring) LacksKeyOf(stored string) (ID, bool) {
	id, keyed := keyIDOfKeyedDigest(stored)
	return id, keyed && !kr.Has(id)
}

func keyIDOfKeyedDigest(stored string) (ID, bool) {
	rest, keyed := strings.CutPrefix(stored, digestScheme)
	name, _, _ := strings.Cut(rest, "-")
	id, err := ParseID(name)
	return id, keyed && err == nil
}
