package client

import (
	"bytes"
	"cmp"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"

	"github.com/onced/onced/idem"
)

var (
	nonNumbersAsText = json.MarshalToFunc(encodeNonNumberAsText)
	resultEncoding   = json.JoinOptions(encoding, json.WithMarshalers(nonNumbersAsText))
	keepNil          = json.JoinOptions(resultEncoding, json.FormatNilSliceAsNull(true), json.FormatNilMapAsNull(true))
	// v1Encoding is that of encoding/json, but it rewrites no text.
	v1Encoding = json.JoinOptions(
		jsonv1.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false), jsontext.EscapeForHTML(false), jsontext.EscapeForJS(false),
		json.WithMarshalers(json.JoinMarshalers(nonNumbersAsText, json.MarshalToFunc(unwritableStructViews.marshal))),
	)
)

// resultEncodings are the ways to encode a result. The first is the usual one. The others are for
// values that it refuses or changes, and that encoding/json keeps.
var resultEncodings = []json.Options{
	resultEncoding, keepNil, json.JoinOptions(keepNil, jsonv1.OmitEmptyWithLegacySemantics(true)), v1Encoding,
}

// encodedResult is a result that encodeResult has already written. nil: it is recorded as omitted.
type encodedResult jsontext.Value

// encodeResult writes the value that p points to in the form that is read back best. It returns
// nil, and warns, if every form would alter the value.
func (c *Client) encodeResult(p any) jsontext.Value {
	v := reflect.ValueOf(p).Elem()
	switch raw := v.Interface().(type) {
	case encodedResult:
		return jsontext.Value(raw)
	case string, bool: // JSON keeps these, so they need not be read back
		if b, err := json.Marshal(p, encoding); err == nil {
			return b
		}
	case jsontext.Value:
		if idem.PlainCompact(raw) {
			return escapeTypeTagLookalikes(raw)
		}
		if b, err := json.Marshal(raw, encoding); err == nil {
			if bytes.Equal(b, raw) {
				b = raw // so that only one of the two stays in memory
			}
			return escapeTypeTagLookalikes(b)
		}
	}

	best, lost, err := findBestEncoding(v)
	switch name := v.Type().String(); {
	case best == nil:
		c.warnOnce("a result cannot be written as JSON, so retries get ErrReplay", "type", name, "cause", err)
		return nil
	case lost.altered != "":
		c.warnOnce("JSON would alter a result, so it is not stored, and retries get ErrReplay: return a type that JSON keeps, "+
			"give it MarshalJSON and UnmarshalJSON, or tag a field `json:\"-\"` if a replay may lack it",
			"type", name, "difference", lost.altered)
		return nil
	case lost.unreadable:
		c.warnOnce("a result cannot be read back from its JSON, so retries get ErrReplay", "type", name)
	case lost.retyped != "":
		c.warnOnce("a replay will have the content of the first result in another type", "type", name, "difference", lost.retyped)
	}
	return escapeTypeTagLookalikes(best)
}

// findBestEncoding returns the encoding of v with the least losses, or why it has none.
func findBestEncoding(v reflect.Value) (best []byte, least jsonRoundTripLosses, encodeErr error) {
	for _, options := range resultEncodings {
		b, err := json.Marshal(v.Addr().Interface(), options)
		if err != nil {
			encodeErr = cmp.Or(encodeErr, err)
			continue
		}
		if bytes.Equal(b, best) {
			continue
		}

		if lost := findJSONLosses(v, b); best == nil || lost.isLessThan(&least) {
			best, least = b, lost
		}
		if least.count == 0 {
			break
		}
	}
	return best, least, encodeErr
}

// encodableFailureResponse returns the response of FailedWith in a form that can be sent, if it
// has one. It is replayed as JSON, so there is no type to read it back into.
func encodableFailureResponse(v any) any {
	if _, err := encodeJSONValue("Response", v); err != nil {
		if b, err := json.Marshal(v, v1Encoding, jsontext.AllowInvalidUTF8(true)); err == nil && string(b) != "{}" {
			return jsontext.Value(b)
		}
	}
	return v
}

