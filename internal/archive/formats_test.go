package archive

import (
	"bytes"
	"errors"
	"hash/crc32"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/s2"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive/target/targettest"
)

const sampleTime = fsm.Time(1798500338679105)

var (
	sampleSHA256  = strings.Repeat("0123456789abcdef", 4)
	sampleSegment = &Segment{Owner: testOwner, Time: sampleTime, StateHash: 1<<64 - 1, Entries: []raft.Log{
		{Index: 7, Term: 2, Type: raft.LogNoop, Data: []byte{}},
		{Index: 8, Term: 3, Type: raft.LogCommand, Data: []byte("entry")},
	}}
	sampleBase = &Base{
		ClusterID: testOwner.ClusterID, Instance: testOwner.Instance, NodeID: "n1", Index: 6, Time: sampleTime, StateHash: 1<<64 - 1, Records: 2, Level: 6, Format: 1,
		Files: []File{{Name: "000004.sst", Size: 9, SHA256: sampleSHA256, Stamp: "1/4"}, {Name: "MANIFEST-000001", SHA256: sampleSHA256}},
	}
	sampleNames = map[string]Name{
		"c0ffee/a1/segments/00000000000000000007-00000000000000000008-20261228T232538.679105Z": sampleSegment.Name(),
		"c0ffee/a1/bases/00000000000000000006-20261228T232538.679105Z":                         sampleBase.Name(),
		"c0ffee/a1/files/" + sampleSHA256:                                                      testOwner.File(sampleSHA256),
	}
)

func wrapInEnvelope(magic string, payload []byte) *bytes.Reader {
	return bytes.NewReader(appendChecksum(append(appendMagicAndVersion(nil, magic), payload...)))
}

func TestNames(t *testing.T) {
	t.Parallel()
	for text, name := range sampleNames {
		if got, ok := ParseName(text); !ok || got != name || name.String() != text {
			t.Errorf("%s is parsed as %+v, and %+v is formatted as %s; want each to give the other",
				text, got, name, name.String())
		}
	}
	for _, text := range []string{
		"", "c0ffee/a1/files/abc", "c0ffee/../files/" + sampleSHA256, "c0ffee/a1/bases/6-20261228T232538.679105Z",
		"c0ffee/a1/segments/00000000000000000009-00000000000000000008-20261228T232538.679105Z",
	} {
		if name, ok := ParseName(text); ok {
			t.Errorf("the invalid name %q is parsed as %+v, want it rejected", text, name)
		}
	}
}

func TestEveryChangeOfAnObjectIsDamageButANewVersion(t *testing.T) {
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

func TestAnObjectUnderAnotherNameIsDamage(t *testing.T) {
	t.Parallel()
	var memory targettest.Memory
	name := sampleSegment.Name()
	name.ClusterID = "01d"
	memory.Set(name.String(), sampleSegment.Encode())
	if _, err := GetSegment(t.Context(), &memory, name); !errors.Is(err, fsm.ErrDamaged) || !strings.Contains(err.Error(), name.String()) {
		t.Errorf("reading a segment stored under another cluster's name: err = %v, want ErrDamaged with that name", err)
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	data, _ := filepath.Abs("data")
	for _, c := range []struct{ url, keep, baseEvery, dataDir, refusal string }{
		{"data", "", "", "data", "is in --data-dir"},
		{"data/archive", "", "", data, "is in --data-dir"},
		{"file://" + data + "/x/../y", "", "", "data/", "is in --data-dir"},
		{"archive", "", "", "", "needs --data-dir"},
		{"s3:/bucket", "", "", "data", "--archive: the archive's URL is not valid"},
		{"archive", "59m", "", "data", "--archive-keep"},
		{"archive", "48", "", "data", "--archive-keep"},
		{"archive", "", "0s", "data", "ONCED_ARCHIVE_BASE_EVERY"},
		{"archive", "5s", "1s", "data", ""},
	} {
		_, err := ParseSettings(c.url, c.keep, c.baseEvery, c.dataDir)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("ParseSettings(%+v): err = %v, want the refusal %q (empty means none)", c, err, c.refusal)
		}
	}
	s, err := ParseSettings("data-archive", DefaultKeep, "", "data")
	if err != nil || s.Keep != defaultKeep || s.BaseEvery != time.Hour || s.Target.String() != data+"-archive" {
		t.Errorf("settings for a directory beside the data = %+v, %v; want its absolute path and the defaults", s, err)
	}
	if s, err := ParseSettings("", DefaultKeep, "", ""); s != nil || err != nil {
		t.Errorf("settings without a URL = %+v, %v; want nil and no error", s, err)
	}
}

func FuzzParseName(f *testing.F) {
	for text := range sampleNames {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name, ok := ParseName(text)
		if ok && (name.String() != text || !filepath.IsLocal(text) || name.First > name.Last) {
			t.Errorf("%q is accepted as %+v, want only canonical local names with their indexes in order", text, name)
		}
	})
}

// The input is the payload before or after its compression, so that it gets past the checksum.
func FuzzDecodeSegment(f *testing.F) {
	var e segmentEncoder
	object := e.encode(sampleSegment)
	f.Add(e.plain, true)
	f.Add(object[len(segmentMagic)+1:len(object)-crc32.Size], false)
	f.Fuzz(func(t *testing.T, payload []byte, compress bool) {
		if compress {
			payload = s2.Encode(nil, payload)
		}
		s, err := DecodeSegment(wrapInEnvelope(segmentMagic, payload))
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

// The input is the payload, so that it gets past the checksum.
func FuzzDecodeBase(f *testing.F) {
	object := sampleBase.Encode()
	payload := object[len(baseMagic)+1 : len(object)-crc32.Size]
	f.Add(payload)
	f.Add(bytes.Replace(payload, []byte("000004.sst"), []byte("../4.sst"), 1))
	f.Add(bytes.Replace(payload, []byte("000004.sst"), []byte("MANIFEST-000001"), 1))
	f.Add(bytes.ReplaceAll(payload, []byte(`"size":`), []byte(`"size":900000000000000000`)))
	f.Fuzz(func(t *testing.T, payload []byte) {
		b, err := DecodeBase(wrapInEnvelope(baseMagic, payload))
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
