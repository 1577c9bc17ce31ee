package idem

import (
	"bytes"
	"encoding/json/jsontext"
)

// Redacted is the JSON value that replaces a redacted one.
const Redacted = `"[REDACTED]"`

// Limits of the pointers that Redact returns. A pointer repeats the names of all objects
// around its value, so without them a small response could have gigabytes of pointers.
const (
	MaxRedactedPointers     = 100
	MaxRedactedPointerBytes = 4 << 10
)

// Redact removes secrets from a JSON response before it is stored (docs/reference/semantics.md,
// section 8). "[REDACTED]" replaces the value of each member with a secret name,
// unless that value is null or "", which hides nothing. It also replaces each string that is or contains something
// that looks like a secret: the whole string, because a token is just as valid inside a
// sentence, and the rest could help to guess it. Member names are never changed.
//
// All other bytes stay as they are: digits, member order, escapes and white space.
// pointers lists the replaced values as JSON pointers, in document order. If not all fit
// into MaxRedactedPointers and MaxRedactedPointerBytes, one more pointer stands for the
// rest: "", the whole response. Every secret is replaced regardless. If there are
// none, out is v itself. Malformed JSON, invalid UTF-8, duplicate members and nesting
// deeper than MaxDepth are CodeInvalidRequest, with a detail that starts with
// "response".
func Redact(v jsontext.Value) (out jsontext.Value, pointers []string, err *Error) {
	if isPlainJSONWithoutSecrets(v) {
		return v, nil, nil
	}
	return redactWithLibrary(v, false)
}

// RedactsString reports whether Redact replaces a string with this text, whatever its member is called.
func RedactsString(text []byte) bool { return containsSecretPattern(text) }

// RedactForDigest returns a response as its OutcomeDigest covers it, where secrets are redacted. It is
// Redact, but also replaces null and "", as in all stored digests.
func RedactForDigest(v jsontext.Value) (out jsontext.Value, changed bool, err *Error) {
	if isPlainJSONWithoutSecrets(v) {
		return v, false, nil
	}
	out, pointers, err := redactWithLibrary(v, true)
	return out, len(pointers) > 0, err
}

// redactWithLibrary implements Redact with the JSON library.
func redactWithLibrary(v jsontext.Value, alsoEmpty bool) (out jsontext.Value, pointers []string, err *Error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(v))
	copied := int64(0) // bytes of v that have been copied or replaced
	var scratch []byte
	var list redactedPointerList

	for first := true; first || dec.StackDepth() > 0; first = false {
		raw, isName, readErr := readTokenOrRawString(dec)
		if readErr != nil {
			return nil, nil, jsonSyntaxError("response", readErr)
		}
		if dec.StackDepth() > MaxDepth {
			return nil, nil, jsonTooDeepError("response", dec.StackPointer())
		}
		if raw == nil {
			continue
		}

		text := raw[1 : len(raw)-1]
		if bytes.IndexByte(text, '\\') >= 0 {
			scratch, _ = jsontext.AppendUnquote(scratch[:0], raw) // cannot fail: the decoder has checked it
			text = scratch
		}
		switch {
		case isName && isSecretFieldName(text):
			if raw, readErr = dec.ReadValue(); readErr != nil {
				return nil, nil, jsonSyntaxError("response", readErr)
			}
			if dec.StackDepth()+maxJSONDepth(raw) > MaxDepth {
				return nil, nil, jsonTooDeepError("response", dec.StackPointer())
			}
			if !alsoEmpty && (string(raw) == "null" || string(raw) == `""`) {
				continue
			}
		case isName || !containsSecretPattern(text):
			continue
		}

		end := dec.InputOffset()
		out = append(out, v[copied:end-int64(len(raw))]...)
		out = append(out, Redacted...)
		copied = end
		list.add(dec)
	}

	if err := checkNoTrailingData("response", v[dec.InputOffset():]); err != nil {
		return nil, nil, err
	}
	if len(list.pointers) == 0 {
		return v, nil, nil
	}
	return append(out, v[copied:]...), list.pointers, nil
}

// redactedPointerList collects the pointers of Redact within their limits.
type redactedPointerList struct {
	pointers []string
	bytes    int
	full     bool
}

// add adds the pointer to the value that dec has just read.
func (l *redactedPointerList) add(dec *jsontext.Decoder) {
	if l.full {
		return // even to form a pointer costs its length
	}
	pointer := string(dec.StackPointer())
	l.bytes += len(pointer)
	if l.full = len(l.pointers) == MaxRedactedPointers || l.bytes > MaxRedactedPointerBytes; l.full {
		pointer = ""
	}
	l.pointers = append(l.pointers, pointer)
}

// readTokenOrRawString reads the next token. If that is a string it returns its raw bytes; isName
// reports whether it is the name of a member.
func readTokenOrRawString(dec *jsontext.Decoder) (raw jsontext.Value, isName bool, err error) {
	if dec.PeekKind() != '"' {
		_, err := dec.ReadToken()
		return nil, false, err
	}
	kind, length := dec.StackIndex(dec.StackDepth())
	raw, err = dec.ReadValue()
	return raw, kind == '{' && length%2 == 0, err
}
