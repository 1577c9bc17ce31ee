package outcomefile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
)

// maxRow is the size of the largest row in bytes.
const maxRow = 2 << 20

var errLongRow = errors.New("the row is longer than 2 MiB (is a quote not closed?)")

// source is the text of a file. A Read never goes past the end of a line, so parsers with
// buffers of their own can take turns.
type source struct {
	in    *bufio.Reader
	rest  []byte // taken from in, and not yet read
	lines int    // line ends that were read
	room  int    // bytes that the current row may still take
}

func newSource(r io.Reader) (*source, error) {
	in := bufio.NewReader(r)
	through := func(t transform.Transformer) { in = bufio.NewReader(transform.NewReader(in, t)) }
	head, err := in.Peek(4)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case bytes.HasPrefix(head, []byte("\ufeff")):
		_, _ = in.Discard(3)
	case len(head) < 4:
	case string(head) == "PK\x03\x04" || string(head) == "\xd0\xcf\x11\xe0" || string(head[:2]) == "\x1f\x8b":
		return nil, errors.New("the file is a workbook or an archive: save it as CSV UTF-8, or unpack it")
	case string(head[:2]) == "\xff\xfe" || head[1] == 0:
		through(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder())
	case string(head[:2]) == "\xfe\xff" || head[0] == 0:
		through(unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewDecoder())
	}
	if head, err = in.Peek(in.Size()); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if i := bytes.IndexAny(head, "\r\n"); i >= 0 && i+1 < len(head) && !bytes.HasPrefix(bytes.TrimLeft(head[i:], "\r"), []byte("\n")) {
		through(runes.If(runes.Predicate(func(r rune) bool { return r == '\r' }), runes.Map(func(rune) rune { return '\n' }), nil))
	}
	return &source{in: in}, nil
}

func (s *source) Read(p []byte) (n int, err error) {
	if len(s.rest) == 0 {
		if s.rest, err = s.in.ReadSlice('\n'); len(s.rest) == 0 {
			return 0, err
		}
	}
	if s.room <= 0 {
		return 0, errLongRow
	}
	n = copy(p, s.rest[:min(len(s.rest), s.room)])
	s.rest, s.room = s.rest[n:], s.room-n
	s.lines += bytes.Count(p[:n], []byte("\n"))
	return n, nil
}

// peek begins a row, and returns its first line. At errLongRow that is only the beginning.
func (s *source) peek() ([]byte, error) {
	s.room, s.rest = maxRow, slices.Clip(s.rest) // it may lie in the buffer of s.in
	for !bytes.HasSuffix(s.rest, []byte("\n")) && len(s.rest) <= maxRow {
		part, err := s.in.ReadSlice('\n')
		s.rest = append(s.rest, part...)
		if errors.Is(err, io.EOF) && len(s.rest) > 0 {
			break
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
	}
	if len(s.rest) > maxRow {
		return s.rest, errLongRow
	}
	return s.rest, nil
}

// skip drops the line that peek has returned.
func (s *source) skip() { s.rest, s.lines = nil, s.lines+1 }
