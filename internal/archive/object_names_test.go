package archive

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

const sampleTime = fsm.Time(1798500338679105)

var (
	sampleSHA256  = strings.Repeat("0123456789abcdef", 4)
	sampleSegment = &Segment{Owner: testOwner, Time: sampleTime, StateHash: 1<<64 - 1, Entries: []raft.Log{
		{Index: 7, Term: 2, Type: raft.LogNoop, Data: []byte{}},
		{Index: 8, Term: 3, Type: raft.LogCommand, Data: []byte("entry")},
	}}
	sampleBase = &Base{
		ClusterID: testOwner.ClusterID, Instance: testOwner.Instance, NodeID: "n1", Index: 6, Time: sampleTime,
		StateHash: 1<<64 - 1, Records: 2, Level: 6, Format: 1,
		Files: []File{{Name: "000004.sst", Size: 9, SHA256: sampleSHA256, Stamp: "1/4"}, {Name: "MANIFEST-000001", SHA256: sampleSHA256}},
	}
	sampleNames = map[string]Name{
		"c0ffee/a1/segments/00000000000000000007-00000000000000000008-20261228T232538.679105Z": sampleSegment.Name(),
		"c0ffee/a1/bases/00000000000000000006-20261228T232538.679105Z":                         sampleBase.Name(),
		"c0ffee/a1/files/" + sampleSHA256:                                                      testOwner.File(sampleSHA256),
	}
)

func TestObjectNamesRoundTripAndInvalidOnesAreRejected(t *testing.T) {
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
