package httpapi

import (
	"net/http"
	"strconv"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Header values that never change. Sharing them is safe: Header.Set and Add replace the
// slice and do not write to it.
var (
	typeJSON    = []string{"application/json"}
	typeProblem = []string{"application/problem+json"}
	typeText    = []string{"text/plain; charset=utf-8"}
	noStore     = []string{"no-store"}
	isTrue      = []string{"true"}
)

// lines holds the values of an answer's headers. Each header needs a slice of one
// string; to allocate each of them would cost as much as the body.
type lines struct {
	values [15]string
	n      int
}

// set sets the header name, in its canonical form, to v.
func (l *lines) set(h http.Header, name, v string) {
	if l.n == len(l.values) {
		h[name] = []string{v}
		return
	}
	l.values[l.n] = v
	l.n++
	h[name] = l.values[l.n-1 : l.n : l.n]
}

// headers sets the headers that every answer has.
func (c *call) headers(h http.Header) {
	h["Cache-Control"] = noStore
	c.lines.set(h, "X-Correlation-Id", c.correlation)
	c.lines.set(h, "Onced-Node", c.srv.node.ID())
	if leader := c.srv.node.Leader(); leader != "" {
		c.lines.set(h, "Onced-Leader", leader)
	}
	if c.srv.crowded != nil && c.srv.crowded() {
		h["Onced-Crowded"] = isTrue
	}
	if tag := c.srv.node.MembersTag(); tag != "" {
		c.lines.set(h, "Onced-Members", tag)
	}
	if lineage := c.srv.lineage(); lineage != "" {
		c.lines.set(h, idem.LineageHeader, lineage)
	}
	if generation := c.srv.node.Generation(); generation > 0 {
		c.lines.set(h, "Onced-Generation", strconv.FormatUint(generation, 10))
	}
}

// reply sets the headers of rep. length is that of its body, or -1 if there is none.
func (l *lines) reply(h http.Header, rep *reply, length int) {
	if rep.key != "" {
		l.set(h, "Idempotency-Key", rep.key)
	}
	if rep.replayed != "" {
		l.set(h, "Idempotent-Replayed", rep.replayed)
	}
	if rep.allow != "" {
		l.set(h, "Allow", rep.allow)
	}
	var m made
	if length >= 0 {
		m.number("Content-Length", uint64(length))
	}
	if rep.expires != 0 {
		m.time("Idempotency-Expires", rep.expires)
	}
	if rep.etag != 0 {
		m.add(append(strconv.AppendUint(append(m.text(), '"'), rep.etag, 10), '"'), "Etag")
	}
	if rep.at != 0 {
		m.time("Onced-Time", rep.at)
		m.number("Onced-Index", rep.index)
	}
	if rep.retryAfter > 0 {
		seconds := (rep.retryAfter + time.Second - 1) / time.Second
		m.number("Retry-After", uint64(max(1, seconds)))
	}
	text, from := string(m.text()), 0
	for _, p := range m.parts[:m.n] {
		l.set(h, p.name, text[from:p.end])
		from = p.end
	}
}

// made holds the header values that are formatted here, one after the other, so that a
// single string can hold them all.
type made struct {
	room  [160]byte
	parts [6]struct {
		name string
		end  int
	}
	n int
}

// text returns what is written so far.
func (m *made) text() []byte {
	if m.n == 0 {
		return m.room[:0]
	}
	return m.room[:m.parts[m.n-1].end]
}

// add takes text with the value for name appended. 160 bytes are enough for the six
// longest values.
func (m *made) add(text []byte, name string) {
	m.parts[m.n].name, m.parts[m.n].end = name, len(text)
	m.n++
}

func (m *made) number(name string, n uint64) { m.add(strconv.AppendUint(m.text(), n, 10), name) }

func (m *made) time(name string, t fsm.Time) {
	m.add(idem.AppendTimestamp(m.text(), t.Std()), name)
}
