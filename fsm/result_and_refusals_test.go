package fsm

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

const tenMinutes = 10 * time.Minute

func TestResultSurvivesAProtobufRoundTrip(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	tm.mustApply(reserveByFingerprintCmd("trade:x", "a"))
	results := []Result{
		tm.advanceClock(tenMinutes).mustApply(reserveByFingerprintCmd("trade:x", "b")), // has a previous attempt
		tm.apply(reserveByFingerprintCmd("trade:x", "c")),
		tm.apply(putNamespaceCmd("team", "c1", rerunPolicy())),
		tm.apply(sweepCmd(1)),
		tm.apply(reserveCmd(key1, "")),
		{Removed: 1, More: true},
		tm.apply(holdNamespaceCmd("default")),
		tm.apply(importCmd(importedOutcome(key1, fsmpb.Verdict_VERDICT_COMMITTED, "o1"), importedOutcome(key1, fsmpb.Verdict_VERDICT_FAILED, "o1"))),
	}
	r := results[0].Record
	c := commitCmd(r.Key, r.Token, "o1")
	c.Redacted = []string{"/a"}
	results = append(results, tm.apply(c), tm.apply(releaseCmd(key1, 1)))

	for i := range results {
		b, err := proto.Marshal(results[i].Proto())
		if err != nil {
			t.Fatal(err)
		}
		p := new(fsmpb.Result)
		if err := proto.Unmarshal(b, p); err != nil {
			t.Fatal(err)
		}
		got := ResultFromProto(p)
		if !sameResult(got, results[i]) {
			t.Errorf("result %d after a round trip through protobuf:\n got %+v\nwant %+v", i, got, results[i])
		}
	}

	if got := ResultFromProto(nil); got.Record != nil || got.Namespace != nil {
		t.Error("ResultFromProto(nil) has a record or a namespace")
	}
}
