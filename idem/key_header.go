package idem

import "strings"

// headerName is the name of the header in errors.
const headerName = "Idempotency-Key header"

// HeaderKey returns the key from the lines of the Idempotency-Key header. The key can
// be plain (key-0001), or quoted as in the IETF draft ("key-0001", a String of RFC
// 8941); both are the same key. It has passed CheckKey.
//
// present is true if there is at least one line. An empty line is CodeKeyMissing. These
// are CodeKeyInvalid: more than one line, a list, a missing closing quote, an unknown
// escape, and parameters after the string. To use one of two keys, or a part of one,
// could change what the caller means (docs/reference/api.md, Reserve).
func HeaderKey(values []string) (key string, present bool, err *Error) {
	return parseIdempotencyKeyHeader(values, checkKey)
}

// SentHeaderKey is like HeaderKey, for gateways. It accepts every key that CheckSentKey
// accepts.
func SentHeaderKey(values []string) (key string, present bool, err *Error) {
	return parseIdempotencyKeyHeader(values, checkKeyAsCallerSent)
}

func parseIdempotencyKeyHeader(values []string, check func(field, s string) *Error) (key string, present bool, err *Error) {
	switch len(values) {
	case 0:
		return "", false, nil
	case 1:
	default:
		return "", true, invalidKeyHeaderError("is there more than once: send exactly one")
	}
	s := strings.Trim(values[0], " \t")
	if s != "" && s[0] == '"' {
		if s, err = unquoteHeader(s); err != nil {
			return "", true, err
		}
	} else if strings.IndexByte(s, ',') >= 0 {
		return "", true, invalidKeyHeaderError("is a list: send exactly one key")
	}
	if err := check(headerName, s); err != nil {
		return "", true, err
	}
	return s, true, nil
}

// unquoteHeader parses a String of RFC 8941 section 4.2.5. Nothing may follow it in s.
func unquoteHeader(s string) (string, *Error) {
	if end := len(s) - 1; end > 0 && s[end] == '"' && CheckKey(s[1:end]) == nil {
		return s[1:end], nil // a valid key has nothing to unescape
	}

	var b strings.Builder
	for i := 1; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"':
			rest := strings.TrimLeft(s[i+1:], " \t")
			switch {
			case rest == "":
				return b.String(), nil
			case rest[0] == ',':
				return "", invalidKeyHeaderError("is a list: send exactly one key")
			case rest[0] == ';':
				return "", invalidKeyHeaderError("has parameters after the quoted key: send the key alone")
			}
			return "", invalidKeyHeaderError("goes on after the closing quote")
		case c == '\\':
			if i++; i == len(s) || (s[i] != '"' && s[i] != '\\') {
				return "", invalidKeyHeaderError(`has a backslash before something that is neither " nor \`)
			}
			b.WriteByte(s[i])
		case c < ' ' || c >= 0x7f:
			return "", invalidKeyHeaderError("has " + describeByte(c) + " inside the quotes")
		default:
			b.WriteByte(c)
		}
	}
	return "", invalidKeyHeaderError("opens a quote and does not close it")
}

func invalidKeyHeaderError(what string) *Error {
	return &Error{Code: CodeKeyInvalid, Detail: headerName + " " + what}
}
