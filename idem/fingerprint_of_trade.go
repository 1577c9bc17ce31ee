package idem

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"strings"
)

// maxMinuteDigits is the largest number of digits in the epoch minute of a log time.
// Log time is int64 microseconds, so the last minute is 153,722,867,280.
const maxMinuteDigits = 12

// MaxFormLength is the length of the longest form in bytes. The state machine appends
// ":" and the epoch minute, and the result must still be a valid key.
const MaxFormLength = MaxKeyLength - 1 - maxMinuteDigits

// Form returns trade:{exchange}:{symbol}:{ACTION}:{quantity}:{live|test}. This is the
// key of the trade without its minute (docs/reference/semantics.md, section 9).
//
// The ASCII letters of the action are converted to upper case; other letters are not,
// so that the result does not depend on a version of Unicode. A quantity that is a JSON
// number is used in its canonical form, so 1.50 and 1.5 are the same. A quantity that
// is a string is used as it is.
//
// The four values are replaced by "h:" and a hash if one of them contains ":" or a
// character that keys cannot have, or if the form would be longer than MaxFormLength.
// The hash is the SHA-256 of the canonical JSON of [exchange, symbol, ACTION,
// quantity], all as strings, in hexadecimal. If there is a caller, the form is always
// hashed, and the caller is the fifth value. A hashed form has four parts and a plain
// one has six, so they are never equal. The mode is not part of the hash: live and test
// never share a key, and the mode remains readable.
//
// The error has CodeInvalidRequest and names fingerprint.<member>. It is returned for a
// missing or blank member, a kind other than trade, and a mode other than live or test.
func (f *Fingerprint) Form() (string, *Error) {
	if f == nil {
		return "", invalidRequestError("fingerprint is missing")
	}
	if f.Kind != "trade" {
		return "", invalidRequestError("fingerprint.kind is " + quoteForError(f.Kind) + `; it must be "trade"`)
	}
	quantity, err := canonicalTradeQuantity(f.Quantity)
	if err != nil {
		return "", err
	}

	names := []string{"exchange", "symbol", "action", "quantity"}
	values := []string{f.Exchange, f.Symbol, upperASCII(f.Action), quantity}
	plain, length := true, len("trade::::")+len(":live")
	for i, value := range values {
		if strings.TrimSpace(value) == "" {
			return "", invalidRequestError("fingerprint." + names[i] + " is missing")
		}
		length += len(value) + 1
		plain = plain && canEmbedInKeyVerbatim(value)
	}
	if f.Mode != "live" && f.Mode != "test" {
		return "", invalidRequestError("fingerprint.mode is " + quoteForError(f.Mode) + `; it must be "live" or "test"`)
	}

	form := "trade:" + strings.Join(values, ":") + ":" + f.Mode
	if plain && len(form) <= MaxFormLength && f.Caller == "" {
		return form, nil
	}

	if f.Caller != "" {
		names, values = append(names, "caller"), append(values, f.Caller)
	}
	sum, err := hashFingerprintValues(names, values)
	if err != nil {
		return "", err
	}
	return "trade:h:" + sum + ":" + f.Mode, nil
}

func canonicalTradeQuantity(v jsontext.Value) (string, *Error) {
	if len(v) == 0 {
		return "", invalidRequestError("fingerprint.quantity is missing")
	}
	form, err := canonicalizeJSON("fingerprint.quantity", v)
	if err != nil {
		return "", err
	}
	switch jsontext.Value(form).Kind() {
	case '0':
		return string(form), nil
	case '"':
		text, err := jsontext.AppendUnquote(nil, form)
		if err != nil {
			return "", invalidRequestError("fingerprint.quantity is not a well-formed string")
		}
		return string(text), nil
	case 'n':
		return "", invalidRequestError("fingerprint.quantity is missing")
	}
	return "", invalidRequestError("fingerprint.quantity must be a number or a string")
}

// canEmbedInKeyVerbatim reports whether a value can be part of a key as it is.
func canEmbedInKeyVerbatim(s string) bool {
	for i := range len(s) {
		if s[i] == ':' || !keyBytes[s[i]] {
			return false
		}
	}
	return true
}

func upperASCII(s string) string {
	b := []byte(s)
	for i, c := range b {
		if c >= 'a' && c <= 'z' {
			b[i] = c - 'a' + 'A'
		}
	}
	return string(b)
}

func hashFingerprintValues(names, values []string) (string, *Error) {
	list := []byte{'['}
	for i, value := range values {
		if i > 0 {
			list = append(list, ',')
		}
		var err error
		if list, err = jsontext.AppendQuote(list, value); err != nil {
			return "", invalidRequestError("fingerprint." + names[i] + " is not valid UTF-8")
		}
	}
	form, err := canonicalizeJSON("fingerprint", append(list, ']'))
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(form)
	return hex.EncodeToString(sum[:]), nil
}
