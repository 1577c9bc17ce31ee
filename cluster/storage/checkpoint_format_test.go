package storage

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// checkpointDigests has, for each format and feature level, the digest of the state below.
// Add a row for a new format or level. Change a row only if nodes of both versions can use
// each other's files.
var checkpointDigests = map[[2]uint32]string{
	{1, 3}: "f120e0e9634ff89902f99014",
	{1, 4}: "632ca9ebaec9939e152ad8b0",
	{1, 5}: "fcbf1b5dd8c0a97cedb4b271",
	{1, 6}: "b91fc7100f90d00bdf0807b6",
	{1, 7}: "ca47ba0e1c8d6d81e0d02d20",
	{1, 8}: "370a7020b12bbec4d6fa703c",
	{1, 9}: "e7741397c87bce1051cc173d",
}

// A node takes another's files as they are if both name the same format. So the format
// must rise when the same commands leave other bytes in the engine.
func TestCheckpointFormatMustRiseWhenStateEncodingChanges(t *testing.T) {
	t.Parallel()
	for level := uint32(3); level <= fsm.Level; level++ {
		if got := sampleStateDigest(t, level); got != checkpointDigests[[2]uint32{checkpointFormat, level}] {
			t.Errorf("at level %d the state has the digest %s, which is not that of format %d: raise checkpointFormat", level, got, checkpointFormat)
		}
	}
}

func sampleStateDigest(t *testing.T, level uint32) string {
	engine := fsm.NewMemory()
	m := fsm.New(engine)
	apply := func(c *fsm.Command) fsm.Result {
		t.Helper()
		r := applyCommandAtTime(m, time.Second, c)
		if r.Code != "" {
			t.Fatalf("%v was rejected with %s (%s), want it applied", c.Op, r.Code, r.Detail)
		}
		return r
	}

	apply(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
	apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "orders"})
	for i, op := range []fsmpb.Op{fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_EXTEND} {
		key := fmt.Sprint("order-000", i)
		claim := apply(&fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: "orders", Key: key,
			AttemptId: "attempt", RequestDigest: "digest", CorrelationId: "trace",
		})
		c := &fsm.Command{Op: op, Namespace: "orders", Key: key, Token: claim.Record.Token}
		if op == fsmpb.Op_OP_COMMIT || op == fsmpb.Op_OP_FAIL {
			c.OutcomeDigest, c.Response, c.HasResponse = "digest", []byte(`{"id":1}`), true
		}
		if op == fsmpb.Op_OP_FAIL {
			c.ErrorCode = "declined"
		}
		apply(c)
	}

	sum := sha256.New()
	_, _ = fmt.Fprintln(sum, checkpointMagic, uint64(pebbleFormat))
	engine.Scan(fsm.Span{From: []byte{0}, To: []byte{0xff}}, func(key, value []byte) bool {
		_, _ = fmt.Fprintf(sum, "%x %x\n", key, value)
		return true
	})
	return fmt.Sprintf("%x", sum.Sum(nil)[:12])
}
