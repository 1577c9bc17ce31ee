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
	segmentMagic  = "oncedSEGM"
	baseMagic     = "oncedBASE"
	formatVersion = 1
)

// maxObjectSize limits a segment, also when it is decompressed, and a list.
const maxObjectSize = 64 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendMagicAndVersion(b []byte, magic string) []byte {
	return append(append(b, magic...), formatVersion)
}

func appendChecksum(object []byte) []byte {
	return binary.BigEndian.AppendUint32(object, crc32.Checksum(object, castagnoli))
}

// readVerifiedPayload reads a whole object, and checks its envelope.
func readVerifiedPayload(r io.Reader, magic string) ([]byte, error) {
	object, err := io.ReadAll(io.LimitReader(r, maxObjectSize+1))
	if err != nil {
		return nil, err
	}
	end := len(object) - crc32.Size
	switch {
	case len(object) > maxObjectSize:
		return nil, newDamagedError("it has more than %d MiB", maxObjectSize>>20)
	case end <= len(magic):
		return nil, newDamagedError("it has only %d bytes", len(object))
	case !bytes.HasPrefix(object, []byte(magic)):
		return nil, newDamagedError("it does not begin with %s", magic)
	case crc32.Checksum(object[:end], castagnoli) != binary.BigEndian.Uint32(object[end:]):
		return nil, newDamagedError("its checksum is wrong")
	case object[len(magic)] != formatVersion:
		return nil, fmt.Errorf("%w: it has version %d, and this onced reads version %d",
			fsm.ErrUnknownFormat, object[len(magic)], formatVersion)
	}
	return object[len(magic)+1 : end], nil
}

func newDamagedError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", fsm.ErrDamaged, fmt.Sprintf(format, args...))
}
