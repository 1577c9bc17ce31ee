package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A day's responses expire at the rate at which new ones come, and a purge runs every 30 s.
func TestSteadyExpiryDoesNotRewriteTheState(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, c := range map[string]struct {
		namespaces int
		anyTTL     bool
	}{"one namespace": {1, false}, "ttls of every length": {1, true}, "five namespaces": {5, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := vfs.NewMem()
			s, err := openDiskState("state", stateOptions{FS: disk, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { panic(err) }})
			must(t, err)
			defer s.Close()
			defer s.pacer.suspendPacing()()

			m, random := fsm.New(s), rand.NewChaCha8([32]byte{})
			const records, day, step = 14_400, 24 * time.Hour, 6 * time.Second
			run := func(now, ttl time.Duration) []byte {
				ns, key, response := fmt.Sprint("ns-", m.RecordCount()%int64(c.namespaces)), fmt.Sprint(random.Uint64()), make([]byte, 1200)
				_, _ = random.Read(response)
				r := applyCommandAtTime(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_RESERVE, Namespace: ns, Key: key, AttemptId: "a",
				})
				r = applyCommandAtTime(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_COMMIT, Namespace: ns, Key: key, Token: r.Record.Token, OutcomeDigest: "d",
					Response: response, HasResponse: true, TtlUs: fsm.Micros(ttl),
				})
				if r.Outcome != fsm.OutcomeCommitted {
					t.Fatalf("the commit was rejected with %s (%s), want it committed", r.Code, r.Detail)
				}
				return response
			}

			for i := range c.namespaces {
				applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fmt.Sprint("ns-", i)})
			}
			minutes := nodetest.ShortOrLong(15, 120)
			expired, kept := run(0, time.Duration(minutes)*time.Minute-step), run(0, day)
			for i := range time.Duration(records) {
				run(0, (i+1)*step)
			}
			must(t, s.compactAll(t.Context()))

			written := func() uint64 { all := s.db.Metrics().Total(); return all.TableBytesCompacted + all.TableBytesFlushed }
			size, before := uint64(s.db.Metrics().Total().TablesSize), written()
			for now := step; now <= time.Duration(minutes)*time.Minute; now += step {
				ttl := day
				if c.anyTTL {
					ttl = step + time.Duration(random.Uint64()%uint64(day-step))
				}
				if run(now, ttl); now%(30*time.Second) == 0 {
					must(t, s.purge(t.Context()))
				}
			}

			each, tables := (written()-before)/uint64(minutes), s.db.Metrics().Total().TablesCount
			t.Logf("%d bytes written a minute for a state of %d, in %d tables", each, size, tables)
			if each > size*2/3 || tables > 120 {
				t.Errorf("purges write %d bytes a minute for a state of %d, and leave %d tables; "+
					"want at most two thirds of the state, and 120 tables", each, size, tables)
			}
			nodetest.Eventually(t, "the response that expired last has left the files", func() bool {
				return !stateInFSContainsResponse(disk, expired)
			})
			if !stateInFSContainsResponse(disk, kept) {
				t.Error("a response that has not expired is in no file")
			}
		})
	}
}

// stateInFSContainsResponse reports whether a file of the state has a part of the response.
func stateInFSContainsResponse(disk vfs.FS, response []byte) bool {
	names, _ := disk.List("state")
	return slices.ContainsFunc(names, func(name string) bool {
		f, err := disk.Open("state/" + name)
		if err != nil {
			return false // it was just deleted
		}
		defer f.Close()
		b, _ := io.ReadAll(f)
		return bytes.Contains(b, response[100:140])
	})
}

// A view keeps the deleted bytes through a compaction, and then the node restarts.
func TestPurgeErasesDeletedResponsesFromDisk(t *testing.T) {
	t.Parallel()
	for after, c := range map[time.Duration]*fsm.Command{
		0:              {Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: "secret", Actor: "ops", Reason: "asked"},
		25 * time.Hour: {Op: fsmpb.Op_OP_TICK},
	} {
		t.Run(c.Op.String(), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			s, m := openStoreWithState(t, dir)
			for i := range 300 { // so that pebble itself does not think the file worth rewriting
				commitRandomResponse(m, "default", fmt.Sprint("other-", i), 1000)
			}
			must(t, s.States.Compact(t.Context()))

			secret := commitRandomResponse(m, "default", "secret", 1000)
			view := m.View()
			applyCommandAtTime(m, after, c)
			kept := commitRandomResponse(m, "default", "secret-2", 1000)
			must(t, s.States.engine.(*diskState).compactSpan(t.Context(), fsm.Span{From: []byte{0}, To: []byte{0xff}}))

			impatient, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if err := s.States.Purge(impatient); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("purge while a view is open: err = %v, want it to wait until its deadline", err)
			}

			view.Release()
			mustCloseStore(t, s)
			s, _ = openStoreWithState(t, dir)
			must(t, s.States.Purge(t.Context()))
			mustCloseStore(t, s)
			if stateFilesContainResponse(t, dir, secret) || !stateFilesContainResponse(t, dir, kept) {
				t.Errorf("after a purge the files have the deleted response = %v and the live one = %v, "+
					"want false and true",
					stateFilesContainResponse(t, dir, secret), stateFilesContainResponse(t, dir, kept))
			}
		})
	}
}

