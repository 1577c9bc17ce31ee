package fsm

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/onced/onced/fsm/fsmpb"
)

// The frames that we encode by hand are identical with those of the protobuf
// package, and are decoded alike.
func TestRecordEncodingMatchesTheProtobufLibrary(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		var p fsmpb.Record
		recordToProto(&p, randomRecord(rt))
		p.Response = nil         // it has a frame of its own
		r := recordFromProto(&p) // truncates durations to the microsecond
		recordToProto(&p, r)
		want, err := proto.MarshalOptions{Deterministic: true}.Marshal(&p)
		if err != nil {
			rt.Fatal(err)
		}
		if got := appendRecordProtobuf(nil, r); !bytes.Equal(got, want) {
			rt.Fatalf("encoded record = %x\nwant the same as protobuf:\n%x", got, want)
		}
		var got Record
		if err := parseRecordProtobuf(want, &got); err != nil || !cmp.Equal(got, *r) {
			rt.Fatalf("record after a round trip: error = %v (-got +want):\n%s", err, cmp.Diff(got, *r))
		}
	})
}

// For any bytes, our decoder returns what protobuf returns. It refuses what
// protobuf refuses or does not know.
func FuzzParseRecordProtobuf(f *testing.F) {
	f.Add(appendRecordProtobuf(nil, typicalCommittedRecord()))
	f.Add([]byte{0x0a, 1, 0xff})             // not UTF-8
	f.Add([]byte{0x28, 1, 0x28, 2})          // a field twice
	f.Add([]byte{0x80, 0x02, 1})             // a field of a later version
	f.Add([]byte{0x0d, 1, 2, 3, 4})          // another wire type
	f.Add([]byte{0xf2, 1, 2, 0x30, 1})       // the same in the previous attempt
	f.Add([]byte{0xa2, 1, 0, 0xc2, 1, 0})    // empty response, empty path
	f.Add([]byte{0x0a, 0x81, 0x00, 'a', 10}) // 1 in too many bytes; cut off
	f.Fuzz(func(t *testing.T, b []byte) {
		var got Record
		if parseRecordProtobuf(b, &got) != nil {
			return // at worst, a snapshot that nobody wrote is refused
		}
		var p fsmpb.Record
		if err := unmarshalProtoStrictly(b, &p); err != nil {
			t.Fatalf("read what protobuf refuses: %v", err)
		}
		want := recordFromProto(&p)
		if len(want.Response) == 0 {
			want.Response, got.Response = nil, nil
		}
		if !cmp.Equal(got, *want) {
			t.Fatalf("the parsed record differs from protobuf's (-got +want):\n%s", cmp.Diff(got, *want))
		}
	})
}
