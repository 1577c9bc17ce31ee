package fsm

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestTime(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 11, 30, 12, 0, 0, 1_999, time.FixedZone("x", 3600))
	u := TimeOf(at)
	if u != Time(at.UnixMicro()) || u.Std() != at.Truncate(time.Microsecond).UTC() {
		t.Errorf("TimeOf(%v) = %d, and back %v; want the same microsecond, in UTC", at, u, u.Std())
	}
	if u.Add(1999*time.Nanosecond) != u+1 || (u+5).Sub(u) != 5*time.Microsecond || Duration(Micros(time.Hour)) != time.Hour {
		t.Error("Add, Sub or Duration does not count in whole microseconds")
	}
}

// Commands without a token carry the deadline of their call.
func TestTokenless(t *testing.T) {
	t.Parallel()
	for name, e := range sampleEntryPerOp() {
		c := e.Commands[0]
		want := c.Op == fsmpb.Op_OP_RESERVE || c.Op == fsmpb.Op_OP_CANCEL || strings.HasPrefix(name, "namespace") || strings.HasPrefix(name, "token") ||
			strings.HasPrefix(name, "node") && name != "node_info" || c.Op == fsmpb.Op_OP_LEVEL || c.Op == fsmpb.Op_OP_SETTLE || name == "redact" ||
			c.Op == fsmpb.Op_OP_ENCRYPTION_KEY
		if Tokenless(c) != want {
			t.Errorf("Tokenless(%s) = %t, want %t", name, !want, want)
		}
	}
}

func TestRefusalsOfRareForms(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.advance(time.Minute).mustRefuse("invalid_request", resolveCmd(key1, r.Token, 0))
	tm.mustRefuse("invalid_request", putNamespaceCmd("new", "c", &fsmpb.PolicyPatch{TtlUs: proto.Int64(1)}))
	tm.mustApply(putNamespaceCmd("team", "c1", nil))
	c := deleteNamespaceCmd("team", "d", false)
	c.ExpectedVersion = 9
	tm.mustRefuse("idempotency_stale_version", c)
	if !cmp.Equal(tm.mustGetRecord(key1), r) {
		t.Error("a refused command has changed the record")
	}
}

// A record that no reader would accept is not written.
func TestSnapshotFrameLimit(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	c := commitCmd(key1, r.Token, "o1")
	c.Redacted = []string{strings.Repeat("x", frameMax)}
	tm.m.Apply(9, &Entry{TimeUs: int64(tm.now), Commands: []*Command{c}})
	v := tm.m.View()
	if _, err := v.WriteTo(io.Discard); err == nil {
		t.Error("a snapshot with a record larger than frameMax was written, want an error")
	}
	if v.StateHash() != tm.m.StateHash() || v.Index() != 9 {
		t.Error("the view's state hash or index differs from the machine's")
	}
}
