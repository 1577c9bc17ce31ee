package fsm

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const encKeyA, encKeyB uint64 = 0xa1, 0xb2

func setEncryptionKeyCmd(id uint64) *Command {
	return &Command{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: id, Actor: "ann"}
}

func settlementWithFakeCiphertext(s *fsmpb.Settlement, id uint64) *fsmpb.Settlement {
	s.EncryptionKey, s.ClearSize, s.Response = id, int64(len(s.Response)), bytes.Repeat([]byte{0xfe}, 60)
	return s
}

// reserveAndCommitEncrypted claims a key, and commits 10 bytes as a ciphertext of 60.
func (tm *testMachine) reserveAndCommitEncrypted(id uint64, key string, ttl time.Duration) *Record {
	tm.tb.Helper()
	c := commitCmd(key, tm.mustApply(reserveCmd(key, "attempt-1")).Record.Token, "o1")
	c.EncryptionKey, c.ClearSize, c.Response, c.TtlUs = id, 10, bytes.Repeat([]byte{0xfe}, 60), Micros(ttl)
	return tm.mustApply(c).Record
}

// machineWithRotatedEncryptionKey has a response in clear, one under encKeyA for an hour, and one under the
// current encKeyB for a minute.
func machineWithRotatedEncryptionKey(t *testing.T) *testMachine {
	tm := newTestMachine(t)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: EncryptionLevel})
	tm.mustApply(commitCmd(key1, tm.mustApply(reserveCmd(key1, "attempt-1")).Record.Token, "o1"))
	tm.mustApply(setEncryptionKeyCmd(encKeyA))
	tm.reserveAndCommitEncrypted(encKeyA, "order-0000000a", time.Hour)
	tm.mustApply(setEncryptionKeyCmd(encKeyB))
	tm.reserveAndCommitEncrypted(encKeyB, "order-0000000b", time.Minute)
	return tm
}

func TestRule_EncryptionKeyIsNeededUntilItsResponsesExpire(t *testing.T) {
	t.Parallel()
	tm := machineWithRotatedEncryptionKey(t)
	needs := func(want ...EncryptionKey) {
		t.Helper()
		opened, _, err := Open(tm.m.store.engine)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range []*Machine{tm.m, opened, loadSnapshot(t, snapshotOf(t, tm.m))} {
			if got := m.EncryptionKeys(tm.now); !slices.Equal(got, want) || m.CurrentEncryptionKey() != encKeyB ||
				m.StateHash() != tm.m.StateHash() {
				t.Errorf("current encryption key = %x, needed keys = %v; "+
					"want keys %v, %x current, and the same state hash", m.CurrentEncryptionKey(), got, want, encKeyB)
			}
		}
	}
	b := EncryptionKey{encKeyB, t0.Add(time.Minute)}
	needs(EncryptionKey{encKeyA, t0.Add(time.Hour)}, b)
	tm.reserveAndCommitEncrypted(encKeyA, "order-0000000c", time.Minute)
	needs(EncryptionKey{encKeyA, t0.Add(time.Hour)}, b)
	tm.reserveAndCommitEncrypted(encKeyA, "order-0000000d", 2*time.Hour) // it was in the log when the key changed
	tm.backUpAndRestoreWithHold()
	needs(EncryptionKey{encKeyA, t0.Add(2 * time.Hour)}, b)
	tm.advanceClock(2 * time.Hour)
	needs(b)
}

