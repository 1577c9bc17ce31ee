package storage

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func TestAGatewaysKeptKeyTakesUnder100Bytes(t *testing.T) {
	t.Parallel()
	const keys = 3000
	s, m := openStoreWithState(t, t.TempDir())
	applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
	applyCommandAtTime(m, 0, &fsm.Command{
		Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default", Policy: &fsmpb.PolicyPatch{KeepForever: new(true)},
	})
	for i := range keys {
		key, random := idem.StoredKey(fmt.Sprint(i), "customer"), sha256.Sum256(fmt.Append(nil, i))
		at := time.Duration(i) * 1234567 * time.Microsecond
		claim := applyCommandAtTime(m, at, &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, AttemptId: "a",
			Operation: "POST /v1/payments", CorrelationId: fmt.Sprintf("%x", random[:16]),
		})
		applyCommandAtTime(m, at, &fsm.Command{
			Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: key, Token: claim.Record.Token, OutcomeDigest: fmt.Sprintf("sha256-%x", random),
		})
	}
	must(t, s.States.Compact(t.Context())) // a table that overlaps none would be moved down as it is
	for applyCommandAtTime(m, 9*24*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep}).More {
	}

	must(t, s.States.Compact(t.Context()))
	if size := s.StateSize().Tables; m.RecordCount() != keys || size == 0 || size >= 100*keys {
		t.Errorf("%d kept keys take %d bytes each, want %d keys of under 100 bytes", m.RecordCount(), size/keys, keys)
	}
}
