package archive

import (
	"bytes"
	"errors"
	"hash/crc32"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/onced/onced/fsm"
)

// The input is the payload, so that it gets past the checksum.
func FuzzDecodeBase(f *testing.F) {
	object := sampleBase.Encode()
	payload := object[len(baseMagic)+1 : len(object)-crc32.Size]
	f.Add(payload)
	f.Add(bytes.Replace(payload, []byte("000004.sst"), []byte("../4.sst"), 1))
	f.Add(bytes.Replace(payload, []byte("000004.sst"), []byte("MANIFEST-000001"), 1))
	f.Add(bytes.ReplaceAll(payload, []byte(`"size":`), []byte(`"size":900000000000000000`)))

	f.Fuzz(func(t *testing.T, payload []byte) {
		b, err := DecodeBase(wrapWithMagicAndChecksum(baseMagic, payload))
		if err != nil {
			if !errors.Is(err, fsm.ErrDamaged) {
				t.Errorf("decoding an invalid base: err = %v, want ErrDamaged", err)
			}
			return
		}

		again, err := DecodeBase(bytes.NewReader(b.Encode()))
		if err != nil || !reflect.DeepEqual(again, b) || b.Size() < 0 {
			t.Errorf("the base %+v, encoded and decoded, is %+v, %v; want it unchanged, and no negative size",
				b, again, err)
		}

		seen := map[string]bool{}
		for _, file := range b.Files {
			_, named := ParseName(b.Owner().File(file.SHA256).String())
			if !named || seen[file.Name] || !filepath.IsLocal(file.Name) || filepath.Base(file.Name) != file.Name {
				t.Errorf("a base is accepted with the file %+v, which has a bad digest, or a repeated or unsafe name",
					file)
			}
			seen[file.Name] = true
		}
	})
}
