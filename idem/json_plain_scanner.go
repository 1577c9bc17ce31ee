package idem

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"unicode/utf8"
)

// Plain JSON is what most programs send: short objects, ASCII names, no unusual
// escapes. Reading it takes a single pass over its bytes, while the JSON library needs
// several passes and more memory. The functions in this file accept only plain JSON,
// and for that they have the same results as the library. For everything else,
// well-formed or not, they return ok false, and the library must read it. So only the
// library defines what is valid, and FuzzPlainJSONMatchesTheLibrary compares the two.
//
// Plain JSON is well-formed (RFC 8259). Its strings are valid UTF-8, and have only the
// escapes \" \\ \b \f \n \r \t. Its names are printable ASCII without escapes. Names in
// one object are unique, and an object whose names are not sorted has at most
// plainMembers of them. It has at most plainDepth levels.
const (
	plainMembers = 32
	plainDepth   = 16
)

// plainString are the characters of a plain string that need no further check.
var plainString = func() (set [256]bool) {
	for c := ' '; c < 0x80; c++ {
		set[c] = c != '"' && c != '\\'
	}
	return set
}()

var plainEscapes = newByteSet(`"\bfnrt`)

// plainJSONScanner parses plain JSON. Its methods skip something and return the position after
// it, or -1 if the JSON is not plain.
type plainJSONScanner struct {
	v       []byte
	spaced  bool // there was white space between tokens
	secrets bool // treat secrets, and everything that could hide one, as not plain
}

// skipSpace skips white space.
func (s *plainJSONScanner) skipSpace(i int) int {
	for i < len(s.v) && (s.v[i] == ' ' || s.v[i] == '\n' || s.v[i] == '\t' || s.v[i] == '\r') {
		s.spaced = true
		i++
	}
	return i
}

// byteAt returns the byte at i, or 0 at the end.
func (s *plainJSONScanner) byteAt(i int) byte {
	if i < len(s.v) {
		return s.v[i]
	}
	return 0
}

// skipValue skips the value at i.
func (s *plainJSONScanner) skipValue(i, depth int) int {
	switch c := s.byteAt(i); c {
	case '"':
		end := s.skipString(i)
		if end >= 0 && s.secrets && quotedStringHasSecret(s.v[i:end]) {
			return -1
		}
		return end
	case '{':
		return s.skipObject(i, depth)
	case '[':
		return s.skipArray(i, depth)
	case 't':
		return s.skipLiteral(i, "true")
	case 'f':
		return s.skipLiteral(i, "false")
	case 'n':
		return s.skipLiteral(i, "null")
	default:
		return s.skipNumber(i)
	}
}

func (s *plainJSONScanner) skipLiteral(i int, word string) int {
	if len(s.v)-i >= len(word) && string(s.v[i:i+len(word)]) == word {
		return i + len(word)
	}
	return -1
}

// quotedStringHasSecret reports whether a plain string contains something that looks like a secret.
func quotedStringHasSecret(quoted []byte) bool {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return containsSecretPattern(quoted[1 : len(quoted)-1])
	}
	buf := bufferPool.Get().(*[]byte)
	defer returnBufferToPool(buf)
	*buf, _ = jsontext.AppendUnquote((*buf)[:0], quoted) // cannot fail: the string is plain
	return containsSecretPattern(*buf)
}

// skipString skips the string that starts at i.
func (s *plainJSONScanner) skipString(i int) int {
	v, nonASCII := s.v, false
	for j := i + 1; j < len(v); j++ {
		c := v[j]
		if plainString[c] {
			continue
		}

		switch {
		case c == '"':
			if nonASCII && !utf8.Valid(v[i+1:j]) {
				return -1
			}
			return j + 1
		case c == '\\':
			if !plainEscapes[s.byteAt(j+1)] {
				return -1
			}
			j++
		case c < ' ':
			return -1
		default:
			nonASCII = true
		}
	}
	return -1
}

