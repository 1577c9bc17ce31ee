// Package textfile decodes every text file that people write or export, such as settings, tokens and tables.
//
// A file is UTF-8, or UTF-16 with a byte order mark, which PowerShell writes. The result is UTF-8 without
// the leading mark. No character is ever replaced. Bytes that are not UTF-8 stay as they are, because they
// do no harm in a comment or an unused column: each parser refuses them where they matter.
package textfile

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	errBeginsWithNUL = errors.New("the text has NUL bytes, as UTF-32 has, or UTF-16 without a byte order mark: save it as UTF-8")
	errDamagedUTF16  = errors.New("the text is damaged UTF-16, with half of a character: export it again, as UTF-8")
	errZeroedBlock   = errors.New("the text is damaged by a block of NUL bytes, as a crash leaves one: export or copy it again")
)

// zeroedBlockNULs is how many NUL characters a lost sector of 512 bytes leaves in UTF-16. Such a gap can hide
// rows of a ledger, and join the rest of two others into a valid one.
const zeroedBlockNULs = 256

// Read returns the decoded text of a file.
func Read(name string) ([]byte, error) {
	saved, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	text, err := Decode(saved)
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: name, Err: err}
	}
	return text, nil
}

// Decode returns the decoded text of a file's content. With an error, it returns the content unchanged.
func Decode(saved []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(saved)))
	if err != nil {
		return saved, err
	}
	return text, nil
}

// NewReader decodes a file of any size. It returns the text up to any damage, and then an error.
func NewReader(saved io.Reader) io.Reader {
	return transform.NewReader(saved, &strictDecoder{Transformer: unicode.BOMOverride(transform.Nop)})
}

// strictDecoder fails where the library would return another text than the one that was saved.
type strictDecoder struct {
	transform.Transformer
	decodedBytes int
	trailingNULs int // at the end of the text so far
}

func (d *strictDecoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	written, read, err = d.Transformer.Transform(dst, src, atEOF)
	text := dst[:written]

	// A single later NUL is left to the parser: some tools end a PEM file with one.
	if d.decodedBytes < 2 && slices.Contains(text[:min(written, 2-d.decodedBytes)], 0) {
		return 0, 0, errBeginsWithNUL
	}
	d.decodedBytes += written

	for at, b := range text {
		if b != 0 {
			d.trailingNULs = 0
		} else if d.trailingNULs++; d.trailingNULs == zeroedBlockNULs {
			text, err = text[:at], errZeroedBlock
			break
		}
	}

	// The library reports no damage, but puts U+FFFD in its place.
	if at := bytes.Index(text, []byte("\ufffd")); at >= 0 && !encodesBackTo(dst[:written], src[:read]) {
		return at, read, errDamagedUTF16
	}
	return len(text), read, err
}

// encodesBackTo reports whether saved, after any byte order mark, is an exact encoding of text.
func encodesBackTo(text, saved []byte) bool {
	return bytes.HasSuffix(saved, text) ||
		slices.ContainsFunc([]unicode.Endianness{unicode.LittleEndian, unicode.BigEndian}, func(order unicode.Endianness) bool {
			encoded, err := unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().Bytes(text)
			return err == nil && bytes.HasSuffix(saved, encoded)
		})
}
