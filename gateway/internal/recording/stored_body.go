package recording

import (
	"encoding/base64"
	"encoding/hex"
	"io"
	"unicode/utf8"
)

// storedBody is a body that may still have the encoding of its record. It is decoded in pieces while
// it is sent, so that a large body is in memory only once.
type storedBody struct {
	data   []byte
	decode pieceDecoder // nil: data is the body itself
	length int64        // of the decoded body
}

// pieceDecoder decodes the start of src into dst, and returns how many bytes it has written and what is left of src.
type pieceDecoder func(dst *copyBuffer, src []byte) (n int, rest []byte, ok bool)

var decodeBuffers BufferPool

func newPlainBody(b []byte) storedBody { return storedBody{data: b, length: int64(len(b))} }

// newEncodedBody checks all of data first, because a response cannot be refused once a part of it is sent.
func newEncodedBody(data []byte, decode pieceDecoder) (body storedBody, ok bool) {
	buf := decodeBuffers.Get()
	defer decodeBuffers.Put(buf)
	body = storedBody{data: data, decode: decode}
	for n := 0; len(data) > 0; body.length += int64(n) {
		if n, data, ok = decode((*copyBuffer)(buf), data); !ok {
			return storedBody{}, false
		}
	}
	return body, utf8.Valid(body.data)
}

// WriteTo implements io.WriterTo.
func (b storedBody) WriteTo(w io.Writer) (written int64, err error) {
	if b.decode == nil && len(b.data) > 0 {
		n, err := w.Write(b.data)
		return int64(n), err
	}
	buf := decodeBuffers.Get()
	defer decodeBuffers.Put(buf)
	for n, rest := 0, b.data; len(rest) > 0 && err == nil; written += int64(n) {
		n, rest, _ = b.decode((*copyBuffer)(buf), rest)
		n, err = w.Write(buf[:n])
	}
	return written, err
}

// newReader returns the body for a reader that pulls it.
func (b storedBody) newReader() io.Reader { return &storedBodyReader{rest: b.data, decode: b.decode} }

type storedBodyReader struct {
	piece, rest []byte
	decode      pieceDecoder
	buf         copyBuffer
}

func (r *storedBodyReader) Read(p []byte) (n int, err error) {
	switch {
	case len(r.piece) > 0:
	case len(r.rest) == 0:
		return 0, io.EOF
	case r.decode == nil:
		r.piece, r.rest = r.rest, nil
	default:
		n, r.rest, _ = r.decode(&r.buf, r.rest)
		r.piece = r.buf[:n]
	}
	n = copy(p, r.piece)
	r.piece = r.piece[n:]
	return n, nil
}

// decodeBase64Piece is the pieceDecoder of base64 without spaces.
func decodeBase64Piece(dst *copyBuffer, src []byte) (n int, rest []byte, ok bool) {
	end := min(len(src), len(dst)/3*4)
	n, err := base64.StdEncoding.Decode(dst[:], src[:end])
	// The library skips line breaks, and cannot know that padding is not at the end.
	return n, src[end:], err == nil && base64.StdEncoding.EncodedLen(n) == end && (end == len(src) || n%3 == 0)
}

// unescapedBytes has the character that each short escape of JSON stands for.
var unescapedBytes = [256]byte{'"': '"', '\\': '\\', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// decodeTextPiece is the pieceDecoder of a JSON string without its quotes. It knows only the escapes that
// appendJSONString writes.
func decodeTextPiece(dst *copyBuffer, src []byte) (n int, rest []byte, ok bool) {
	i := 0
	for ; i < len(src) && n < len(dst); i, n = i+1, n+1 {
		c := src[i]
		if dst[n] = c; quotedWidths[c] == 1 {
			continue
		}

		switch escape := src[i+1:]; {
		case c != '\\' || len(escape) == 0:
			return 0, nil, false
		case unescapedBytes[escape[0]] != 0:
			dst[n], i = unescapedBytes[escape[0]], i+1
		case len(escape) >= 5 && string(escape[:3]) == "u00":
			if _, err := hex.Decode(dst[n:n+1], escape[3:5]); err != nil || dst[n] >= utf8.RuneSelf {
				return 0, nil, false
			}
			i += 5
		default:
			return 0, nil, false
		}
	}
	return n, src[i:], true
}

// quotedWidths has the length of each byte of valid UTF-8 in a JSON string.
var quotedWidths = func() (widths [256]uint8) {
	for c := range widths {
		widths[c] = 1
		if c < utf8.RuneSelf {
			widths[c] = uint8(len(appendJSONString(nil, []byte{byte(c)})) - len(`""`))
		}
	}
	return widths
}()

// escapedLength returns the length of text in a JSON string, without the quotes.
func escapedLength(text []byte) (n int) {
	for _, c := range text {
		n += int(quotedWidths[c])
	}
	return n
}
