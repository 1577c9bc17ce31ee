package idem

import (
	"fmt"
	"strconv"
	"strings"
)

// The length of a key in characters (docs/reference/semantics.md, section 1). Keys are ASCII, so
// that is also the length in bytes.
const (
	MinKeyLength = 8
	MaxKeyLength = 256
)

// keyBytes are the characters that a key can have, [A-Za-z0-9._:-]. With a table,
// checking a key takes one load per byte.
var keyBytes = newByteSet("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._:-")

func newByteSet(s string) (set [256]bool) {
	for i := range len(s) {
		set[s[i]] = true
	}
	return set
}

// CheckKey returns nil if s is a valid key: 8 to 256 characters of [A-Za-z0-9._:-]
// (docs/reference/semantics.md, section 1). If s is empty or only white space, the error has
// CodeKeyMissing. Otherwise it has CodeKeyInvalid, and names the length, or the invalid
// byte and its offset from 0. A key is never trimmed, shortened or converted.
func CheckKey(s string) *Error { return checkKey("key", s) }

func checkKey(field, s string) *Error {
	if strings.TrimSpace(s) == "" {
		return &Error{Code: CodeKeyMissing, Detail: field + " is missing: send one that names this intent"}
	}
	if len(s) < MinKeyLength || len(s) > MaxKeyLength {
		return &Error{Code: CodeKeyInvalid, Detail: fmt.Sprintf("%s has %d characters; a key has %d to %d",
			field, len([]rune(s)), MinKeyLength, MaxKeyLength) + nonASCIIByteLengthHint(s)}
	}
	for i := range len(s) {
		if !keyBytes[s[i]] {
			return &Error{Code: CodeKeyInvalid, Detail: fmt.Sprintf(
				"%s has %s at offset %d; a key is made of letters, digits and . _ : -", field, describeByte(s[i]), i)}
		}
	}
	return nil
}

// nonASCIIByteLengthHint returns the length in bytes if it differs from the length in characters.
func nonASCIIByteLengthHint(s string) string {
	if n := len([]rune(s)); n != len(s) {
		return fmt.Sprintf(" (and is ASCII: this one takes %d bytes)", len(s))
	}
	return ""
}

// describeByte describes a byte of a refused value: its hexadecimal value, and the
// character if it is printable.
func describeByte(c byte) string {
	if c > ' ' && c < 0x7f {
		return fmt.Sprintf("%s (0x%02x)", strconv.QuoteRune(rune(c)), c)
	}
	if c == ' ' {
		return "a space (0x20)"
	}
	return fmt.Sprintf("the byte 0x%02x", c)
}
