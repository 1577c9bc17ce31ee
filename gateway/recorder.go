package gateway

import (
	"bytes"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// flushDelay is how long a response is still held back after its first flush. Frameworks
// and proxies flush responses that are no streams, and those end at once.
const flushDelay = 250 * time.Millisecond

// recorder is the http.ResponseWriter of a guarded handler. It holds an answer back
// until the outcome is settled, so that a caller who has the whole answer can rely on
// it. A larger answer, a stream, and one that goes on for flushDelay after a flush are
// passed on while they are written. But their end waits for the settlement: the last byte of a body with a
// Content-Length, otherwise the end of the chunks.
//
// If the caller disconnects or reads too slowly, it loses the answer, but the outcome
// is still recorded: the handler's writes always succeed.
type recorder struct {
	captured
	w       http.ResponseWriter
	hold    int64         // limit of the bytes that are held back
	patient time.Duration // timeout of each write to the caller
	// middleware means that the handler expects what net/http does: it sees the headers of
	// outer handlers, and a missing Content-Type is detected.
	middleware bool
	// withheld means that not even the status is sent before the settlement. A body that is
	// too large to be held is dropped.
	withheld bool

	outer   http.Header // the headers that outer handlers have set
	header  http.Header
	head    http.Header // header when the status was written; sent is the handler's part of it
	echo    string      // the answer's guardHeader
	ttl     string      // the answer's Onced-TTL header
	passing bool        // the status and the body so far have been sent to the caller
	last    []byte      // last byte of a body that is otherwise sent
	gone    bool

	mu       sync.Mutex  // keeps Write, Flush and the delayed flush apart
	delayed  *time.Timer // the flush that is put off; nil: there was none
	ended    bool        // the handler has returned
	panicked any         // the panic of the delayed flush

	sealed   bool          // the handler has flushed its whole answer, and changes nothing any more
	complete chan struct{} // closed when sealed is set
}

func newRecorder(w http.ResponseWriter, capture, hold int64, patient time.Duration, middleware bool) *recorder {
	r := &recorder{w: w, captured: captured{most: max(capture, hold)}, hold: hold, patient: patient, middleware: middleware, header: http.Header{}}
	if middleware {
		r.outer, r.header, r.complete = w.Header().Clone(), w.Header().Clone(), make(chan struct{})
	}
	return r
}

// SetWriteDeadline is for http.ResponseController. There is no Unwrap, because a handler
// could answer past the recorder with it.
func (r *recorder) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetWriteDeadline(t)
}

// SetReadDeadline is for http.ResponseController. The body has been read already.
func (r *recorder) SetReadDeadline(time.Time) error { return nil }

// EnableFullDuplex is for http.ResponseController. The body can be read at any time.
func (r *recorder) EnableFullDuplex() error { return nil }

// Header returns the handler's headers. They are sent with the status.
func (r *recorder) Header() http.Header { return r.header }

// WriteHeader stores the status. Informational answers are sent at once.
func (r *recorder) WriteHeader(status int) {
	if r.status != 0 {
		return
	}
	if status >= 100 && status < 200 {
		if status != http.StatusSwitchingProtocols {
			h := r.w.Header()
			kept := h.Clone()
			for name, v := range r.header {
				h[name] = v
			}
			r.w.WriteHeader(status)
			clear(h)
			for name, v := range kept {
				h[name] = v
			}
		}
		return
	}
	r.status = status
	r.ttl, r.echo = r.header.Get(ttlHeader), r.header.Get(guardHeader)
	for _, name := range []string{ttlHeader, guardHeader, "Onced-Outcome"} {
		delete(r.header, name)
	}
	r.head = r.header.Clone()
	if r.sent = r.head; len(r.outer) > 0 {
		r.sent = maps.Clone(r.head)
	}
	for name, outer := range r.outer {
		if all := r.sent[name]; name != "Content-Type" && len(all) >= len(outer) && slices.Equal(all[:len(outer)], outer) {
			r.sent[name] = all[len(outer):]
		}
	}
	if streams(r.sent) || r.length() > r.hold {
		r.pass()
	}
}

// sniff detects a missing Content-Type from the body so far, as net/http does.
func (r *recorder) sniff() {
	if _, typed := r.head["Content-Type"]; r.middleware && !r.passing && !typed && r.sent.Get("Content-Encoding") == "" && r.body.Len() > 0 {
		detected := []string{http.DetectContentType(r.body.Bytes())}
		r.head["Content-Type"], r.sent["Content-Type"] = detected, detected
	}
}

// streams reports whether an answer is meant to be read while it is written.
func streams(h http.Header) bool {
	media, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	switch strings.ToLower(strings.TrimSpace(media)) {
	case "text/event-stream", "application/x-ndjson", "application/grpc":
		return true
	}
	return false
}

// Write implements http.ResponseWriter.
func (r *recorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.status == 0 {
		r.WriteHeader(http.StatusOK)
	}
	if !bodyAllowed(r.status) {
		return 0, http.ErrBodyNotAllowed
	}
	if r.sealed || r.size == r.length() {
		if len(b) == 0 {
			return 0, nil
		}
		return 0, http.ErrContentLength
	}
	r.take(b)
	switch {
	case r.passing:
		r.write(b)
	case r.size > r.hold && !r.withheld:
		// The buffer has everything before this part, because hold is at most most.
		before := r.body.Bytes()[:min(int64(r.body.Len()), r.size-int64(len(b)))]
		r.passHead()
		r.put(before)
		r.write(b)
	}
	return len(b), nil
}

