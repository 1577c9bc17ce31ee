package idem

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxSentKeyLength is the length of the longest key that a gateway accepts, in
// characters.
const MaxSentKeyLength = 255

// The prefixes of stored keys that are generated. Callers of a gateway cannot use them
// to choose a record: a key with such a prefix is itself replaced by a digest.
const (
	sentPrefix   = "sent:"   // a key that does not fit the API's grammar
	callerPrefix = "caller:" // a key of one of several callers
	tradePrefix  = "trade:"  // from a fingerprint (fingerprint_of_trade.go)
)

// CheckSentKey returns nil if a gateway accepts s as a key: 1 to 255 printable
// characters. That includes keys that existing clients send, such as 12345, base64, or
// a UUID in braces. If s is empty the error has CodeKeyMissing, otherwise
// CodeKeyInvalid.
func CheckSentKey(s string) *Error { return checkKeyAsCallerSent("key", s) }

func checkKeyAsCallerSent(field, s string) *Error {
	if strings.TrimSpace(s) == "" {
		return &Error{Code: CodeKeyMissing, Detail: field + " is missing: send one that names this intent"}
	}
	if n := utf8.RuneCountInString(s); n > MaxSentKeyLength {
		return &Error{
			Code:   CodeKeyInvalid,
			Detail: fmt.Sprintf("%s has %d characters; a key has 1 to %d", field, n, MaxSentKeyLength),
		}
	}
	for i, c := range s {
		if c == utf8.RuneError || !unicode.IsPrint(c) {
			return &Error{
				Code: CodeKeyInvalid,
				Detail: fmt.Sprintf("%s has %s at offset %d; a key is made of printable characters",
					field, describeByte(s[i]), i),
			}
		}
	}
	return nil
}

// ShownKey returns a key as an unsettled record keeps it for people: its first MaxSentKeyLength
// characters, with U+FFFD for each that cannot be printed.
func ShownKey(sent string) string {
	count := 0
	return strings.Map(func(c rune) rune {
		count++
		switch {
		case count > MaxSentKeyLength:
			return -1
		case !unicode.IsPrint(c):
			return utf8.RuneError
		}
		return c
	}, sent)
}

// StoredKey returns the key of the record for a request that a client has sent to a
// gateway with the key sent. callerID is the client's identity according to the
// namespace's caller rule, or "".
//
// Without callerID, a valid key of the API (CheckKey) is stored as it is. Any other key
// is replaced by "sent:", or with callerID by "caller:", and a digest of both texts. So
// two callers can use the same key without affecting each other. All gateways and the
// command line have the same result.
func StoredKey(sent, callerID string) string {
	if callerID != "" {
		return callerPrefix + hashKeyParts(sent, callerID)
	}
	for _, prefix := range []string{sentPrefix, callerPrefix, tradePrefix} {
		if strings.HasPrefix(sent, prefix) {
			return sentPrefix + hashKeyParts(sent)
		}
	}
	if CheckKey(sent) != nil {
		return sentPrefix + hashKeyParts(sent)
	}
	return sent
}

// hashKeyParts includes the length of each part, so that different lists of parts never
// have the same digest.
func hashKeyParts(parts ...string) string {
	b := []byte("onced stored key 1\n")
	for _, part := range parts {
		b = appendLengthPrefixed(b, part)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Latin1 returns the text in which each byte of s is one character.
func Latin1(s string) string {
	text := make([]byte, 0, len(s))
	for i := range len(s) {
		text = utf8.AppendRune(text, rune(s[i]))
	}
	return string(text)
}

// OtherReading returns a sent key as the Python and TypeScript guards may have stored it.
// They read a header as Latin-1. There the last byte of a letter such as à is a no-break
// space, which TypeScript trims (Python then reads the key as UTF-8).
func OtherReading(sent string) string { return strings.TrimRight(Latin1(sent), "\u00a0") }
