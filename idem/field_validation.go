package idem

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The limits of text values, in bytes.
const (
	MaxNamespaceLength     = 63
	MaxOperationLength     = 128
	MinAttemptIDLength     = 16
	MaxAttemptIDLength     = 128
	MaxRequestHashLength   = 128
	MaxCorrelationIDLength = 128
	MaxErrorCodeLength     = 128
	MaxReasonLength        = 1024
	MaxActorLength         = 256
	MaxHolderLength        = 256
	MaxCredentialLength    = 128
	MaxProbeLength         = 2048
)

// invalidRequestError returns the error for an invalid value. detail starts with the field.
func invalidRequestError(detail string) *Error {
	return &Error{Code: CodeInvalidRequest, Detail: detail}
}

// CheckCredentialName returns a CodeInvalidRequest error unless s is a valid name for a
// credential. The rules are those for namespaces.
func CheckCredentialName(s string) *Error {
	if CheckNamespace(s) != nil {
		return invalidRequestError(
			"name: a credential has 1 to 63 lower-case letters, digits and . _ -, and begins with a letter or digit")
	}
	return nil
}

// CheckNodeID returns a CodeInvalidRequest error unless s is a valid id of a node. The
// rules are those for namespaces, but upper-case letters are also allowed.
func CheckNodeID(s string) *Error {
	if CheckNamespace(strings.ToLower(s)) != nil || len(s) != len(strings.ToLower(s)) {
		return invalidRequestError("id: a node has 1 to 63 letters, digits and . _ -, and begins with a letter or digit")
	}
	return nil
}

// CheckNamespace returns a CodeInvalidRequest error unless s is a valid name for a
// namespace, [a-z0-9][a-z0-9._-]{0,62} (docs/reference/semantics.md, section 1).
func CheckNamespace(s string) *Error {
	if s == "" {
		return invalidRequestError("namespace is missing")
	}
	if len(s) > MaxNamespaceLength {
		return invalidRequestError(fmt.Sprintf("namespace has %d bytes, at most %d are allowed", len(s), MaxNamespaceLength))
	}
	for i := range len(s) {
		c := s[i]
		alnum := c >= 'a' && c <= 'z' || c >= '0' && c <= '9'
		if !alnum && (i == 0 || c != '.' && c != '_' && c != '-') {
			return invalidRequestError(fmt.Sprintf("namespace has %s at offset %d; "+
				"a name is made of lower-case letters, digits and . _ -, and begins with a letter or digit",
				describeByte(c), i))
		}
	}
	return nil
}

// RedactedOperation stands in a kept record for the operation that a redaction has removed.
const RedactedOperation = "(redacted)"

// CheckOperation returns a CodeInvalidRequest error unless s has at most 128 printable
// ASCII characters. It may be empty.
func CheckOperation(s string) *Error {
	return checkPrintableASCIIAndLength("operation", s, 0, MaxOperationLength, ' ')
}

// CheckAttemptID returns a CodeInvalidRequest error unless s has 16 to 128 printable
// ASCII characters without spaces. Spaces are not allowed because proxies may trim
// them, which would make it a different attempt.
func CheckAttemptID(s string) *Error {
	return checkPrintableASCIIAndLength("attemptId", s, MinAttemptIDLength, MaxAttemptIDLength, '!')
}

// CheckRequestHash returns a CodeInvalidRequest error unless s has 1 to 128 printable
// ASCII characters. The value is opaque, so the form req-xxxxxxxx that older callers
// send is also valid.
func CheckRequestHash(s string) *Error {
	return checkPrintableASCIIAndLength("requestHash", s, 1, MaxRequestHashLength, ' ')
}

// CheckCorrelationID returns a CodeInvalidRequest error unless s has 1 to 128 printable
// ASCII characters.
func CheckCorrelationID(s string) *Error {
	return checkPrintableASCIIAndLength("correlationId", s, 1, MaxCorrelationIDLength, ' ')
}

// CheckErrorCode returns a CodeInvalidRequest error unless s has 1 to 128 printable
// ASCII characters.
func CheckErrorCode(s string) *Error {
	return checkPrintableASCIIAndLength("errorCode", s, 1, MaxErrorCodeLength, ' ')
}

// CheckReason returns a CodeInvalidRequest error unless s is one line of at most 1024
// bytes of UTF-8 without control characters. It may be empty: each operation decides
// whether it requires a reason.
func CheckReason(s string) *Error { return checkSingleLineText("reason", s, MaxReasonLength) }

// CheckActor returns a CodeInvalidRequest error unless s is one line of at most 256
// bytes of UTF-8 without control characters. It may be empty.
func CheckActor(s string) *Error { return checkSingleLineText("actor", s, MaxActorLength) }

// CheckHolder returns a CodeInvalidRequest error unless s is one line of 1 to 256 bytes
// of UTF-8 without control characters. It tells people who claims, for example by host,
// process and version.
func CheckHolder(s string) *Error {
	if s == "" {
		return invalidRequestError("holder is empty")
	}
	return checkSingleLineText("holder", s, MaxHolderLength)
}

// CheckCredentialHash returns a CodeInvalidRequest error unless s has 1 to 128
// printable ASCII characters.
func CheckCredentialHash(s string) *Error {
	return checkPrintableASCIIAndLength("credentialHash", s, 1, MaxCredentialLength, ' ')
}

// CheckProbe returns a CodeInvalidRequest error unless s is an http or https URL of at
// most 2048 printable ASCII characters, without credentials.
func CheckProbe(s string) *Error {
	if err := checkPrintableASCIIAndLength("probe", s, 1, MaxProbeLength, '!'); err != nil {
		return err
	}
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.Fragment != "" {
		return invalidRequestError("probe is not a URL such as http://127.0.0.1:8080/orders/by-key/order-0001")
	}
	return nil
}

// checkPrintableASCIIAndLength checks that s has min to max bytes between first and '~'.
func checkPrintableASCIIAndLength(field, s string, min, max int, first byte) *Error {
	if s == "" && min > 0 {
		return invalidRequestError(field + " is empty")
	}
	if len(s) < min || len(s) > max {
		return invalidRequestError(fmt.Sprintf("%s has %d bytes, %d to %d are allowed", field, len(s), min, max))
	}
	for i := range len(s) {
		if s[i] < first || s[i] > '~' {
			return invalidRequestError(fmt.Sprintf("%s has %s at offset %d; printable ASCII is allowed%s",
				field, describeByte(s[i]), i, map[bool]string{true: " without spaces"}[first > ' ']))
		}
	}
	return nil
}

// checkSingleLineText checks that s has at most max bytes of text that stays on one line: no
// control characters, and no line or paragraph separators.
func checkSingleLineText(field, s string, max int) *Error {
	if len(s) > max {
		return invalidRequestError(fmt.Sprintf("%s has %d bytes, at most %d are allowed", field, len(s), max))
	}
	if !utf8.ValidString(s) {
		return invalidRequestError(field + " is not valid UTF-8")
	}
	if i := strings.IndexFunc(s, isControlOrBidiRune); i >= 0 {
		r, _ := utf8.DecodeRuneInString(s[i:])
		return invalidRequestError(fmt.Sprintf("%s has the control character %U at offset %d", field, r, i))
	}
	return nil
}

func isControlOrBidiRune(r rune) bool {
	reorders := '\u202a' <= r && r <= '\u202e' || '\u2066' <= r && r <= '\u2069' // they change the order of the text around them
	return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' || reorders
}
