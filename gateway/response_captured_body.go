package gateway

import "slices"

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
