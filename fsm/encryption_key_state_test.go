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

const keyA, keyB uint64 = 0xa1, 0xb2

func useKey(id uint64) *Command {
	return &Command{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: id, Actor: "ann"}
}

func encrypted(s *fsmpb.Settlement, id uint64) *fsmpb.Settlement {
	s.EncryptionKey, s.ClearSize, s.Response = id, int64(len(s.Response)), bytes.Repeat([]byte{0xfe}, 60)
	return s
}

// commitUnder claims a key, and commits 10 bytes as a ciphertext of 60.
func (g *rig) commitUnder(id uint64, key string, ttl time.Duration) *Record {
	g.tb.Helper()
	c := commit(key, g.must(reserve(key, "attempt-1")).Record.Token, "o1")
	c.EncryptionKey, c.ClearSize, c.Response, c.TtlUs = id, 10, bytes.Repeat([]byte{0xfe}, 60), Micros(ttl)
	return g.must(c).Record
}

// rotatedState has a response in clear, one under keyA for an hour, and one under the
// current keyB for a minute.
func rotatedState(t *testing.T) *rig {
	g := newRig(t)
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: EncryptionLevel})
	g.must(commit(key1, g.must(reserve(key1, "attempt-1")).Record.Token, "o1"))
	g.must(useKey(keyA))
	g.commitUnder(keyA, "order-0000000a", time.Hour)
	g.must(useKey(keyB))
	g.commitUnder(keyB, "order-0000000b", time.Minute)
	return g
}

func TestM_AKeyIsNeededUntilItsLastResponseExpires(t *testing.T) {
	t.Parallel()
	g := rotatedState(t)
	needs := func(want ...EncryptionKey) {
		t.Helper()
		opened, _, err := Open(g.m.store.engine)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range []*Machine{g.m, opened, restored(t, snapshotOf(t, g.m))} {
			if got := m.EncryptionKeys(g.now); !slices.Equal(got, want) || m.CurrentEncryptionKey() != keyB || m.StateHash() != g.m.StateHash() {
				t.Errorf("current encryption key = %x, needed keys = %v; want keys %v, %x current, and the same state hash", m.CurrentEncryptionKey(), got, want, keyB)
			}
		}
	}
	b := EncryptionKey{keyB, t0.Add(time.Minute)}
	needs(EncryptionKey{keyA, t0.Add(time.Hour)}, b)
	g.commitUnder(keyA, "order-0000000c", time.Minute)
	needs(EncryptionKey{keyA, t0.Add(time.Hour)}, b)
	g.commitUnder(keyA, "order-0000000d", 2*time.Hour) // it was in the log when the key changed
	g.restore()
	needs(EncryptionKey{keyA, t0.Add(2 * time.Hour)}, b)
	g.pass(2 * time.Hour)
	needs(b)
}

func TestM_EncryptionIsAuditedAndStaysOn(t *testing.T) {
	t.Parallel()
	g := rotatedState(t)
	if g.must(useKey(keyB)).Changed {
		t.Error("activating the current encryption key again has changed the state")
	}
	g.refused(idem.CodeInvalidRequest, useKey(0))
	late := useKey(keyA)
	late.NotAfterUs = int64(g.now) - 1
	g.refused(idem.CodeUnavailable, late)
	var said []string
	for _, e := range g.m.Audit(1, 100) {
		said = append(said, e.Actor+" "+e.Action+" "+e.Detail)
	}
	want := "ann encryption turned on with key 00000000000000a1; ann encryption rotated from key 00000000000000a1 to 00000000000000b2"
	if got := strings.Join(said, "; "); got != want || g.m.CurrentEncryptionKey() != keyB || !Tokenless(late) {
		t.Errorf("audit trail = %q; want %q, the second key still current, and a tokenless command", got, want)
	}
}

func TestM_TheResponseLimitCountsClearBytes(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(10)})
	if r := g.commitUnder(keyA, key1, time.Minute); !r.HasResponse || r.EncryptionKey != keyA {
		t.Errorf("encrypted response at the limit: record = %+v, want it stored with its encryption key", r)
	}
	g.namespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(9)})
	if r := g.commitUnder(keyB, "order-0000000b", time.Minute); !r.ResponseOmitted || r.EncryptionKey != 0 {
		t.Errorf("encrypted response over the limit: record = %+v, want it omitted, and no encryption key", r)
	}
	g.must(hold("default"))
	g.namespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(11)})
	g.must(settle(encrypted(settlement("order-0000000c", committed, "o1"), keyA)))
	if r := g.rec("order-0000000c"); !r.HasResponse || r.EncryptionKey != keyA {
		t.Errorf("imported encrypted response at the limit: record = %+v, want it stored with its encryption key", r)
	}
}

func TestEncryptionIsInTheStateHash(t *testing.T) {
	t.Parallel()
	g := rotatedState(t)
	r := *g.rec("order-0000000a")
	hashes := map[uint64]bool{g.m.StateHash(): true, g.m.hashRecord(&r): true}
	r.EncryptionKey = keyB
	hashes[g.m.hashRecord(&r)] = true
	g.m.encryption.current = keyA
	hashes[g.m.StateHash()] = true
	g.m.encryption.keys[0].NeededUntil++
	if hashes[g.m.StateHash()] = true; len(hashes) != 5 {
		t.Errorf("states and records that differ in their encryption have %d different hashes, want 5", len(hashes))
	}
}

func TestOnlyResponsesUnderTheCurrentKeyAreAdmitted(t *testing.T) {
	t.Parallel()
	off, on := newRig(t).m, rotatedState(t).m
	for _, id := range []uint64{0, keyA, keyB} {
		c := commit(key1, 1, "o1")
		c.EncryptionKey = id
		told := settle(&fsmpb.Settlement{Key: key1}, encrypted(settlement(key1, committed, "o1"), id))
		for _, c := range []*Command{c, told} {
			if (on.Outdated(Basis{}, c) == "") != (id == keyB) || (off.Outdated(Basis{}, c) == "") != (id == 0) {
				t.Errorf("%v under key %x: refusal = %q with encryption on, %q with it off; want only the current key admitted", c.Op, id, on.Outdated(Basis{}, c), off.Outdated(Basis{}, c))
			}
		}
	}
	for _, c := range []*Command{fail(key1, 1, "o1"), resolve(key1, 1, committed), useKey(keyA)} {
		if why := on.Outdated(Basis{}, c); why != "" {
			t.Errorf("%v has no response, and is refused: %s", c.Op, why)
		}
	}
}
