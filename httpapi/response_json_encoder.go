package httpapi

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"strconv"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// responseJSONOptions are the options for every JSON body: stored responses keep their digits and
// escapes (docs/reference/api.md), and maps are written in a fixed order.
var responseJSONOptions = json.JoinOptions(jsontext.PreserveRawStrings(true), json.Deterministic(true))

// jsonWritable is a body that encodes itself without reflection, which on the hot paths would cost
// more than the rest of the response. Its members and their order are those of idem.Answer,
// idem.Record and idem.Problem. TestJSONWritableMatchesTheLibrary compares the output with that of
// the JSON library, byte for byte.
type jsonWritable interface{ writeJSON(e *jsonEncoder) }

// jsonEncoder appends JSON. err is the first error.
type jsonEncoder struct {
	b                []byte
	err              error
	bounded          bool // leave out outcomes that are larger than outcomeBytesLeft
	outcomeBytesLeft int
	batchedCalls     bool // it writes the response to a batch of independent calls
	showsResponses   bool // the caller may see stored responses
	decrypter        *responseDecrypter
}

// beginField begins a member. n is the quoted name followed by a colon.
func (e *jsonEncoder) beginField(n string) {
	if e.b[len(e.b)-1] != '{' {
		e.b = append(e.b, ',')
	}
	e.b = append(e.b, n...)
}

func (e *jsonEncoder) writeRaw(s string) { e.b = append(e.b, s...) }

// stringField writes a string member. stringFieldIfSet leaves it out if it is empty.
func (e *jsonEncoder) stringField(name, s string) {
	e.beginField(name)
	e.writeQuoted(s)
}

func (e *jsonEncoder) stringFieldIfSet(name, s string) {
	if s != "" {
		e.stringField(name, s)
	}
}

// writeQuoted writes a string: plain ASCII directly, anything else with the library.
func (e *jsonEncoder) writeQuoted(s string) {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			b, err := jsontext.AppendQuote(e.b, s)
			e.b = b
			e.keepFirstError(err)
			return
		}
	}
	e.b = append(e.b, '"')
	e.b = append(e.b, s...)
	e.b = append(e.b, '"')
}

func (e *jsonEncoder) keepFirstError(err error) {
	if e.err == nil {
		e.err = err
	}
}

func (e *jsonEncoder) uintField(name string, n uint64) {
	e.beginField(name)
	e.b = strconv.AppendUint(e.b, n, 10)
}

func (e *jsonEncoder) boolField(name string, on bool) {
	e.beginField(name)
	e.b = strconv.AppendBool(e.b, on)
}

// boolFieldIfTrue writes true, and leaves the member out if on is false.
func (e *jsonEncoder) boolFieldIfTrue(name string, on bool) {
	if on {
		e.boolField(name, true)
	}
}

// timeField writes a log time, or "" if it is not set. timeFieldIfSet leaves the member out in that
// case.
func (e *jsonEncoder) timeField(name string, t fsm.Time) {
	e.beginField(name)
	e.b = append(e.b, '"')
	if t != 0 {
		e.b = idem.AppendTimestamp(e.b, t.Std())
	}
	e.b = append(e.b, '"')
}

func (e *jsonEncoder) timeFieldIfSet(name string, t fsm.Time) {
	if t != 0 {
		e.timeField(name, t)
	}
}

// fencingTokenField writes a token, which is a string of digits in the API.
func (e *jsonEncoder) fencingTokenField(name string, token uint64) {
	e.beginField(name)
	e.b = append(e.b, '"')
	e.b = strconv.AppendUint(e.b, token, 10)
	e.b = append(e.b, '"')
}

func (e *jsonEncoder) stringListFieldIfSet(name string, list []string) {
	if len(list) == 0 {
		return
	}
	e.beginField(name)
	e.b = append(e.b, '[')
	for i, s := range list {
		if i > 0 {
			e.b = append(e.b, ',')
		}
		e.writeQuoted(s)
	}
	e.b = append(e.b, ']')
}

// rawJSONField writes JSON that came from a caller; nil writes nothing. Plain compact JSON is
// copied, anything else goes through the library, which also validates it.
func (e *jsonEncoder) rawJSONField(name string, v []byte) {
	if v == nil {
		return
	}
	e.beginField(name)
	if idem.PlainCompact(v) {
		e.b = append(e.b, v...)
		return
	}
	e.marshalAny(jsontext.Value(v))
}

// marshalAny writes v with the JSON library.
func (e *jsonEncoder) marshalAny(v any) {
	b, err := json.Marshal(v, responseJSONOptions)
	e.keepFirstError(err)
	e.b = append(e.b, b...)
}

func (e *jsonEncoder) writeBody(v any) {
	if w, ok := v.(jsonWritable); ok {
		w.writeJSON(e)
		return
	}
	e.marshalAny(v)
}

// formatTimestamp formats a log time as the API does, and returns "" if it is not set.
func formatTimestamp(t fsm.Time) string {
	if t == 0 {
		return ""
	}
	return idem.Timestamp(t.Std())
}