var (
	exactNumbers = json.JoinUnmarshalers(json.UnmarshalFromFunc(decodeNumberKeepingDigits), json.UnmarshalFromFunc(decodeTextAsNumber))
	decoding     = json.JoinOptions(jsonv1.FormatDurationAsNano(true), json.WithUnmarshalers(exactNumbers))
	anyCase      = json.JoinOptions(decoding, json.MatchCaseInsensitiveNames(true), jsonv1.MatchCaseSensitiveDelimiter(true))
)

// resultDecoders are the ways to decode a result, the most exact first. Members that the type
// lacks are ignored in the end, because a newer program may have written them. None of them skips a
// member because its value does not fit.
var resultDecoders = []func([]byte, any) error{
	decoderWith(decoding, json.RejectUnknownMembers(true)),
	decoderWith(anyCase),
	decodeWithoutCaseTwins,
	decoderWith(v1Decoding(renamedStructViews), json.RejectUnknownMembers(true)),
	decoderWith(v1Decoding(unwritableStructViews)),
}

func decoderWith(options ...json.Options) func([]byte, any) error {
	joined := json.JoinOptions(options...)
	return func(b []byte, p any) error { return json.Unmarshal(b, p, joined) }
}

func v1Decoding(views *plainTagViews) json.Options {
	return json.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.UnmarshalArrayFromAnyLength(false),
		json.WithUnmarshalers(json.JoinUnmarshalers(exactNumbers, json.UnmarshalFromFunc(views.unmarshal))))
}

func decodeResult(b []byte, t reflect.Type) (v reflect.Value, err error) {
	for _, decode := range resultDecoders {
		v = reflect.New(t)
		if err = decode(b, v.Interface()); err == nil {
			break
		}
	}
	return v.Elem(), err
}

// decodeReplayedOutcome decodes a recorded outcome into what p points to.
func (c *Client) decodeReplayedOutcome(rec *idem.Record, p any) error {
	if rec.Status == "failed" {
		c.warnIfResponseRedacted(rec)
		return &FailedError{Key: rec.Key, Code: rec.ErrorCode, Replayed: true, Response: rec.Response}
	}
	if rec.ResponseOmitted || rec.Response == nil {
		return &ReplayError{Key: rec.Key, Err: errors.New("it was recorded without its response")}
	}

	stored := unescapeTypeTagLookalikes(rec.Response)
	if len(rec.Redacted) > 0 {
		return &ReplayError{rec.Key, stored.Clone(), rec.Redacted, fmt.Errorf(
			"the work was done, and secrets were redacted from its result at %q", rec.Redacted)}
	}
	if raw, ok := p.(*jsontext.Value); ok {
		*raw = stored
		return nil
	}
	v, err := decodeResult(stored, reflect.TypeOf(p).Elem())
	if err != nil {
		return &ReplayError{Key: rec.Key, Stored: stored.Clone(), Err: err}
	}
	reflect.ValueOf(p).Elem().Set(v)
	return nil
}

func (c *Client) warnIfResponseRedacted(rec *idem.Record) {
	if len(rec.Redacted) == 0 {
		return
	}
	message := "secrets were redacted from a result, so retries get ErrReplay: return a result without them"
	if rec.Status == "failed" {
		message = "the response of a failure lacks the values that were redacted as secrets"
	}
	c.warnOnce(message, "operation", rec.Operation, "redacted", rec.Redacted,
		"setting", "onced ns set "+c.namespace+" --redact false")
}

// warnOnce logs a warning once for each value of its first attribute.
func (c *Client) warnOnce(message, name, value string, more ...any) {
	if c.warned.First(message, c.namespace, value) {
		c.log.Warn(message, append([]any{name, value}, more...)...)
	}
}
