package backup

import (
	"bufio"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/onced/onced/fsm"
)

// Compression says how a backup is written. The zero value is None.
type Compression string

// The compressions that backups are written with.
const (
	None Compression = "none"
	Zstd Compression = "zstd"
)

// ParseCompression parses the value of a flag.
func ParseCompression(s string) (Compression, error) {
	if c := Compression(s); c == None || c == Zstd {
		return c, nil
	}
	return "", fmt.Errorf("%q: use %s or %s", s, None, Zstd)
}

// Suffix returns what the name of such a file ends with, after .onced.
func (c Compression) Suffix() string {
	if c == Zstd {
		return ".zst"
	}
	return ""
}

// writeCompressed compresses what fill writes.
func (c Compression) writeCompressed(to io.Writer, fill func(io.Writer) error) error {
	if c != Zstd {
		return fill(to)
	}
	z, err := zstd.NewWriter(to, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err == nil {
		err = fill(z)
	}
	if err != nil {
		return err
	}
	return z.Close()
}

// WrappedError says that another program must open a file first. The backup in it may be
// whole, and an older one would forget more keys.
type WrappedError struct{ How, Command string }

func (e *WrappedError) Error() string {
	return fmt.Sprintf("it is %s: pipe the output of %s into this command, with - as the file", e.How, e.Command)
}

var unsupportedFormats = []struct {
	offset int
	magic  string
	WrappedError
}{
	{0, "\x04\x22\x4d\x18", WrappedError{"compressed with lz4", "lz4 -dc"}},
	{0, "PK\x03\x04", WrappedError{"compressed in a zip archive", "funzip"}},
	{257, "ustar", WrappedError{"a tar archive", "tar -xOf FILE"}},
	{0, "age-encryption.org/", WrappedError{"encrypted", "age --decrypt"}},
	{0, "-----BEGIN AGE", WrappedError{"encrypted", "age --decrypt"}},
	{0, "-----BEGIN PGP", WrappedError{"encrypted", "gpg --decrypt"}},
	{0, "\x84\x5e\x03", WrappedError{"encrypted", "gpg --decrypt"}},
	{0, "\x85\x01", WrappedError{"encrypted", "gpg --decrypt"}},
	{0, "\x85\x02", WrappedError{"encrypted", "gpg --decrypt"}},
	{0, "\x8c\x0d\x04", WrappedError{"encrypted", "gpg --decrypt"}},
	{0, "Salted__", WrappedError{"encrypted", "openssl enc -d"}},
}

// maxCompressionLayers allows for a compressed backup that a backup program compressed again.
const maxCompressionLayers = 3

// Unpack returns the backup in r, which may be compressed with zstd, gzip, bzip2 or xz.
func Unpack(r io.Reader) (io.Reader, error) {
	for range maxCompressionLayers {
		in := bufio.NewReaderSize(r, 256<<10)
		begin, err := in.Peek(512)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}

		has := func(offset int, magic string) bool {
			return strings.HasPrefix(string(begin[min(offset, len(begin)):]), magic)
		}
		switch {
		case has(0, "oncedSNAP"):
			return in, nil
		case has(0, "\x28\xb5\x2f\xfd"), has(1, "\x2a\x4d\x18"): // pzstd begins with a frame to skip
			r, err = zstd.NewReader(in, zstd.WithDecoderConcurrency(1)) // no goroutines, so nothing to close
		case has(0, "\x1f\x8b"):
			r, err = gzip.NewReader(in)
		case has(0, "BZh"):
			r, err = bzip2.NewReader(in), nil
		case has(0, "\xfd7zXZ\x00"):
			r, err = xz.NewReader(in)
		default:
			for _, w := range unsupportedFormats {
				if has(w.offset, w.magic) {
					return nil, &w.WrappedError
				}
			}
			return in, nil
		}
		if err != nil {
			return nil, wrapDecompressError(err)
		}
		r = errorsAsDamageReader{r}
	}
	return r, nil
}

// errorsAsDamageReader reports the errors of a decompressor as damage.
type errorsAsDamageReader struct{ io.Reader }

func (r errorsAsDamageReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = wrapDecompressError(err)
	}
	return n, err
}

func wrapDecompressError(err error) error {
	return fmt.Errorf("%w: it cannot be decompressed: %w", fsm.ErrDamaged, err)
}
