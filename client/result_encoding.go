package client

import (
	"bytes"
	"cmp"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"strconv"
	"strings"

	"github.com/onced/onced/idem"
)

var keepNil = json.JoinOptions(encoding, json.FormatNilSliceAsNull(true), json.FormatNilMapAsNull(true))

// resultEncoders are the ways to encode a result. The first is the usual one. The others are for
// values that it refuses or changes, and that encoding/json keeps.
var resultEncoders = []func(any) ([]byte, error){
	func(v any) ([]byte, error) { return json.Marshal(v, encoding) },
	func(v any) ([]byte, error) { return json.Marshal(v, keepNil) },
	func(v any) ([]byte, error) {
		return json.Marshal(v, keepNil, jsonv1.OmitEmptyWithLegacySemantics(true))
	},
	jsonv1.Marshal,
}

// encodeResult writes the value that p points to in the form that is read back best. It
// returns nil if there is none, and warns if a replay will differ.
func (c *Client) encodeResult(p any) jsontext.Value {
	v := reflect.ValueOf(p).Elem()
	switch raw := v.Interface().(type) {
	case omittedResultPlaceholder:
		return nil
	case string, bool: // JSON keeps these, so they need not be read back
		if b, err := resultEncoders[0](p); err == nil {
			return b
		}
	case jsontext.Value:
		if idem.PlainCompact(raw) {
			return raw
		}
		b, _ := resultEncoders[0](raw)
		if !jsontext.Value(b).IsValid() {
			return nil
		}
		return b
	}

	var best []byte
	var least jsonRoundTripLosses
	var encodeErr error
	for _, encode := range resultEncoders {
		b, err := encode(p)
		if err != nil {
			encodeErr = cmp.Or(encodeErr, err)
			continue
		}
		if bytes.Equal(b, best) {
			continue
		}

		lost := findJSONLosses(v, b)
		if encodeErr != nil && string(b) == "{}" && lost.first != "" {
			continue // ErrReplay is better than a value of which nothing is left
		}
		if best == nil || lost.count < least.count {
			best, least = b, lost
		}
		if least.count == 0 {
			break
		}
	}

	switch name := v.Type().String(); {
	case best == nil:
		c.warnOnce("a result cannot be written as JSON, so retries get ErrReplay", "type", name, "cause", encodeErr)
	case least.first != "":
		c.warnOnce("a replay will differ from the first result: return a type that JSON keeps, or give it MarshalJSON and UnmarshalJSON",
			"type", name, "difference", least.first)
	}
	return escapeTypeTagLookalikes(best)
}

// encodableFailureResponse returns the response of FailedWith in a form that can be sent, if it
// has one. It is replayed as JSON, so there is no type to read it back into.
func encodableFailureResponse(v any) any {
	if _, err := encodeJSONValue("Response", v); err != nil {
		if b, err := jsonv1.Marshal(v); err == nil && string(b) != "{}" {
			return jsontext.Value(b)
		}
	}
	return v
}

var (
	decoding = json.JoinOptions(
		jsonv1.FormatDurationAsNano(true),
		json.WithUnmarshalers(json.UnmarshalFromFunc(decodeNumberKeepingDigits)),
	)
	anyCase = json.JoinOptions(decoding, json.MatchCaseInsensitiveNames(true), jsonv1.MatchCaseSensitiveDelimiter(true))
)

// resultDecoders are the ways to decode a result, the most exact first. Members that the type
// lacks are ignored in the end, because a newer program may have written them.
var resultDecoders = []func([]byte, any) error{
	func(b []byte, p any) error { return json.Unmarshal(b, p, decoding, json.RejectUnknownMembers(true)) },
	func(b []byte, p any) error { return json.Unmarshal(b, p, anyCase) },
	jsonv1.Unmarshal,
	func(b []byte, p any) error { return json.Unmarshal(b, p, decoding) },
}

func decodeResult(b []byte, t reflect.Type) (v reflect.Value, err error) {
	for _, read := range resultDecoders {
		v = reflect.New(t)
		if err = read(b, v.Interface()); err == nil {
			break
		}
	}
	return v.Elem(), err
}

// decodeNumberKeepingDigits reads a number into an any. It is a float64 unless that would change the
// digits of a whole number, such as an id.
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
	if err == nil && (strings.ContainsAny(text, ".eE") ||
		text == strconv.FormatFloat(f, 'f', -1, 64) || text == strconv.FormatFloat(f, 'f', 0, 64)) {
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

// decodeReplayedOutcome decodes a recorded outcome into what p points to.
func (c *Client) decodeReplayedOutcome(rec *idem.Record, p any) error {
	c.warnIfResponseRedacted("a replayed result lacks the values that were redacted as secrets", rec)
	if rec.Status == "failed" {
		return &FailedError{Key: rec.Key, Code: rec.ErrorCode, Replayed: true, Response: rec.Response}
	}
	if rec.ResponseOmitted || rec.Response == nil {
		return &replayError{rec.Key, errors.New("it was recorded without its response")}
	}
	if raw, ok := p.(*jsontext.Value); ok {
		*raw = rec.Response.Clone()
		return nil
	}
	v, err := decodeResult(unescapeTypeTagLookalikes(rec.Response), reflect.TypeOf(p).Elem())
	if err != nil {
		return &replayError{rec.Key, err}
	}
	reflect.ValueOf(p).Elem().Set(v)
	return nil
}

func (c *Client) warnIfResponseRedacted(message string, rec *idem.Record) {
	if len(rec.Redacted) > 0 {
		c.warnOnce(message, "operation", rec.Operation, "redacted", rec.Redacted,
			"setting", "onced ns set "+c.namespace+" --redact false")
	}
}

// warnOnce logs a warning once for each value of its first attribute.
func (c *Client) warnOnce(message, name, value string, more ...any) {
	if c.warned.First(message, c.namespace, value) {
		c.log.Warn(message, append([]any{name, value}, more...)...)
	}
}