// skipMemberName skips the member name that starts at i.
func (s *plainJSONScanner) skipMemberName(i int) int {
	if s.byteAt(i) != '"' {
		return -1
	}
	v := s.v
	for j := i + 1; j < len(v); j++ {
		if plainString[v[j]] {
			continue
		}
		if v[j] != '"' || s.secrets && isSecretFieldName(v[i+1:j]) {
			return -1
		}
		return j + 1
	}
	return -1
}

// skipNumber skips the number at i.
func (s *plainJSONScanner) skipNumber(i int) int {
	if s.byteAt(i) == '-' {
		i++
	}
	switch c := s.byteAt(i); {
	case c == '0':
		i++
	case c >= '1' && c <= '9':
		i = s.skipDigits(i)
	default:
		return -1
	}
	if s.byteAt(i) == '.' {
		if i = s.skipDigits(i + 1); i < 0 {
			return -1
		}
	}
	if c := s.byteAt(i); c == 'e' || c == 'E' {
		if c := s.byteAt(i + 1); c == '+' || c == '-' {
			i++
		}
		i = s.skipDigits(i + 1)
	}
	return i
}

// skipDigits skips one or more digits.
func (s *plainJSONScanner) skipDigits(i int) int {
	from := i
	for i < len(s.v) && s.v[i] >= '0' && s.v[i] <= '9' {
		i++
	}
	if i == from {
		return -1
	}
	return i
}

func (s *plainJSONScanner) skipArray(i, depth int) int {
	if depth >= plainDepth {
		return -1
	}
	if i = s.skipSpace(i + 1); s.byteAt(i) == ']' {
		return i + 1
	}
	for {
		if i = s.skipValue(i, depth+1); i < 0 {
			return -1
		}
		switch i = s.skipSpace(i); s.byteAt(i) {
		case ',':
			i = s.skipSpace(i + 1)
		case ']':
			return i + 1
		default:
			return -1
		}
	}
}

// skipObject skips the object that starts at i.
func (s *plainJSONScanner) skipObject(i, depth int) int {
	if depth >= plainDepth {
		return -1
	}
	if i = s.skipSpace(i + 1); s.byteAt(i) == '}' {
		return i + 1
	}

	var names [plainMembers][]byte
	var last []byte
	sorted := true  // while the names are sorted, no two can be equal
	var seen uint64 // a bit for each name; only names with the same bit can be equal
	for n := 0; ; n++ {
		end := s.skipMemberName(i)
		if end < 0 {
			return -1
		}
		name := s.v[i:end]
		bit := uint64(1) << ((uint(name[1]) + 5*uint(len(name))) % 64)
		sorted = sorted && (n == 0 || string(last[:len(last)-1]) < string(name[:len(name)-1]))
		if !sorted && (n >= len(names) || seen&bit != 0 &&
			slices.ContainsFunc(names[:n], func(other []byte) bool { return string(other) == string(name) })) {
			return -1
		}
		seen |= bit
		if last = name; n < len(names) {
			names[n] = name
		}

		if i = s.skipColonAndValue(end, depth); i < 0 {
			return -1
		}
		switch i = s.skipSpace(i); s.byteAt(i) {
		case ',':
			i = s.skipSpace(i + 1)
		case '}':
			return i + 1
		default:
			return -1
		}
	}
}

// skipColonAndValue skips a colon and the value after it.
func (s *plainJSONScanner) skipColonAndValue(i, depth int) int {
	if i = s.skipSpace(i); s.byteAt(i) != ':' {
		return -1
	}
	return s.skipValue(s.skipSpace(i+1), depth+1)
}

// PlainCompact reports whether v is a plain JSON value without white space between its
// tokens. The JSON library would encode such a value with the same bytes.
func PlainCompact(v []byte) bool {
	s := plainJSONScanner{v: v}
	return s.skipValue(0, 0) == len(v) && !s.spaced
}

// isPlainJSONWithoutSecrets reports whether v is a plain JSON value in which Redact finds nothing.
func isPlainJSONWithoutSecrets(v []byte) bool {
	s := plainJSONScanner{v: v, secrets: true}
	end := s.skipValue(s.skipSpace(0), 0)
	return end >= 0 && s.skipSpace(end) == len(v)
}
