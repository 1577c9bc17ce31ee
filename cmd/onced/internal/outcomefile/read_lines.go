package outcomefile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/onced/onced/internal/textfile"
)

// maxRowBytes is the size of the largest row in bytes.
const maxRowBytes = 2 << 20

var errLongRow = errors.New("the row is longer than 2 MiB (is a quote not closed?)")

// lineReader is the text of a file. A Read never goes past the end of a line, so parsers with
// buffers of their own can alternate.
type lineReader struct {
	in           *bufio.Reader
	rest         []byte // taken from in, and not yet read
	lines        int    // line ends that were read
	rowBytesLeft int    // bytes that the current row may still take
	withinLine   bool   // in has returned only a part of its current line
}

func newLineReader(r io.Reader) (*lineReader, error) {
	in := bufio.NewReader(textfile.NewReader(r))
	head, err := in.Peek(in.Size())
	if isWorkbookOrArchive(head) {
		return nil, errors.New("the file is a workbook or an archive: save it as CSV UTF-8, or unpack it")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	if i := bytes.IndexAny(head, "\r\n"); i >= 0 && i+1 < len(head) &&
		!bytes.HasPrefix(bytes.TrimLeft(head[i:], "\r"), []byte("\n")) {
		isCR := runes.Predicate(func(r rune) bool { return r == '\r' })
		in = bufio.NewReader(transform.NewReader(in, runes.If(isCR, runes.Map(func(rune) rune { return '\n' }), nil)))
	}
	return &lineReader{in: in}, nil
}

// isWorkbookOrArchive knows zip and xlsx, xls, and gzip by their first bytes.
func isWorkbookOrArchive(head []byte) bool {
	return slices.ContainsFunc([]string{"PK\x03\x04", "\xd0\xcf\x11\xe0", "\x1f\x8b"}, func(magic string) bool {
		return bytes.HasPrefix(head, []byte(magic))
	})
}

func (r *lineReader) Read(p []byte) (n int, err error) {
	if len(r.rest) == 0 {
		if r.rest, err = r.readToLineEnd(); len(r.rest) == 0 {
			return 0, err
		}
	}
	if r.rowBytesLeft <= 0 {
		return 0, errLongRow
	}
	n = copy(p, r.rest[:min(len(r.rest), r.rowBytesLeft)])
	r.rest, r.rowBytesLeft = r.rest[n:], r.rowBytesLeft-n
	r.lines += bytes.Count(p[:n], []byte("\n"))
	return n, nil
}

// readToLineEnd returns the rest of a line, or as much as the buffer holds. A line loses the byte order
// mark that joining two files leaves at its start, which would silently change its first cell.
func (r *lineReader) readToLineEnd() ([]byte, error) {
	part, err := r.in.ReadSlice('\n')
	if !r.withinLine {
		part = bytes.TrimLeft(part, "\ufeff")
	}
	r.withinLine = errors.Is(err, bufio.ErrBufferFull)
	return part, err
}

// peekLine begins a row, and returns its first line. At errLongRow that is only the beginning.
func (r *lineReader) peekLine() ([]byte, error) {
	r.rowBytesLeft, r.rest = maxRowBytes, slices.Clip(r.rest) // it may lie in the buffer of r.in
	for !bytes.HasSuffix(r.rest, []byte("\n")) && len(r.rest) <= maxRowBytes {
		part, err := r.readToLineEnd()
		r.rest = append(r.rest, part...)
		if errors.Is(err, io.EOF) && len(r.rest) > 0 {
			break
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
	}
	if len(r.rest) > maxRowBytes {
		return r.rest, errLongRow
	}
	return r.rest, nil
}

// skipLine drops the line that peekLine has returned.
func (r *lineReader) skipLine() { r.rest, r.lines = nil, r.lines+1 }
