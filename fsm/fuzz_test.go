package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// If an entry can be decoded, protobuf decodes it to the same, and it can be
// encoded and decoded again without a change. If it cannot, protobuf fails, too, or
// finds unknown parts, and the error is one of the two.
func FuzzDecodeEntry(f *testing.F) {
	for _, e := range sampleEntryPerOp() {
		b := mustEncodeEntry(f, e)
		f.Add(b)
		f.Add(b[entryHead:])
	}
	for _, command := range [][]byte{
		{0x12, 1, 0xff},                          // not UTF-8
		{0x08, 1, 0x08, 2},                       // a field twice
		{0x82, 0x02, 0},                          // a field of a later version
		{0x0d, 1, 2, 3, 4}, {0x13, 0x14}, {0x13}, // other wire types: a number, a group, a part of a group
		{0x62, 0, 0x82, 1, 0},                         // empty response, empty path
		{0xca, 1, 2, 0x0a, 0, 0xca, 1, 3, 0x12, 1, 1}, // two nodes are one
		{0xca, 1, 2, 0x30, 1},                         // a later version's node
		{0xda, 1, 4, 0x1a, 2, 0x30, 1},                // and its replay counts
		{0x0a, 0x81, 0x00, 'a', 0x80}, {0x07}, {0x00}, // 1 in too many bytes, and cut off; no fields
	} {
		command = append([]byte{0x08, 1}, command...)
		f.Add(append([]byte{0x12, byte(len(command))}, command...))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		for _, b := range [][]byte{b, addEntryHeader(b)} { // also with a correct checksum
			e, err := DecodeEntry(b)
			if CheckEntry(b) == nil {
				p := new(Entry)
				reads := proto.Unmarshal(b[entryHead:], p) == nil && checkKnownEntryFields(p) == nil
				if reads != (err == nil) || reads && !proto.Equal(e, p) {
					t.Fatalf("DecodeEntry = %v, %v\nwant the same as protobuf:\n%v", e, err, p)
				}
			}
			if err != nil {
				if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrUnknownFormat) {
					t.Fatalf("DecodeEntry: error = %v, want ErrDamaged or ErrUnknownFormat", err)
				}
				continue
			}

			raw := mustEncodeEntry(t, e)
			if want, _ := (proto.MarshalOptions{Deterministic: true}).Marshal(e); !bytes.Equal(raw[entryHead:], want) {
				t.Fatalf("EncodeEntry = %x\nwant the same as protobuf:\n%x", raw[entryHead:], want)
			}
			again, err := DecodeEntry(raw)
			if err != nil || !proto.Equal(e, again) {
				t.Fatalf("entry after a round trip = %v, %v; want %v", again, err, e)
			}
		}
	})
}

// A snapshot that can be read is complete. Otherwise the error is ErrDamaged. The
// bytes are read as they are, and also as a list of frames (kind, length, payload)
// that get correct checksums and a trailer, to reach the code behind those checks.
func FuzzReadSnapshot(f *testing.F) {
	for _, m := range []*Machine{New(NewMemory()), populatedMachine(f).m} {
		b := snapshotOf(f, m)
		f.Add(b)
		var list []byte
		for _, fr := range splitSnapshotFrames(f, b) {
			list = binary.AppendUvarint(append(list, byte(fr.kind)), uint64(len(fr.payload)))
			list = append(list, fr.payload...)
		}
		f.Add(list)
	}

	try := func(t *testing.T, b []byte) {
		m, err := ReadSnapshot(bytes.NewReader(b), NewMemory())
		if err != nil {
			if !errors.Is(err, ErrDamaged) || m != nil {
				t.Fatalf("ReadSnapshot: error = %v, want ErrDamaged and no machine", err)
			}
			return
		}
		assertConsistent(t, m)
		m.Apply(m.Index()+1, &Entry{Commands: []*Command{reserveCmd(key1, "a"), sweepCmd(0)}})
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		try(t, b)

		var list []rawSnapshotFrame
		var n fsmpb.SnapshotTrailer
		for len(b) > 2 {
			kind, size := snapshotFrameKind(b[0]), 0
			v, k := binary.Uvarint(b[1:])
			if k <= 0 {
				break
			}
			b = b[1+k:]
			size = int(min(v, uint64(len(b))))
			if kind != frameTrailer {
				list = append(list, rawSnapshotFrame{kind, b[:size]})
			}
			switch kind {
			case frameNamespace:
				n.Namespaces++
			case frameNode:
				n.Nodes++
			case frameRecord:
				n.Records++
			case frameFingerprint:
				n.Fingerprints++
			case frameAudit:
				n.AuditEntries++
			}
			b = b[size:]
		}

		trailer, _ := proto.Marshal(&n)
		try(t, joinSnapshotFrames(t, append(list, rawSnapshotFrame{frameTrailer, trailer})))
	})
}

// No content makes Apply panic, or damages the state.
func FuzzApply(f *testing.F) {
	for _, e := range sampleEntryPerOp() {
		b, _ := proto.Marshal(e)
		f.Add(b, b)
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		m := populatedMachine(t).m
		for i, b := range [][]byte{first, second, first} {
			e := new(Entry)
			if proto.Unmarshal(b, e) != nil {
				return
			}
			if got := m.Apply(100+uint64(i), e); len(got) != len(e.Commands) {
				t.Fatalf("Apply returned %d results, want one for each of %d commands", len(got), len(e.Commands))
			}
			for _, c := range e.Commands {
				m.Replay(c, m.Now())
				m.Records(c.GetNamespace(), ListOptions{Prefix: c.GetKey(), Limit: int(c.GetLimit())}, m.Moment())
			}
		}
		assertConsistent(t, m)
		m.Stats(m.Moment())
		m.NextDue()
		loadSnapshot(t, snapshotOf(t, m))
	})
}

func TestApplyIsTotal(t *testing.T) {
	t.Parallel()
	tm := populatedMachine(t)
	for _, e := range []*Entry{nil, {}, {Commands: []*Command{nil, {}, {Op: 99}, {Op: -1}}, TimeUs: -1}} {
		for _, res := range tm.m.Apply(tm.m.Index()+1, e) {
			if res.Code != "invalid_request" {
				t.Errorf("result of a malformed command = %+v, want invalid_request", res)
			}
		}
	}
	if _, ok := tm.m.Replay(nil, tm.now); ok {
		t.Error("a nil command was replayed from memory")
	}
	assertConsistent(t, tm.m)
}
