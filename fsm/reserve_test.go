package fsm

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// The probe stays in the record until the outcome is known, also over a restart.
// Under onExpired rerun it is never stored: the service would answer for the
// earlier order.
func TestRule_ProbeURLIsStoredUntilSettledAndNeverUnderRerun(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	reserveWithProbe := func(key string) *Command {
		c := reserveCmd(key, "a")
		c.Probe = "http://shop/orders/7"
		return c
	}
	r := tm.mustApply(reserveWithProbe(key1)).Record
	if tm.m = loadSnapshot(t, snapshotOf(t, tm.m)); tm.mustGetRecord(key1).Probe != "http://shop/orders/7" {
		t.Errorf("pending record after a snapshot: probe = %q, want the URL of the reserve",
			tm.mustGetRecord(key1).Probe)
	}
	if tm.mustApply(commitCmd(key1, r.Token, "d")); tm.mustGetRecord(key1).Probe != "" {
		t.Error("a settled record still has its probe")
	}
	tm.putNamespace("default", rerunPolicy())
	if r := tm.mustApply(reserveWithProbe("order-00000002")).Record; r.Probe != "" {
		t.Error("a key that may be used again has a probe")
	}
}

func TestSentKeyIsKeptUntilTheAttemptIsSettled(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(token uint64) *Command{
		"commit":  func(token uint64) *Command { return commitCmd(key1, token, "d") },
		"release": func(token uint64) *Command { return releaseCmd(key1, token) },
		"resolve": func(token uint64) *Command { return resolveCmd(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED) },
	} {
		t.Run(name, func(t *testing.T) {
			tm, plain := newTestMachine(t), newTestMachine(t)
			tm.putNamespace("default", rerunPolicy())
			plain.putNamespace("default", rerunPolicy())

			c := reserveCmd(key1, "a")
			c.SentKey = "order 7"
			r := tm.mustApply(c).Record
			if Size(r) != Size(plain.mustApply(reserveCmd(key1, "a")).Record) {
				t.Error("the sent key counts towards the quota")
			}
			if tm.m.StateHash() == plain.m.StateHash() {
				t.Error("the sent key is not in the state hash")
			}

			tm.mustApply(doubtCmd(key1, r.Token))
			if tm.m = loadSnapshot(t, snapshotOf(t, tm.m)); tm.mustGetRecord(key1).SentKey != "order 7" {
				t.Errorf("uncertain record after a snapshot: sent key = %q, want %q",
					tm.mustGetRecord(key1).SentKey, c.SentKey)
			}
			if tm.advanceClock(time.Hour).mustApply(end(r.Token)); tm.mustGetRecord(key1).SentKey != "" {
				t.Error("the sent key outlasts its attempt")
			}
		})
	}
}

func TestConflictSaysWhetherRequestOrOperationDiffers(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(reserveCmd(key1, "a"))
	for want, f := range map[string]func(*Command){
		"the key was used with another request":                       func(c *Command) { c.RequestDigest = "secret" },
		"the key was used with another operation":                     func(c *Command) { c.Operation = "secret" },
		"the key was used with another request and another operation": func(c *Command) { c.RequestDigest, c.Operation = "secret", "x" },
	} {
		c := reserveCmd(key1, "b")
		f(c)
		if res := tm.mustRefuse("idempotency_key_conflict", c); res.Detail != want {
			t.Errorf("detail %q, want %q", res.Detail, want)
		}
	}
}

func TestFullQuotaRefusesOnlyNewRecords(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxRecords: proto.Int64(2)})
	r1 := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.mustApply(cancelCmd("order-00000002"))
	before := tm.m.LastToken()
	tm.mustRefuse("quota_exceeded", reserveCmd("order-00000003", "a"))
	tm.mustRefuse("quota_exceeded", cancelCmd("order-00000003"))
	if tm.m.LastToken() != before {
		t.Fatal("a refused claim took a token")
	}
	// Everything that exists already still works.
	tm.mustApply(reserveCmd(key1, "a"))
	tm.mustApply(extendCmd(key1, r1.Token))
	tm.mustApply(releaseCmd(key1, r1.Token))
	r1 = tm.mustApply(reserveCmd(key1, "b")).Record
	tm.mustApply(commitCmd(key1, r1.Token, "o1"))
	tm.mustApply(reserveCmd(key1, "c"))
	// An expired record counts until it is removed.
	tm.advanceClock(24 * time.Hour).mustApply(sweepCmd(0))
	tm.mustRefuse("quota_exceeded", reserveCmd("order-00000003", "a"))
	tm.advanceClock(7 * 24 * time.Hour).mustApply(sweepCmd(0))
	tm.mustApply(reserveCmd("order-00000003", "a"))

	// maxBytes, to the byte.
	tm = newTestMachine(t)
	size := Size(tm.mustApply(reserveCmd(key1, "a")).Record)
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(2*size - 1)})
	tm.mustRefuse("quota_exceeded", reserveCmd("order-00000002", "a"))
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(2 * size)})
	r := tm.mustApply(reserveCmd("order-00000002", "a")).Record
	tm.mustApply(commitCmd(r.Key, r.Token, strings.Repeat("long", 999)))
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestRejectPolicyRefusesADuplicateWithItsVerdict(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", &fsmpb.PolicyPatch{RejectDuplicates: proto.Bool(true)})
	reserveAndSettle(tm, key1, fsmpb.Op_OP_FAIL)
	if res := tm.mustRefuse("idempotency_duplicate", reserveCmd(key1, "mine")); res.Record.Status != Failed {
		t.Fatal("the refusal of a duplicate does not show that the key failed")
	}
	c := reserveCmd(key1, "b")
	c.Operation = "other"
	tm.mustRefuse("idempotency_key_conflict", c)
}