// Flush sends everything so far, after flushDelay if nothing is sent yet. A whole answer
// is settled first, without waiting for the handler to return.
func (r *recorder) Flush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.status == 0 {
		r.WriteHeader(http.StatusOK)
	}
	if r.sealed {
		return
	}
	if r.middleware && (!bodyAllowed(r.status) || r.size == r.length()) && len(r.head["Trailer"]) == 0 {
		r.sealed = true
		close(r.complete)
		return
	}
	if r.passing {
		r.flush()
	} else if r.delayed == nil {
		r.delayed = time.AfterFunc(flushDelay, r.flushLate)
	}
}

func (r *recorder) flush() {
	r.pass()
	if r.passing && !r.gone {
		_ = http.NewResponseController(r.w).Flush()
	}
}

// flushLate makes a stream of a response that has not ended in time.
func (r *recorder) flushLate() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended && !r.sealed {
		defer func() { r.panicked = recover() }() // here it would end the process
		r.flush()
	}
}

// cancelFlush is called when the handler has returned. After that no timer touches the recorder.
func (r *recorder) cancelFlush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended = true; r.delayed != nil {
		r.delayed.Stop()
	}
	if r.panicked != nil {
		panic(r.panicked)
	}
}

// pass sends what is held back, and stops holding back.
func (r *recorder) pass() {
	if r.passing || r.withheld {
		return
	}
	r.passHead()
	r.write(r.body.Bytes())
}

func (r *recorder) passHead() {
	r.sniff()
	r.passing = true
	h := r.w.Header()
	for name := range r.outer {
		if name != correlationHeader {
			delete(h, name) // the handler may have removed it
		}
	}
	for name, v := range r.head {
		h[name] = slices.Clone(v)
	}
	if _, typed := r.head["Content-Type"]; !typed && !r.middleware {
		h["Content-Type"] = nil
	}
	h.Set("Idempotent-Replayed", "false")
	r.w.WriteHeader(r.status)
}

// write sends part of the body, but keeps back the last byte if the body is complete.
func (r *recorder) write(b []byte) {
	if len(b) > 0 && r.length() == r.size && r.last == nil {
		r.last = []byte{b[len(b)-1]}
		b = b[:len(b)-1]
	}
	r.put(b)
}

func (r *recorder) put(b []byte) {
	if r.gone || len(b) == 0 {
		return
	}
	rc := http.NewResponseController(r.w)
	_ = rc.SetWriteDeadline(time.Now().Add(r.patient))
	_, err := r.w.Write(b)
	r.gone = err != nil
	_ = rc.SetWriteDeadline(time.Time{})
}

// finish sends the rest of the answer: what was held back, and the trailers.
func (r *recorder) finish() {
	if r.status == 0 {
		r.WriteHeader(http.StatusOK)
	}
	if r.withheld && !r.whole() {
		r.w.Header().Set("Onced-Response-Omitted", "true")
		r.w.WriteHeader(r.status)
		return
	}
	r.withheld = false
	r.pass()
	r.put(r.last)
	if r.sealed || len(r.head["Trailer"]) == 0 && !hasTrailers(r.header) {
		return
	}
	if r.delayed != nil {
		r.flush() // net/http would give a short body a length, and drop trailers that were not announced
	}
	announced := connectionList(r.head["Trailer"])
	for name, v := range r.header {
		if strings.HasPrefix(name, http.TrailerPrefix) || slices.Contains(announced, name) {
			r.w.Header()[name] = v
		}
	}
}

func hasTrailers(h http.Header) bool {
	for name := range h {
		if strings.HasPrefix(name, http.TrailerPrefix) {
			return true
		}
	}
	return false
}

func connectionList(lines []string) []string {
	return connectionTokens(http.Header{"Connection": lines})
}

func bodyAllowed(status int) bool {
	return status >= 200 && status != http.StatusNoContent && status != http.StatusNotModified
}

// captured is what is known of an answer so far.
type captured struct {
	status int         // 0: not written yet
	sent   http.Header // the headers when the status was written
	body   bytes.Buffer
	most   int64 // limit of the bytes that are kept in body
	size   int64 // of the body so far, including what is not kept
}

// take records part of the body.
func (c *captured) take(b []byte) {
	c.size += int64(len(b))
	if room := c.most - int64(c.body.Len()); room > 0 {
		c.body.Write(b[:min(room, int64(len(b)))])
	}
}

// length returns the Content-Length that the handler has set, or -1.
func (c *captured) length() int64 {
	n, err := strconv.ParseInt(c.sent.Get("Content-Length"), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// whole reports whether the whole body was captured.
func (c *captured) whole() bool { return c.size == int64(c.body.Len()) }

// cut reports whether the handler wrote less than its Content-Length.
func (c *captured) cut() bool {
	n := c.length()
	return n >= 0 && bodyAllowed(c.status) && c.size < n
}
