package client

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"strconv"
	"strings"
)

// A request has two forms if it holds a json.Number: with all such values as JSON numbers, or with all
// as strings. Records of both exist, so both must match. A new record gets numbers, as from the
// clients in other languages, unless the digest of those could also stand for other amounts.
var (
	withUnambiguousNumbers = encodingWithNumbersIf(isUnambiguousInDigest)
	withRecordedNumbers    = json.JoinOptions(encoding, json.WithMarshalers(json.MarshalToFunc(encodeRecordedNumber)))
	withUnsetNumbersAsZero = encodingWithNumbersIf(isSafeToMatchAsNumber)
	withNumbersAsText      = json.JoinOptions(encoding, json.WithMarshalers(json.MarshalToFunc(
		func(enc *jsontext.Encoder, n jsonv1.Number) error { return enc.WriteToken(jsontext.String(string(n))) })))

	errNumberNeedsText = errors.New("a json.Number must be hashed as a string")
)

// float64Digits is how many significant digits every float64 keeps. A digest takes a number with a
// fraction or an exponent for a float64.
const float64Digits = 15

func encodingWithNumbersIf(accepts func(number string) bool) json.Options {
	return json.JoinOptions(encoding, json.WithMarshalers(json.MarshalToFunc(func(_ *jsontext.Encoder, n jsonv1.Number) error {
		if !accepts(string(n)) {
			return errNumberNeedsText
		}
		return errors.ErrUnsupported
	})))
}

// encodeRecordedNumber keeps an unset number apart from 0.
func encodeRecordedNumber(enc *jsontext.Encoder, n jsonv1.Number) error {
	switch {
	case n == "":
		return enc.WriteToken(jsontext.String(""))
	case !isSafeToMatchAsNumber(string(n)):
		return errNumberNeedsText
	}
	return errors.ErrUnsupported
}

func isUnambiguousInDigest(number string) bool {
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || !jsonNumberPattern.MatchString(number) {
		return false
	}
	digits := significantDigits(number)
	return !strings.ContainsAny(number, ".eE") || len(digits) <= float64Digits && digits == shortestDigits(f)
}

// isSafeToMatchAsNumber is false for 0.050000000000000001, which would match the record of 0.05.
func isSafeToMatchAsNumber(number string) bool {
	f, _ := strconv.ParseFloat(number, 64)
	digits := shortestDigits(f)
	return digits == significantDigits(number) || len(digits) > float64Digits
}

// encodeRequest returns the form of a request that a new record gets.
func encodeRequest(request any) (jsontext.Value, error) {
	b, err := encodeJSONValueWith("Request", request, withUnambiguousNumbers)
	if errors.Is(err, errNumberNeedsText) {
		return encodeJSONValueWith("Request", request, withNumbersAsText)
	}
	return b, err
}

// encodeRequestForms returns each form that the record of a request may have, that of encodeRequest
// first. mayBeOld adds the form of a record without a digest version.
func encodeRequestForms(request any, mayBeOld bool) []jsontext.Value {
	usual, err := encodeRequest(request)
	if err != nil {
		return nil
	}
	asNumbers := withRecordedNumbers
	if mayBeOld {
		asNumbers = withUnsetNumbersAsZero
	}
	for _, options := range []json.Options{withNumbersAsText, asNumbers} {
		if other, err := encodeJSONValueWith("Request", request, options); err == nil && string(other) != string(usual) {
			return []jsontext.Value{usual, other}
		}
	}
	return []jsontext.Value{usual}
}
