package archive

import (
	"bytes"
	"errors"
	"hash/crc32"
	"reflect"
	"slices"
	"testing"

	"github.com/onced/onced/fsm"
)

func wrapWithMagicAndChecksum(magic string, payload []byte) *bytes.Reader {
	return bytes.NewReader(appendChecksum(append(appendMagicAndVersion(nil, magic), payload...)))
}

func TestDecodingTellsDamagedObjectsFromNewerVersions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		want   any
		object []byte
		decode func([]byte) (any, error)
	}{
		{sampleSegment, sampleSegment.Encode(), func(b []byte) (any, error) { return DecodeSegment(bytes.NewReader(b)) }},
		{sampleBase, sampleBase.Encode(), func(b []byte) (any, error) { return DecodeBase(bytes.NewReader(b)) }},
	} {
		if got, err := c.decode(c.object); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Fatalf("decoding an intact object = %+v, %v; want %+v", got, err, c.want)
		}

		for i := range c.object {
			changed := slices.Clone(c.object)
			changed[i] ^= 1 << (i % 8)
			for _, b := range [][]byte{changed, c.object[:i]} {
				if _, err := c.decode(b); !errors.Is(err, fsm.ErrDamaged) {
					t.Errorf("decoding a %T that is changed or cut at byte %d: err = %v, want ErrDamaged",
						c.want, i, err)
				}
			}
		}

		later := slices.Clone(c.object[:len(c.object)-crc32.Size])
		later[len(baseMagic)]++
		if _, err := c.decode(appendChecksum(later)); !errors.Is(err, fsm.ErrUnknownFormat) {
			t.Errorf("decoding a %T of a later version: err = %v, want ErrUnknownFormat", c.want, err)
		}
	}
}
