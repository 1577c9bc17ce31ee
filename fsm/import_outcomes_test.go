package fsm

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestImportRecordsAnOutcomeUnlessRunningOrSettled(t *testing.T) {
	t.Parallel()
	// The columns are those of TestMatrixOfEveryCallInEveryState. The rows are the results of "committed"
	// and "failed" for a record that says committed.
	same := strings.Fields("settled settled in_flight settled settled stands stands settled settled settled settled")
	other := strings.Fields("settled settled in_flight settled settled already_settled already_settled settled settled settled settled")
	for i, state := range matrixStates {
		for v, want := range map[fsmpb.Verdict][]string{verdictCommitted: same, verdictFailed: other} {
			k := uuidV7At(t0.Add(-time.Hour), 1)
			tm := newTestMachine(t)
			state.build(tm, k, fsmpb.Op_OP_COMMIT)
			tm.mustRefuse("namespace_not_held", importCmd(importedOutcome(k, v, "o2")))
			tm.mustApply(holdNamespaceCmd("default"))

			before, was := tm.m.Record("default", k)
			res := tm.mustApply(importCmd(importedOutcome(k, v, "o2")))
			got := "stands"
			if res.Recorded == 1 {
				got = "settled"
			} else if len(res.Unsettled) == 1 {
				got = strings.TrimPrefix(res.Unsettled[0].Code, "idempotency_")
			}
			if got != want[i] {
				t.Errorf("state %s: import of %v = %s, want %s", describeMatrixState(state.name), v, got, want[i])
			}

			r, is := tm.m.Record("default", k)
			if got != "settled" {
				if was != is || was && r.Version != before.Version {
					t.Errorf("state %s: an import of %v that recorded nothing has changed the record", state.name, v)
				}
				continue
			}

			if again := tm.mustApply(importCmd(importedOutcome(k, v, "o2"))); again.Changed ||
				len(again.Unsettled) != 0 {
				t.Errorf("state %s: repeated import of %v = %+v, want it accepted without a change",
					state.name, v, again)
			}
			if r.Status != statusForVerdict(v) || r.ExpiresAt != tm.now.Add(24*time.Hour) ||
				string(r.Response) != `{"id":"o2"}` ||
				r.Resolution == nil || r.Resolution.Actor != "ann" || r.Resolution.Reason != "from Redis" {
				t.Errorf("state %s: record after an import of %v = %+v, "+
					"want its verdict, response, actor, reason and a full ttl", state.name, v, r)
			}

			assertIndexesAndCountsConsistent(t, tm.m)
			tm.mustApply(openNamespaceCmd("default"))
			if res := tm.mustApply(reserveCmd(k, "later")); res.Outcome != OutcomeReplayed {
				t.Errorf("state %s: reserve after an import of %v: outcome = %v, want replayed",
					state.name, v, res.Outcome)
			}
		}
	}
}

// If a key had no claim, its request and its owner are unknown: every request is a
// duplicate, and no caller with credentials sees the response.
func TestImportedOutcomeIsReplayedToAnyRequest(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(holdNamespaceCmd("default"))
	if res := tm.mustApply(importCmd(
		importedOutcome(key1, verdictCommitted, "o1"),
		importedOutcome("order-00000002", verdictFailed, "o2"),
		&fsmpb.Settlement{Key: "order-00000003"},
	)); res.Recorded != 2 || len(res.Unsettled) != 1 || res.Unsettled[0].Code != "invalid_request" {
		t.Errorf("import = %+v, want 2 recorded, and the key without a verdict refused as invalid_request", res)
	}
	if list := tm.m.Audit(0, 10); len(list) != 2 || list[1].Action != "settle" ||
		list[1].Detail != "2 outcomes recorded" {
		t.Errorf("audit trail = %v, want the hold and an import of 2 outcomes", list)
	}

	for _, digest := range []string{digestA, digestB} {
		c := reserveCmd(key1, "a")
		c.RequestDigest = digest
		local, ok := tm.m.Replay(c, tm.now)
		if res := tm.mustApply(c); res.Outcome != OutcomeReplayed || !ok || !sameResult(res, local) {
			t.Errorf("reserve of an imported key with digest %s = %+v, "+
				"want the same replay from the log and from memory", digest, res)
		}
		c.CredentialDigest = "somebody"
		tm.mustRefuse("idempotency_duplicate", c)
	}

	tm.mustApply(&Command{
		Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default",
		Policy: &fsmpb.PolicyPatch{MaxRecords: proto.Int64(2), RetentionUs: proto.Int64(0)},
	})
	res := tm.mustApply(importCmd(
		importedOutcome("order-00000004", verdictCommitted, "o1"),
		importedOutcome(uuidV7At(tm.now.Add(time.Second), 1), verdictCommitted, "o1"),
	))
	if len(res.Unsettled) != 2 || res.Unsettled[0].Code != "quota_exceeded" ||
		res.Unsettled[1].Code != "idempotency_key_invalid" || res.Changed {
		t.Errorf("import over the quota and of a future key = %+v, want quota_exceeded, key_invalid and no change", res)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestImportAfterAnUnboundReleaseIsReplayedToAnyRequest(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	release := releaseCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token)
	release.Unbound = true
	tm.mustApply(release)
	tm.backUpAndRestoreWithHold()
	tm.mustApply(importCmd(importedOutcome(key1, verdictCommitted, "o1")))

	if res := tm.apply(withOtherRequestDigest(reserveCmd(key1, "b"))); res.Outcome != OutcomeReplayed {
		t.Errorf("another request, which may be the one that ran: result = %s, want replayed", resultName(res))
	}
}

func TestImportSettlesAClaimedKeyWhateverItsCreationTime(t *testing.T) {
	t.Parallel()
	ahead := uuidV7At(t0.Add(time.Hour), 1)
	tm, _ := machineWithLapsedClaim(t, reserveCmd(ahead, "a"))
	tm.putNamespace("default", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(Micros(time.Minute))})
	tm.mustApply(holdNamespaceCmd("default"))

	if res := tm.mustApply(importCmd(importedOutcome(ahead, verdictCommitted, "o1"))); res.Recorded != 1 {
		t.Errorf("import of a claimed key beyond the birthLead: refused as %v, want it recorded", res.Unsettled)
	}
}