func TestRule_EncryptionIsAuditedAndStaysOn(t *testing.T) {
	t.Parallel()
	tm := machineWithRotatedEncryptionKey(t)
	if tm.mustApply(setEncryptionKeyCmd(encKeyB)).Changed {
		t.Error("activating the current encryption key again has changed the state")
	}
	tm.mustRefuse(idem.CodeInvalidRequest, setEncryptionKeyCmd(0))
	late := setEncryptionKeyCmd(encKeyA)
	late.NotAfterUs = int64(tm.now) - 1
	tm.mustRefuse(idem.CodeUnavailable, late)
	var trail []string
	for _, e := range tm.m.Audit(1, 100) {
		trail = append(trail, e.Actor+" "+e.Action+" "+e.Detail)
	}
	want := "ann encryption turned on with key 00000000000000a1; ann encryption rotated from key 00000000000000a1 to 00000000000000b2"
	if got := strings.Join(trail, "; "); got != want || tm.m.CurrentEncryptionKey() != encKeyB || !Tokenless(late) {
		t.Errorf("audit trail = %q; want %q, the second key still current, and a tokenless command", got, want)
	}
}

func TestRule_ResponseLimitCountsPlaintextBytes(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(10)})
	if r := tm.reserveAndCommitEncrypted(encKeyA, key1, time.Minute); !r.HasResponse || r.EncryptionKey != encKeyA {
		t.Errorf("encrypted response at the limit: record = %+v, want it stored with its encryption key", r)
	}
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(9)})
	if r := tm.reserveAndCommitEncrypted(encKeyB, "order-0000000b", time.Minute); !r.ResponseOmitted || r.EncryptionKey != 0 {
		t.Errorf("encrypted response over the limit: record = %+v, want it omitted, and no encryption key", r)
	}
	tm.mustApply(holdNamespaceCmd("default"))
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(11)})
	tm.mustApply(importCmd(settlementWithFakeCiphertext(importedOutcome("order-0000000c", verdictCommitted, "o1"), encKeyA)))
	if r := tm.mustGetRecord("order-0000000c"); !r.HasResponse || r.EncryptionKey != encKeyA {
		t.Errorf("imported encrypted response at the limit: record = %+v, want it stored with its encryption key", r)
	}
}

func TestEncryptionIsInTheStateHash(t *testing.T) {
	t.Parallel()
	tm := machineWithRotatedEncryptionKey(t)
	r := *tm.mustGetRecord("order-0000000a")
	hashes := map[uint64]bool{tm.m.StateHash(): true, tm.m.hashRecord(&r): true}
	r.EncryptionKey = encKeyB
	hashes[tm.m.hashRecord(&r)] = true
	tm.m.encryption.current = encKeyA
	hashes[tm.m.StateHash()] = true
	tm.m.encryption.keys[0].NeededUntil++
	if hashes[tm.m.StateHash()] = true; len(hashes) != 5 {
		t.Errorf("states and records that differ in their encryption have %d different hashes, want 5", len(hashes))
	}
}

func TestOnlyResponsesUnderTheCurrentEncryptionKeyAreAdmitted(t *testing.T) {
	t.Parallel()
	off, on := newTestMachine(t).m, machineWithRotatedEncryptionKey(t).m
	for _, id := range []uint64{0, encKeyA, encKeyB} {
		c := commitCmd(key1, 1, "o1")
		c.EncryptionKey = id
		imported := importCmd(&fsmpb.Settlement{Key: key1},
			settlementWithFakeCiphertext(importedOutcome(key1, verdictCommitted, "o1"), id))
		for _, c := range []*Command{c, imported} {
			if (on.Outdated(Basis{}, c) == "") != (id == encKeyB) || (off.Outdated(Basis{}, c) == "") != (id == 0) {
				t.Errorf("%v under key %x: refusal = %q with encryption on, %q with it off; "+
					"want only the current key admitted", c.Op, id, on.Outdated(Basis{}, c), off.Outdated(Basis{}, c))
			}
		}
	}
	for _, c := range []*Command{failCmd(key1, 1, "o1"), resolveCmd(key1, 1, verdictCommitted), setEncryptionKeyCmd(encKeyA)} {
		if why := on.Outdated(Basis{}, c); why != "" {
			t.Errorf("%v has no response, and is refused: %s", c.Op, why)
		}
	}
}
