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
	contentTypeJSON    = []string{"application/json"}
	contentTypeProblem = []string{"application/problem+json"}
	contentTypeText    = []string{"text/plain; charset=utf-8"}
	noStore            = []string{"no-store"}
	headerTrue         = []string{"true"}
)

// headerValueArena holds the values of a response's headers. Each header needs a slice of one
// string; to allocate each of them would cost as much as the body.
type headerValueArena struct {
	values [15]string
	n      int
}

// setHeader sets the header name, in its canonical form, to v.
func (a *headerValueArena) setHeader(h http.Header, name, v string) {
	if a.n == len(a.values) {
		h[name] = []string{v}
		return
	}
	a.values[a.n] = v
	a.n++
	h[name] = a.values[a.n-1 : a.n : a.n]
}

// setCommonHeaders sets the headers that every response has.
func (c *call) setCommonHeaders(h http.Header) {
	h["Cache-Control"] = noStore
	c.headerValues.setHeader(h, "X-Correlation-Id", c.correlationID)
	c.headerValues.setHeader(h, "Onced-Node", c.srv.node.ID())
	if leader := c.srv.node.Leader(); leader != "" {
		c.headerValues.setHeader(h, "Onced-Leader", leader)
	}
	if c.srv.crowded != nil && c.srv.crowded() {
		h["Onced-Crowded"] = headerTrue
	}
	if tag := c.srv.node.MembersTag(); tag != "" {
		c.headerValues.setHeader(h, "Onced-Members", tag)
	}
	if lineage := c.srv.lineage(); lineage != "" {
		c.headerValues.setHeader(h, idem.LineageHeader, lineage)
	}
	if generation := c.srv.node.Generation(); generation > 0 {
		c.headerValues.setHeader(h, "Onced-Generation", strconv.FormatUint(generation, 10))
	}
}

// setReplyHeaders sets the headers of rep. length is that of its body, or -1 if there is none.
func (a *headerValueArena) setReplyHeaders(h http.Header, rep *reply, length int) {
	if rep.key != "" {
		a.setHeader(h, "Idempotency-Key", rep.key)
	}
	if rep.replayed != "" {
		a.setHeader(h, "Idempotent-Replayed", rep.replayed)
	}
	if rep.allow != "" {
		a.setHeader(h, "Allow", rep.allow)
	}

	var buf headerValueFormatBuffer
	if length >= 0 {
		buf.addUintHeader("Content-Length", uint64(length))
	}
	if rep.expires != 0 {
		buf.addTimeHeader("Idempotency-Expires", rep.expires)
	}
	if rep.etag != 0 {
		buf.addHeader(append(strconv.AppendUint(append(buf.bytes(), '"'), rep.etag, 10), '"'), "Etag")
	}
	if rep.at != 0 {
		buf.addTimeHeader("Onced-Time", rep.at)
		buf.addUintHeader("Onced-Index", rep.index)
	}
	if rep.retryAfter > 0 {
		seconds := (rep.retryAfter + time.Second - 1) / time.Second
		buf.addUintHeader("Retry-After", uint64(max(1, seconds)))
	}

	text, from := string(buf.bytes()), 0
	for _, p := range buf.parts[:buf.n] {
		a.setHeader(h, p.name, text[from:p.end])
		from = p.end
	}
}

// headerValueFormatBuffer holds the header values that are formatted here, one after the other, so that a
// single string can hold them all.
type headerValueFormatBuffer struct {
	buf   [160]byte
	parts [6]struct {
		name string
		end  int
	}
	n int
}

// bytes returns what is written so far.
func (b *headerValueFormatBuffer) bytes() []byte {
	if b.n == 0 {
		return b.buf[:0]
	}
	return b.buf[:b.parts[b.n-1].end]
}

// addHeader records a header. text is b.bytes() with the header's value appended. 160 bytes are
// enough for the six longest values.
func (b *headerValueFormatBuffer) addHeader(text []byte, name string) {
	b.parts[b.n].name, b.parts[b.n].end = name, len(text)
	b.n++
}

func (b *headerValueFormatBuffer) addUintHeader(name string, n uint64) {
	b.addHeader(strconv.AppendUint(b.bytes(), n, 10), name)
}

func (b *headerValueFormatBuffer) addTimeHeader(name string, t fsm.Time) {
	b.addHeader(idem.AppendTimestamp(b.bytes(), t.Std()), name)
}
