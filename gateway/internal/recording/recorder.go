package recording

import (
	"encoding/json/jsontext"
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

// minBufferedBody is how many bytes of a body are held back until the key is settled, even if fewer are recorded.
const minBufferedBody = 64 << 10

// Recorder is the http.ResponseWriter of a guarded handler. It captures the response for the
// record, and holds back its end until the key is settled, so that a caller who has the whole response
// can rely on it. Each guarded request has one.
//
// It begins by buffering, and sends only 1xx responses. It starts streaming if the response is larger than
// maxBuffered, has the Content-Type of a stream, or goes on for flushDelay after a flush. The end still
// waits for the settlement: the last byte of a body with a Content-Length, otherwise the end of the
// chunks. The response to a webhook (withheld) is never streamed. SendRestOfResponse sends what is left.
//
// The handler's goroutine writes to it, and so does the timer of a delayed flush; mu keeps the two apart.
// The handler is done with it when it has returned (CancelDelayedFlush), or, in a middleware, has flushed
// a whole response (sealed). Only then do other goroutines use it, without the lock. A handler
// that works on after sealing may still change header, so nothing else reads that field any more.
//
// If the caller disconnects or reads too slowly, it loses the response, but the outcome is still
// recorded: the handler's writes do not fail for that.
type Recorder struct {
	Captured
	w            http.ResponseWriter
	maxBuffered  int64         // limit of the bytes that are held back
	writeTimeout time.Duration // timeout of each write to the caller
	middleware   bool          // see Options
	withheld     bool          // see Options

	outer      http.Header // the headers that outer handlers have set
	header     http.Header
	head       http.Header // header when the status was written; sent is the handler's part of it
	echoedMark string      // the response's GuardHeader
	ttl        string      // the response's Onced-TTL header
	streaming  bool        // the status and the body so far have been sent to the caller
	unsent     storedBody  // the last byte of a body that is otherwise sent, or all of it after ShareBodyWith
	callerGone bool

	mu       sync.Mutex  // keeps Write, Flush and the delayed flush apart
	delayed  *time.Timer // the flush that is put off; nil: there was none
	ended    bool        // the handler has returned
	panicked any         // the panic of the delayed flush

	sealed   bool          // the handler has flushed its whole response, and changes nothing any more
	complete chan struct{} // closed when sealed is set
}

// Options say how much of a response is kept, and how it is sent.
type Options struct {
	MaxRecorded  int64         // how many bytes of a body its record can have; at least so many are held back
	MaxInspected int64         // how many bytes of a body are needed to decide the outcome
	WriteTimeout time.Duration // of each write to the caller
	// Middleware means that the handler expects what net/http does: it sees the headers of
	// outer handlers, and a missing Content-Type is detected.
	Middleware bool
	// Withheld means that not even the status is sent before the settlement. A body that is
	// too large to be held is dropped.
	Withheld bool
}

// NewRecorder returns a recorder for the caller behind w.
func NewRecorder(w http.ResponseWriter, o Options) *Recorder {
	maxBuffered := max(o.MaxRecorded, minBufferedBody)
	r := &Recorder{
		w:            w,
		Captured:     Captured{MaxBody: max(o.MaxInspected, maxBuffered)},
		maxBuffered:  maxBuffered,
		writeTimeout: o.WriteTimeout,
		middleware:   o.Middleware,
		withheld:     o.Withheld,
		header:       http.Header{},
	}
	if o.Middleware {
		r.outer, r.header, r.complete = w.Header().Clone(), w.Header().Clone(), make(chan struct{})
	}
	return r
}

// WhenSealed returns a channel that is closed once a middleware's handler has flushed its whole response.
func (r *Recorder) WhenSealed() <-chan struct{} { return r.complete }

// IsSealed reports whether the handler has flushed its whole response. It may still be running.
func (r *Recorder) IsSealed() bool { return r.sealed }

// IsStreaming reports whether the status and the body so far have been sent to the caller.
func (r *Recorder) IsStreaming() bool { return r.streaming }

// EchoedMark returns the GuardHeader of the response, which the caller does not get.
func (r *Recorder) EchoedMark() string { return r.echoedMark }

// RequestedTTL returns the TTLHeader of the response, which the caller does not get.
func (r *Recorder) RequestedTTL() string { return r.ttl }

// FinalTrailers returns the trailers of the response. A handler that has sealed its response
// has none, and may still be writing to its headers.
func (r *Recorder) FinalTrailers() http.Header {
	if r.sealed {
		return nil
	}
	return ExtractTrailers(r.head, r.header)
}

// SuggestRetryAfter adds Retry-After to a response whose handler has written its status without that header.
func (r *Recorder) SuggestRetryAfter(pause time.Duration) {
	if r.head != nil && r.head.Get("Retry-After") == "" {
		r.head.Set("Retry-After", strconv.Itoa(int(pause.Seconds())))
	}
}

// SetWriteDeadline is for http.ResponseController. There is no Unwrap, because a handler
// could use it to bypass the recorder.
func (r *Recorder) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetWriteDeadline(t)
}

// SetReadDeadline is for http.ResponseController. The body has been read already.
func (r *Recorder) SetReadDeadline(time.Time) error { return nil }

// EnableFullDuplex is for http.ResponseController. The body can be read at any time.
func (r *Recorder) EnableFullDuplex() error { return nil }

// Header returns the handler's headers. They are sent with the status.
func (r *Recorder) Header() http.Header { return r.header }

