package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/onced/onced/fsm"
)

// A segment and a list have the same envelope: a magic, the version (1 byte), the payload, and
// the CRC32C of all that (4 bytes, big-endian). Later versions must keep the envelope, so that
// this one can tell them from damage.
const (
	segmentMagic = "oncedSEGM"
	baseMagic    = "oncedBASE"
	version      = 1
)

// maxObject limits a segment, also when it is decompressed, and a list.
const maxObject = 64 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendHeader(b []byte, magic string) []byte {
	return append(append(b, magic...), version)
}

func appendChecksum(object []byte) []byte {
	return binary.BigEndian.AppendUint32(object, crc32.Checksum(object, castagnoli))
}

// readPayload reads a whole object, and checks its envelope.
func readPayload(r io.Reader, magic string) ([]byte, error) {
	object, err := io.ReadAll(io.LimitReader(r, maxObject+1))
	if err != nil {
		return nil, err
	}
	end := len(object) - crc32.Size
	switch {
	case len(object) > maxObject:
		return nil, damaged("it has more than %d MiB", maxObject>>20)
	case end <= len(magic):
		return nil, damaged("it has only %d bytes", len(object))
	case !bytes.HasPrefix(object, []byte(magic)):
		return nil, damaged("it does not begin with %s", magic)
	case crc32.Checksum(object[:end], castagnoli) != binary.BigEndian.Uint32(object[end:]):
		return nil, damaged("its checksum is wrong")
	case object[len(magic)] != version:
		return nil, fmt.Errorf("%w: it has version %d, and this onced reads version %d", fsm.ErrUnknownFormat, object[len(magic)], version)
	}
	return object[len(magic)+1 : end], nil
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", fsm.ErrDamaged, fmt.Sprintf(format, args...))
}
