package client

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"errors"
	"regexp"
	"strconv"
	"strings"
)

var jsonNumberPattern = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?$`)

// encodeNonNumberAsText writes a json.Number that holds no number as a string. Its own method would
// turn an unset one into 0.
func encodeNonNumberAsText(enc *jsontext.Encoder, n jsonv1.Number) error {
	if jsonNumberPattern.MatchString(string(n)) {
		return errors.ErrUnsupported
	}
	return enc.WriteToken(jsontext.String(string(n)))
}

// decodeTextAsNumber reads any string into a json.Number, whose own method refuses an empty one.
func decodeTextAsNumber(dec *jsontext.Decoder, n *jsonv1.Number) error {
	if dec.PeekKind() != '"' {
		return errors.ErrUnsupported
	}
	text, err := dec.ReadToken()
	if err == nil {
		*n = jsonv1.Number(text.String())
	}
	return err
}

// decodeNumberKeepingDigits reads a number into an any. It is a float64 unless that would change its
// digits, as those of an id or of an amount with 18 decimals.
func decodeNumberKeepingDigits(dec *jsontext.Decoder, p *any) error {
	if dec.PeekKind() != '0' || *p != nil {
		return errors.ErrUnsupported
	}
	raw, err := dec.ReadValue()
	if err != nil {
		return err
	}
	text := string(raw)
	f, err := strconv.ParseFloat(text, 64)
	if err == nil && significantDigits(text) == shortestDigits(f) {
		*p = f
	} else if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		*p = n
	} else if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		*p = n
	} else {
		*p = jsonv1.Number(text)
	}
	return nil
}

// significantDigits returns the digits of a number without its exponent, and without leading and
// trailing zeros.
func significantDigits(number string) string {
	if i := strings.IndexAny(number, "eE"); i >= 0 {
		number = number[:i]
	}
	return strings.Trim(strings.Replace(number, ".", "", 1), "-0")
}

// shortestDigits returns the significant digits with which f is printed.
func shortestDigits(f float64) string { return significantDigits(strconv.FormatFloat(f, 'e', -1, 64)) }
