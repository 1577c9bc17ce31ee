package storage

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestTheBacklogOfPurgesIsKnown(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, m := openStoreWithState(t, dir)
	want := func(when string, waits, requested bool) {
		t.Helper()
		s.States.PurgeDue()
		if waited, asked := s.States.PurgeBacklog(); waited > 0 != waits || asked != requested {
			t.Errorf("%s: the purge backlog has waited %v, requested = %v; want a backlog = %v, requested = %v",
				when, waited, asked, waits, requested)
		}
	}

	commitRandomResponse(m, "default", "secret", 200_000/4)
	commitRandomResponse(m, "default", "other", 1000)
	want("at first", false, false)
	must(t, s.States.Compact(t.Context()))
	if held := s.States.HeldByViews(); held > 10_000 {
		t.Errorf("HeldByViews before any deletion = %d bytes, want at most 10,000", held)
	}

	applyCommandAt(m, 0, &fsm.Command{Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: "secret", Actor: "ops", Reason: "asked"})
	want("after a redaction", true, true)
	if held := s.States.HeldByViews(); held < 50_000 {
		t.Errorf("HeldByViews = %d bytes, want at least the 50,000 that wait for a purge", held)
	}

	must(t, s.States.Purge(t.Context()))
	want("after its purge", false, false)
	applyCommandAt(m, 25*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_TICK})
	want("after an expiry", true, false)

	mustCloseStore(t, s)
	s, _ = openStoreWithState(t, dir)
	want("after a restart", true, false)
}

// Each purge follows on new records, whose keys are spread over all others.
func TestAPurgeLeavesTheRecordsAlone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		namespaces int
		redact     bool
	}{"100 namespaces": {100, false}, "300 namespaces": {300, false}, "redactions": {1, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openUnpacedState(t, vfs.NewMem(), nil)
			m, random := fsm.New(s), rand.NewChaCha8([32]byte{})
			run := func(i int, now, ttl time.Duration) *fsm.Record {
				ns, noise := fmt.Sprintf("ns-%03d", i%c.namespaces), make([]byte, 1000)
				_, _ = random.Read(noise)
				claim := applyCommandAt(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_RESERVE, Namespace: ns, Key: fmt.Sprint(random.Uint64()), AttemptId: "a",
					Holder: fmt.Sprintf("%x", noise),
				}).Record
				return applyCommandAt(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_COMMIT, Namespace: ns, Key: claim.Key, Token: claim.Token, OutcomeDigest: "d",
					Response: noise[:20], HasResponse: true, TtlUs: fsm.Micros(ttl),
				}).Record
			}

			for i := range c.namespaces {
				applyCommandAt(m, 0, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fmt.Sprintf("ns-%03d", i)})
			}
			var last *fsm.Record
			for i := range 3000 {
				ttl := time.Duration(1+i/c.namespaces) * time.Minute
				if c.redact {
					ttl = time.Hour
				}
				last = run(i, 0, ttl)
			}
			must(t, s.compactAll(t.Context()))

			states := &States{engine: s}
			size, before := states.totalSSTableBytes(), states.Written()
			const now = 90 * time.Second
			for i := range 300 {
				run(i, now, time.Hour)
			}
			if c.redact {
				applyCommandAt(m, now, &fsm.Command{Op: fsmpb.Op_OP_REDACT, Namespace: last.Namespace, Key: last.Key, Actor: "ops", Reason: "asked"})
			}

			must(t, states.Purge(t.Context()))
			if wrote := states.Written() - before; wrote == 0 || wrote > size*2/3 {
				t.Errorf("a purge wrote %d bytes for a state of %d, want more than 0 and at most two thirds",
					wrote, size)
			}
		})
	}
}
