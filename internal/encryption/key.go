// Package encryption encrypts the responses that a node stores, and keeps the keys for
// that (docs/security/encryption.md). No key, and no line of a key file, appears in its errors.
package encryption

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"
)

const keySize = 32

// The labels of what is derived from a key. They are a stored format.
const (
	idLabel       = "onced key id"
	responseLabel = "onced response key "
	digestLabel   = "onced digest key"
)

// ID names a key, and reveals nothing of it. It is never 0.
type ID uint64

func (id ID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// ParseID parses what ID.String returns. Its error does not repeat s, which may be a key.
func ParseID(s string) (ID, error) {
	id, err := strconv.ParseUint(s, 16, 64)
	if err != nil || len(s) != 16 || id == 0 {
		return 0, errors.New("must be the id of a key: 16 hexadecimal digits, as onced encryption status shows them")
	}
	return ID(id), nil
}

// Key is a secret of 256 random bits.
type Key struct {
	id         ID
	secret     *[keySize]byte // a pointer, so that printing a struct that has a Key shows an address
	forDigests *[keySize]byte
}

func newKeyFromSecret(secret [keySize]byte) Key {
	k := Key{secret: &secret}
	k.id = max(1, ID(binary.BigEndian.Uint64(k.deriveSubkey(idLabel))))
	k.forDigests = (*[keySize]byte)(k.deriveSubkey(digestLabel))
	return k
}

// NewKey returns a random key.
func NewKey() Key {
	var secret [keySize]byte
	_, _ = rand.Read(secret[:]) // never fails
	return newKeyFromSecret(secret)
}

// ID returns the id, which follows from the key alone.
func (k Key) ID() ID { return k.id }

// Format implements fmt.Formatter: every verb prints the id.
func (k Key) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, k.id.String()) }

// Line returns the line of a key file that has k. It is secret.
func (k Key) Line(made time.Time) string {
	return fmt.Sprintf("%s  # id %s, made %s\n",
		base64.StdEncoding.EncodeToString(k.secret[:]), k.id, made.UTC().Format(time.DateOnly))
}

// deriveSubkey returns 256 bits for one purpose. A key is uniformly random, so HKDF needs no
// extraction (RFC 5869, section 3.3).
func (k Key) deriveSubkey(info string) []byte {
	derived, err := hkdf.Expand(sha256.New, k.secret[:], info, keySize)
	if err != nil { // only for other lengths
		panic(err)
	}
	return derived
}
