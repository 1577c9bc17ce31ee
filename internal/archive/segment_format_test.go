package archive

import (
	"bytes"
	"errors"
	"hash/crc32"
	"reflect"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestSegmentUnderTheWrongNameCountsAsDamaged(t *testing.T) {
	t.Parallel()
	var memory targettest.Memory
	name := sampleSegment.Name()
	name.ClusterID = "01d"
	memory.Set(name.String(), sampleSegment.Encode())
	if _, err := GetSegment(t.Context(), &memory, name); !errors.Is(err, fsm.ErrDamaged) || !strings.Contains(err.Error(), name.String()) {
		t.Errorf("reading a segment stored under another cluster's name: err = %v, want ErrDamaged with that name", err)
	}
}

// The input is the payload before or after its compression, so that it gets past the checksum.
func FuzzDecodeSegment(f *testing.F) {
	var e segmentEncoder
	object := e.encode(sampleSegment)
	f.Add(e.plain, true)
	f.Add(object[len(segmentMagic)+1:len(object)-crc32.Size], false)
	f.Fuzz(func(t *testing.T, payload []byte, compress bool) {
		if compress {
			//lint:ignore SA1019 Archive format 1 is S2.
			payload = s2.Encode(nil, payload)
		}
		s, err := DecodeSegment(wrapWithMagicAndChecksum(segmentMagic, payload))
		if err != nil {
			if !errors.Is(err, fsm.ErrDamaged) {
				t.Errorf("decoding an invalid segment: err = %v, want ErrDamaged", err)
			}
			return
		}
		again, err := DecodeSegment(bytes.NewReader(s.Encode()))
		if name := s.Name(); err != nil || !reflect.DeepEqual(again, s) || name.First == 0 || name.Last-name.First != uint64(len(s.Entries)-1) {
			t.Errorf("the segment %+v, encoded and decoded, is %+v, %v; "+
				"want it unchanged, with consecutive indexes above 0", s, again, err)
		}
	})
}