// Credentials decide who may see an outcome, and nothing else.
func TestRule_OutcomeIsReplayedOnlyToTheSameCredentials(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	by := func(attempt, credentials string) *Command {
		c := reserveCmd(key1, attempt)
		c.CredentialDigest = credentials
		return c
	}
	r := tm.mustApply(by("a", "alice")).Record
	tm.mustRefuse("idempotency_in_flight", by("b", "bob"))
	tm.mustApply(releaseCmd(key1, r.Token))
	r = tm.mustApply(by("c", "alice, later")).Record // a caller with a refreshed token can still run the key
	tm.mustApply(commitCmd(key1, r.Token, "o1"))
	for _, credentials := range []string{"alice", "bob", ""} {
		if res := tm.mustRefuse("idempotency_other_credentials", by("d", credentials)); res.Changed {
			t.Fatal("a reserve that was refused for its credentials reports a change")
		}
		if _, local := tm.m.Replay(by("d", credentials), tm.now); local {
			t.Fatal("a reserve with other credentials was decided from memory, want it left to the log")
		}
	}
	if _, local := tm.m.Replay(by("d", "alice, later"), tm.now); !local {
		t.Fatal("a duplicate with the same credentials was not replayed from memory")
	}
	if res := tm.mustApply(by("d", "alice, later")); res.Outcome != OutcomeReplayed {
		t.Fatalf("duplicate with the same credentials = %+v, want replayed", res)
	}
}

func TestRule_ClaimOrOutcomeUnderEitherNameOfAKeyStopsARetry(t *testing.T) {
	t.Parallel()
	const present = "caller:1:" + key1
	retry := reserveCmd(present, "retry")
	retry.FormerKeys = []string{"never-used", key1}

	// A release under the present name does not hide a claim under the former one.
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	tm.mustApply(reserveCmd(key1, "a"))
	token := tm.mustApply(reserveCmd(present, "b")).Record.Token
	tm.mustApply(releaseCmd(present, token))
	tm.mustRefuse("idempotency_in_flight", retry)

	// Nor does a lapsed claim under the former name hide an outcome under the present one.
	tm.mustApply(commitCmd(present, token, "o1"))
	if res := tm.advanceClock(time.Minute).apply(retry); res.Outcome != OutcomeReplayed {
		t.Errorf("retry of a key that is committed under its present name = %s, want replayed", resultName(res))
	}
}

// Without the former rule, guards would no longer ask for the name that has the record.
func TestRule_TakeoverUnderAFormerNameKeepsItsCallerRule(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	tm.mustApply(cancelCmd("order-to-sweep"))
	tm.advanceClock(nineDays).mustApply(reserveCmd(key1, "a"))
	tm.putNamespace("default", &fsmpb.PolicyPatch{Caller: proto.String("header:X-User")})

	retry := reserveCmd("caller:1:"+key1, "b")
	retry.FormerKeys = []string{key1}
	tm.advanceClock(time.Minute).mustApply(retry)
	tm.mustApply(sweepCmd(0))

	if ns, _ := tm.m.Namespace("default"); len(ns.FormerCallers) != 1 {
		t.Errorf("former caller rules after a takeover and a sweep = %v, want the one that named the key", ns.FormerCallers)
	}
}

// The caller's estimate of log time may be behind the entry that removed the response.
func TestOutcomeWhoseResponseIsGoneIsNotReplayedLocally(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	estimate := tm.now
	tm.advanceClock(25 * time.Hour).applyEntry()

	if res, ok := reopenMachine(t, tm.m).Replay(reserveCmd(key1, "b"), estimate); ok {
		t.Errorf("duplicate from memory = %s with the response %q, want it left to the log", resultName(res), res.Record.Response)
	}
}
