package httpapi

import (
	"strconv"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// wire are the options for every answer: stored responses keep their digits and escapes
// (docs/API.md), and maps are written in a fixed order.
var wire = json.JoinOptions(jsontext.PreserveRawStrings(true), json.Deterministic(true))

// written is a body that encodes itself without reflection, which on the hot paths
// would cost more than the rest of the answer. Its members and their order are those of
// idem.Answer, idem.Record and idem.Problem. TestWritten compares the output with that
// of the JSON library, byte for byte.
type written interface{ write(e *encoder) }

// encoder appends JSON. err is the first error.
type encoder struct {
	b       []byte
	err     error
	bounded bool // leave out outcomes that are larger than room
	room    int
	joined  bool // it writes the answer to a joined batch
	cipher  *cipher
}

// name begins a member. n is the quoted name followed by a colon.
func (e *encoder) name(n string) {
	if e.b[len(e.b)-1] != '{' {
		e.b = append(e.b, ',')
	}
	e.b = append(e.b, n...)
}

func (e *encoder) raw(s string) { e.b = append(e.b, s...) }

// text writes a string member. textIf leaves it out if it is empty.
func (e *encoder) text(name, s string) {
	e.name(name)
	e.quote(s)
}

func (e *encoder) textIf(name, s string) {
	if s != "" {
		e.text(name, s)
	}
}

// quote writes a string: plain ASCII directly, anything else with the library.
func (e *encoder) quote(s string) {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			b, err := jsontext.AppendQuote(e.b, s)
			e.b = b
			e.fail(err)
			return
		}
	}
	e.b = append(e.b, '"')
	e.b = append(e.b, s...)
	e.b = append(e.b, '"')
}

func (e *encoder) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

func (e *encoder) number(name string, n uint64) {
	e.name(name)
	e.b = strconv.AppendUint(e.b, n, 10)
}

func (e *encoder) boolean(name string, on bool) {
	e.name(name)
	e.b = strconv.AppendBool(e.b, on)
}

// flag writes true, and leaves the member out if on is false.
func (e *encoder) flag(name string, on bool) {
	if on {
		e.boolean(name, true)
	}
}

// time writes a log time, or "" if it is not set. timeIf leaves the member out in that
// case.
func (e *encoder) time(name string, t fsm.Time) {
	e.name(name)
	e.b = append(e.b, '"')
	if t != 0 {
		e.b = idem.AppendTimestamp(e.b, t.Std())
	}
	e.b = append(e.b, '"')
}

func (e *encoder) timeIf(name string, t fsm.Time) {
	if t != 0 {
		e.time(name, t)
	}
}

// token writes a token, which is a string of digits in the API.
func (e *encoder) token(name string, token uint64) {
	e.name(name)
	e.b = append(e.b, '"')
	e.b = strconv.AppendUint(e.b, token, 10)
	e.b = append(e.b, '"')
}

func (e *encoder) texts(name string, list []string) {
	if len(list) == 0 {
		return
	}
	e.name(name)
	e.b = append(e.b, '[')
	for i, s := range list {
		if i > 0 {
			e.b = append(e.b, ',')
		}
		e.quote(s)
	}
	e.b = append(e.b, ']')
}

// value writes JSON that came from a caller; nil writes nothing. Plain compact JSON is
// copied, anything else goes through the library, which also validates it.
func (e *encoder) value(name string, v []byte) {
	if v == nil {
		return
	}
	e.name(name)
	if idem.PlainCompact(v) {
		e.b = append(e.b, v...)
		return
	}
	e.any(jsontext.Value(v))
}

// any writes v with the JSON library.
func (e *encoder) any(v any) {
	b, err := json.Marshal(v, wire)
	e.fail(err)
	e.b = append(e.b, b...)
}

func (e *encoder) body(v any) {
	if w, ok := v.(written); ok {
		w.write(e)
		return
	}
	e.any(v)
}

// stamp formats a log time as the API does, and returns "" if it is not set.
func stamp(t fsm.Time) string {
	if t == 0 {
		return ""
	}
	return idem.Timestamp(t.Std())
}