func TestCompactionFreesTheSpaceOfSweptRecords(t *testing.T) {
	t.Parallel()
	s, m := openStoreWithState(t, t.TempDir())
	for i := range 1000 {
		commitRandomResponse(m, "default", fmt.Sprint("order-", i), 0)
	}
	size := func() int64 {
		must(t, s.States.Compact(t.Context()))
		return s.States.engine.(*diskState).db.Metrics().Total().TablesSize
	}
	before := size()
	applyCommandAtTime(m, 9*24*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: 1000})
	if after := size(); m.RecordCount() != 0 || after >= before/4 {
		t.Errorf("after a sweep and a compaction %d records take %d bytes, "+
			"want 0 records in under a quarter of %d bytes", m.RecordCount(), after, before)
	}
}

// Under load there are many sweeps a second, and a purge compacts each noted span by itself.
func TestSweepsScheduleNoPurgeButNamespaceDeletionDoes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, m := openStoreWithState(t, dir)
	applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "team"})
	for i := range 1000 {
		commitRandomResponse(m, "team", fmt.Sprint("order-", i), 0)
	}
	sweep := func(limit uint32) int {
		return applyCommandAtTime(m, 9*24*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: limit}).Removed
	}
	if removed := sweep(600); removed != 600 || s.States.PurgeDue() {
		t.Errorf("the sweep removed %d records, purge due = %v; want 600 and no purge", removed, s.States.PurgeDue())
	}
	mustCloseStore(t, s)
	s, m = openStoreWithState(t, dir)
	if removed := sweep(399); removed != 399 || m.RecordCount() != 1 {
		t.Errorf("the sweep after a restart removed %d records and left %d, want 399 and 1", removed, m.RecordCount())
	}
	applyCommandAtTime(m, 9*24*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "team", Force: true})
	if _, noted := s.States.engine.Get(pendingPurgeKey(fsm.Span{From: []byte("tteam\x00")}), nil); !noted {
		t.Error("the removal index of a deleted namespace stays in the files")
	}
}

// Each purge follows on new records, whose keys are spread over all others.
func TestPurgeDoesNotRewriteTheWholeState(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		namespaces int
		redact     bool
	}{"100 namespaces": {100, false}, "300 namespaces": {300, false}, "redactions": {1, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStateWithUnpacedCompaction(t, vfs.NewMem(), nil)
			m, random := fsm.New(s), rand.NewChaCha8([32]byte{})
			run := func(i int, now, ttl time.Duration) *fsm.Record {
				ns, noise := fmt.Sprintf("ns-%03d", i%c.namespaces), make([]byte, 1000)
				_, _ = random.Read(noise)
				claim := applyCommandAtTime(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_RESERVE, Namespace: ns, Key: fmt.Sprint(random.Uint64()), AttemptId: "a",
					Holder: fmt.Sprintf("%x", noise),
				}).Record
				return applyCommandAtTime(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_COMMIT, Namespace: ns, Key: claim.Key, Token: claim.Token, OutcomeDigest: "d",
					Response: noise[:20], HasResponse: true, TtlUs: fsm.Micros(ttl),
				}).Record
			}

			for i := range c.namespaces {
				applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fmt.Sprintf("ns-%03d", i)})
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
				applyCommandAtTime(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_REDACT, Namespace: last.Namespace, Key: last.Key, Actor: "ops", Reason: "asked",
				})
			}

			must(t, states.Purge(t.Context()))
			if wrote := states.Written() - before; wrote == 0 || wrote > size*2/3 {
				t.Errorf("a purge wrote %d bytes for a state of %d, want more than 0 and at most two thirds",
					wrote, size)
			}
		})
	}
}
