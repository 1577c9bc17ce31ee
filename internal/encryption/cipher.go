package encryption

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
)

// A ciphertext has the format's version (1 byte), a random salt, and the output of
// AES-256-GCM. Each salt gives a key of its own, which encrypts once. So the nonce can be
// constant, and a key in the file can encrypt any number of responses.
//
// The plain text has the number of redacted pointers, each of them after its length, and the
// response. Numbers and lengths are unsigned varints.
const (
	formatVersion = 1
	saltSize      = 32
	headerSize    = 1 + saltSize
	tagSize       = 16
)

var nonce [12]byte

// ErrDamaged means that a ciphertext was changed, or belongs to another record.
var ErrDamaged = errors.New("the ciphertext was changed, or belongs to another record")

// Binding is the outcome that a response belongs to. A ciphertext opens only with the same.
type Binding struct {
	Namespace     string
	Key           string // of the record
	Failed        bool   // the verdict
	Token         uint64 // the fencing token; 0 for an import
	Imported      bool
	OutcomeDigest string
}

// Content is what is encrypted.
type Content struct {
	Response []byte
	Redacted []string // they name parts of the response
}

// Encrypt returns a new ciphertext of c.
func (k Key) Encrypt(b Binding, c Content) []byte {
	size := headerSize + binary.MaxVarintLen32 + len(c.Response) + tagSize
	for _, pointer := range c.Redacted {
		size += binary.MaxVarintLen32 + len(pointer)
	}
	out := make([]byte, headerSize, size)
	out[0] = formatVersion
	_, _ = rand.Read(out[1:]) // never fails
	out = binary.AppendUvarint(out, uint64(len(c.Redacted)))
	for _, pointer := range c.Redacted {
		out = appendLengthPrefixed(out, pointer)
	}
	out = append(out, c.Response...)
	return k.newGCMForSalt(out[1:headerSize]).Seal(out[:headerSize], nonce[:], out[headerSize:], b.additionalAuthenticatedData())
}

// Decrypt returns what Encrypt was given, or ErrDamaged. It leaves ciphertext as it is.
func (k Key) Decrypt(b Binding, ciphertext []byte) (Content, error) {
	if len(ciphertext) < headerSize || ciphertext[0] != formatVersion {
		return Content{}, ErrDamaged
	}
	gcm := k.newGCMForSalt(ciphertext[1:headerSize])
	plain, err := gcm.Open(nil, nonce[:], ciphertext[headerSize:], b.additionalAuthenticatedData())
	if err != nil {
		return Content{}, ErrDamaged
	}
	return parseDecryptedContent(plain)
}

func parseDecryptedContent(plain []byte) (Content, error) {
	var c Content
	pointers, n := binary.Uvarint(plain)
	if n <= 0 {
		return Content{}, ErrDamaged
	}
	plain = plain[n:]
	for range pointers {
		length, n := binary.Uvarint(plain)
		if n <= 0 || length > uint64(len(plain)-n) {
			return Content{}, ErrDamaged
		}
		c.Redacted = append(c.Redacted, string(plain[n:][:length]))
		plain = plain[n:][length:]
	}
	c.Response = plain
	return c, nil
}

func (k Key) newGCMForSalt(salt []byte) cipher.AEAD {
	block, err := aes.NewCipher(k.deriveSubkey(responseLabel + string(salt)))
	if err != nil { // only for other lengths
		panic(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil { // only for other ciphers
		panic(err)
	}
	return gcm
}

// additionalAuthenticatedData returns the additional data of GCM. No two bindings have the same.
func (b Binding) additionalAuthenticatedData() []byte {
	var flags byte
	if b.Failed {
		flags |= 1
	}
	if b.Imported {
		flags |= 2
	}
	data := make([]byte, 0, 16+len(b.Namespace)+len(b.Key)+len(b.OutcomeDigest))
	data = append(data, formatVersion, flags)
	data = binary.BigEndian.AppendUint64(data, b.Token)
	data = appendLengthPrefixed(data, b.Namespace)
	data = appendLengthPrefixed(data, b.Key)
	return appendLengthPrefixed(data, b.OutcomeDigest)
}

func appendLengthPrefixed(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}
