package storage

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// The keys are random, so the older half of them is spread over all files.
func TestSpaceOfForgottenKeysIsFreedAlsoAfterARestart(t *testing.T) {
	t.Parallel()
	const keys, later = 2000, 20 * 24 * time.Hour
	dir := t.TempDir()
	s, m := openStoreWithState(t, dir)
	applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
	applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "shop", Policy: &fsmpb.PolicyPatch{KeepForever: new(true)}})
	for i := range keys {
		key := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i)))
		applyCommandAtTime(m, time.Duration(i)*time.Second, &fsm.Command{Op: fsmpb.Op_OP_CANCEL, Namespace: "shop", Key: key})
	}
	applyCommandAtTime(m, later, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: keys})
	must(t, s.States.Compact(t.Context()))
	size := func() uint64 {
		size, err := s.States.engine.(*diskState).db.EstimateDiskUsage([]byte("rshop"), []byte("rshoq"))
		must(t, err)
		return size
	}
	before := size()

	for step := (fsm.Result{More: true}); step.More; {
		step = applyCommandAtTime(m, later, &fsm.Command{
			Op: fsmpb.Op_OP_FORGET, Namespace: "shop", BeforeUs: fsm.Micros(time.Hour + keys/2*time.Second), FromKey: step.NextKey, Limit: 100,
		})
	}
	full := Space{Free: minFreeForMaintenance + 1<<20}
	if onFull, onAmple := s.States.HasSpaceToForget(full), s.States.HasSpaceToForget(Space{Free: 1 << 30}); onFull || !onAmple {
		t.Errorf("space for a step after 20 others = %v on a full disk and %v on another, want false and true", onFull, onAmple)
	}

	must(t, s.States.engine.(*diskState).Flush())
	mustCloseStore(t, s)
	s, m = openStoreWithState(t, dir)
	found, err := s.States.CompactForgotten(t.Context(), time.Hour)
	must(t, err)
	if after := size(); !found || m.RecordCount() != keys/2 || after > before*6/10 {
		t.Errorf("compacted = %v, and %d records take %d bytes; want %d records in about half of %d bytes",
			found, m.RecordCount(), after, keys/2, before)
	}
	if again, _ := s.States.CompactForgotten(t.Context(), time.Hour); again || !s.States.HasSpaceToForget(full) {
		t.Errorf("after the compaction: more to compact = %v, space for a step = %v; want false and true", again, s.States.HasSpaceToForget(full))
	}
}
