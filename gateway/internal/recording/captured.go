package recording

import (
	"net/http"
	"slices"
	"strconv"
)

// Captured is what is known of a response so far.
type Captured struct {
	Status   int         // 0: not written yet
	Sent     http.Header // the headers when the status was written
	HopByHop http.Header // what a proxy has removed from them, if the outcome depends on it
	body     capturedBody
	MaxBody  int64 // limit of the bytes that are kept in body
	Size     int64 // of the body so far, including what is not kept
}

// AppendBody records part of the body.
func (c *Captured) AppendBody(b []byte) {
	c.Size += int64(len(b))
	if free := c.MaxBody - c.body.length; free > 0 {
		c.body.add(b[:min(free, int64(len(b)))], min(c.contentLength(), c.MaxBody))
	}
}

// contentLength returns the Content-Length that the handler has set, or -1.
func (c *Captured) contentLength() int64 {
	n, err := strconv.ParseInt(c.Sent.Get("Content-Length"), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// KeptBody returns the part of the body that is kept, which is at most MaxBody bytes.
func (c *Captured) KeptBody() []byte { return c.body.bytes() }

// HasWholeBody reports whether all of the body so far is kept.
func (c *Captured) HasWholeBody() bool { return c.Size == c.body.length }

// IsTruncated reports whether the handler wrote less than its Content-Length.
func (c *Captured) IsTruncated() bool {
	n := c.contentLength()
	return n >= 0 && StatusAllowsBody(c.Status) && c.Size < n
}

// StatusAllowsBody reports whether a response with this status may have a body.
func StatusAllowsBody(status int) bool {
	return status >= 200 && status != http.StatusNoContent && status != http.StatusNotModified
}

// maxBodyBlock is the largest block that a capturedBody adds when it does not know its length.
const maxBodyBlock = 32 << 10

// capturedBody collects a body in blocks. A buffer that doubles would hold up to twice the body.
type capturedBody struct {
	full   [][]byte
	last   []byte
	length int64
}

// add appends b. expected is the length that the whole body has been announced with, or -1.
func (c *capturedBody) add(b []byte, expected int64) {
	fits := min(len(b), cap(c.last)-len(c.last))
	c.last, c.length = append(c.last, b[:fits]...), c.length+int64(fits)
	if b = b[fits:]; len(b) == 0 {
		return
	}

	if c.last != nil {
		c.full = append(c.full, c.last)
	}
	size := max(int64(len(b)), expected-c.length, min(c.length, maxBodyBlock))
	c.last, c.length = append(make([]byte, 0, size), b...), c.length+int64(len(b))
}

// bytes returns the body so far. Its blocks are joined only once.
func (c *capturedBody) bytes() []byte {
	if c.full != nil {
		c.last, c.full = slices.Concat(append(c.full, c.last)...), nil
	}
	return c.last
}