// WriteHeader stores the status. Informational responses are sent at once.
func (r *Recorder) WriteHeader(status int) {
	if r.Status != 0 {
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

	r.Status = status
	r.ttl, r.echoedMark = r.header.Get(TTLHeader), r.header.Get(GuardHeader)
	for _, name := range []string{TTLHeader, GuardHeader, "Onced-Outcome"} {
		delete(r.header, name)
	}

	r.head = r.header.Clone()
	r.Sent = WithoutOuterHandlerHeaders(r.head, r.outer)
	if IsStreamingContentType(r.Sent) || r.contentLength() > r.maxBuffered {
		r.startStreaming()
	}
}

// SniffContentType detects a missing Content-Type from the body so far, as net/http does.
func (r *Recorder) SniffContentType() {
	_, typed := r.head["Content-Type"]
	if r.middleware && !r.streaming && !typed && r.Sent.Get("Content-Encoding") == "" && r.body.length > 0 {
		detected := []string{http.DetectContentType(r.body.bytes())}
		r.head["Content-Type"], r.Sent["Content-Type"] = detected, detected
	}
}

// Write implements http.ResponseWriter.
func (r *Recorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.Status == 0 {
		r.WriteHeader(http.StatusOK)
	}
	if !StatusAllowsBody(r.Status) {
		return 0, http.ErrBodyNotAllowed
	}
	if r.sealed || r.Size == r.contentLength() {
		if len(b) == 0 {
			return 0, nil
		}
		return 0, http.ErrContentLength
	}

	r.AppendBody(b)
	switch {
	case r.streaming:
		r.writeHoldingLastByte(b)
	case r.Size > r.maxBuffered && !r.withheld:
		// The buffer has everything before this part, because maxBuffered is at most MaxBody.
		before := r.body.bytes()[:min(r.body.length, r.Size-int64(len(b)))]
		r.sendHeaders()
		r.writeToCaller(newPlainBody(before))
		r.writeHoldingLastByte(b)
	}
	return len(b), nil
}

// Flush sends everything so far, after flushDelay if nothing is sent yet. A whole response
// is settled first, without waiting for the handler to return.
func (r *Recorder) Flush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Status == 0 {
		r.WriteHeader(http.StatusOK)
	}
	if r.sealed {
		return
	}
	if r.middleware && (!StatusAllowsBody(r.Status) || r.Size == r.contentLength()) && len(r.head["Trailer"]) == 0 {
		r.sealed = true
		close(r.complete)
		return
	}
	if r.streaming {
		r.flushToCaller()
	} else if r.delayed == nil {
		r.delayed = time.AfterFunc(flushDelay, r.runDelayedFlush)
	}
}

func (r *Recorder) flushToCaller() {
	r.startStreaming()
	if r.streaming && !r.callerGone {
		_ = http.NewResponseController(r.w).Flush()
	}
}

// runDelayedFlush makes a stream of a response that has not ended in time.
func (r *Recorder) runDelayedFlush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended && !r.sealed {
		defer func() { r.panicked = recover() }() // here it would end the process
		r.flushToCaller()
	}
}

// CancelDelayedFlush is called when the handler has returned. After that no timer touches the recorder.
func (r *Recorder) CancelDelayedFlush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended = true; r.delayed != nil {
		r.delayed.Stop()
	}
	if r.panicked != nil {
		panic(r.panicked)
	}
}

// startStreaming sends what is held back, and stops holding back.
func (r *Recorder) startStreaming() {
	if r.streaming || r.withheld {
		return
	}
	r.sendHeaders()
	r.writeHoldingLastByte(r.body.bytes())
}

func (r *Recorder) sendHeaders() {
	r.SniffContentType()
	r.streaming = true
	h := r.w.Header()
	for name := range r.outer {
		if name != CorrelationHeader {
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
	r.w.WriteHeader(r.Status)
}

// writeHoldingLastByte sends part of the body, but keeps back the last byte if the body is complete.
func (r *Recorder) writeHoldingLastByte(b []byte) {
	if len(b) > 0 && r.contentLength() == r.Size && r.unsent.length == 0 {
		r.unsent = newPlainBody([]byte{b[len(b)-1]})
		b = b[:len(b)-1]
	}
	r.writeToCaller(newPlainBody(b))
}

func (r *Recorder) writeToCaller(b storedBody) {
	if r.callerGone || b.length == 0 {
		return
	}
	rc := http.NewResponseController(r.w)
	_ = rc.SetWriteDeadline(time.Now().Add(r.writeTimeout))
	_, err := b.WriteTo(r.w)
	r.callerGone = err != nil
	_ = rc.SetWriteDeadline(time.Time{})
}

// ShareBodyWith frees a large body once it is in stored, the response for its record. What the caller
// still needs of it is then sent from there.
func (r *Recorder) ShareBodyWith(stored jsontext.Value) {
	if r.Size <= maxBodyBlock || r.withheld {
		return
	}
	if !r.streaming {
		resp := decodeStoredResponseFast(stored)
		if resp == nil {
			return
		}
		r.unsent = resp.body
	}
	r.body = capturedBody{}
}

// SendRestOfResponse sends the rest of the response: what was held back, and the trailers.
func (r *Recorder) SendRestOfResponse() {
	if r.Status == 0 {
		r.WriteHeader(http.StatusOK)
	}
	if r.withheld && !r.HasWholeBody() {
		r.w.Header().Set("Onced-Response-Omitted", "true")
		r.w.WriteHeader(r.Status)
		return
	}
	r.withheld = false
	r.startStreaming()
	r.writeToCaller(r.unsent)
	if r.sealed || len(r.head["Trailer"]) == 0 && !hasTrailers(r.header) {
		return
	}
	if r.delayed != nil {
		r.flushToCaller() // net/http would give a short body a length, and drop trailers that were not announced
	}
	announced := parseHeaderNameList(r.head["Trailer"])
	for name, v := range r.header {
		if strings.HasPrefix(name, http.TrailerPrefix) || slices.Contains(announced, name) {
			r.w.Header()[name] = v
		}
	}
}
