package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func applyCommandAt(m *fsm.Machine, at time.Duration, c *fsm.Command) fsm.Result {
	return m.Apply(m.Index()+1, &fsm.Entry{TimeUs: fsm.Micros(time.Hour + at), Commands: []*fsm.Command{c}})[0]
}

// commitRandomResponse commits a key with a response that cannot be compressed.
func commitRandomResponse(m *fsm.Machine, ns, key string, size int) []byte {
	response := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(m.Index()), byte(m.Index() >> 8)}).Read(response)
	r := applyCommandAt(m, 0, &fsm.Command{Op: fsmpb.Op_OP_RESERVE, Namespace: ns, Key: key, AttemptId: "a"})
	applyCommandAt(m, 0, &fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Namespace: ns, Key: key, Token: r.Record.Token,
		OutcomeDigest: "d", Response: response, HasResponse: true,
	})
	return response
}

// stateFilesContain reports whether the state of a closed store has a part of the response.
func stateFilesContain(t *testing.T, dir string, response []byte) bool {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(dir, StateDir, "*", "*"))
	for _, name := range names {
		b, err := os.ReadFile(name)
		must(t, err)
		if bytes.Contains(b, response[100:140]) {
			return true
		}
	}
	return false
}

// A view keeps the deleted bytes through a compaction, and then the node restarts.
func TestDeletedResponsesLeaveTheFiles(t *testing.T) {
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
			applyCommandAt(m, after, c)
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
			if stateFilesContain(t, dir, secret) || !stateFilesContain(t, dir, kept) {
				t.Errorf("after a purge the files have the deleted response = %v and the live one = %v, "+
					"want false and true", stateFilesContain(t, dir, secret), stateFilesContain(t, dir, kept))
			}
		})
	}
}

func TestSweptRecordsLeaveTheFiles(t *testing.T) {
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
	applyCommandAt(m, 9*24*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: 1000})
	if after := size(); m.RecordCount() != 0 || after >= before/4 {
		t.Errorf("after a sweep and a compaction %d records take %d bytes, "+
			"want 0 records in under a quarter of %d bytes", m.RecordCount(), after, before)
	}
}

// Under load there are many sweeps a second, and a purge compacts each noted span by itself.
func TestSweepsNeedNoPurge(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, m := openStoreWithState(t, dir)
	applyCommandAt(m, 0, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "team"})
	for i := range 1000 {
		commitRandomResponse(m, "team", fmt.Sprint("order-", i), 0)
	}
	sweep := func(limit uint32) int {
		return applyCommandAt(m, 9*24*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: limit}).Removed
	}
	if removed := sweep(600); removed != 600 || s.States.PurgeDue() {
		t.Errorf("the sweep removed %d records, purge due = %v; want 600 and no purge", removed, s.States.PurgeDue())
	}
	mustCloseStore(t, s)
	s, m = openStoreWithState(t, dir)
	if removed := sweep(399); removed != 399 || m.RecordCount() != 1 {
		t.Errorf("the sweep after a restart removed %d records and left %d, want 399 and 1", removed, m.RecordCount())
	}
	applyCommandAt(m, 9*24*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "team", Force: true})
	if _, noted := s.States.engine.Get(pendingPurgeKey(fsm.Span{From: []byte("tteam\x00")}), nil); !noted {
		t.Error("the removal index of a deleted namespace stays in the files")
	}
}

func commandEntry(t *testing.T, index uint64, c *fsm.Command) *raft.Log {
	data, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1, Commands: []*fsm.Command{c}})
	must(t, err)
	return &raft.Log{Index: index, Term: 2, Data: data}
}

func TestTheLogIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := openStoreWithState(t, dir)
	space, last := Space{Free: 1 << 40, Total: 8 << 20}, uint64(0) // a bound of ten entries
	grow := func(n, least, most uint64, when string) {
		t.Helper()
		for range n {
			last++
			must(t, s.Logs.StoreLog(commandEntry(t, last, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Response: make([]byte, 100<<10)})))
		}
		for range 2 {
			must(t, s.BoundLog(space, func() {
				last++ // markers are named by index and millisecond
				appendLogEntries(t, s.Logs, last, last)
				must(t, s.writeMarkerSnapshot(&raft.SnapshotMeta{Index: last, Term: 2}))
			}))
		}
		var large uint64
		must(t, s.log.Walk(func(l *raft.Log) error { large += uint64(len(l.Data) / (100 << 10)); return nil }))
		if large < least || large > most {
			t.Fatalf("%s: the size limit leaves %d large entries in the log, want %d to %d", when, large, least, most)
		}
	}

	grow(5, 5, 5, "below the bound")
	grow(20, 10, 12, "after a burst")

	has := last
	canContinue := func(when string) { // raft names the receiver's last entry in the call that sends the next
		t.Helper()
		if err := s.Logs.GetLog(has, new(raft.Log)); err != nil {
			t.Fatalf("%s, the receiver's last entry is gone, so it needs another snapshot: %v", when, err)
		}
	}
	transfer := s.snaps.newTransfer(has)
	grow(20, 20, 21, "during a transfer")
	canContinue("after a transfer")

	has = last - 16
	transfer.Installed(func() uint64 { return has })
	must(t, transfer.Close())
	grow(0, 14, 17, "while the receiver catches up")
	canContinue("while it catches up")

	space.Free = 1
	grow(0, 10, 12, "when the disk is low on space")

	mustCloseStore(t, s)
	s, _ = mustOpenStore(t, dir)
	s.States.engine = memoryState{}
	grow(5, 10, 12, "after a restart")
}

func TestAFullDiskTakesWhatFreesSpace(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	l := mustOpenLog(t, disk, false)
	defer l.Close()
	disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: minFreeForWrite - 1, TotalBytes: 1 << 30})
	must(t, l.StoreLog(&raft.Log{Index: 1, Term: 2, Type: raft.LogNoop}))
	must(t, l.StoreLog(commandEntry(t, 2, &fsm.Command{Op: fsmpb.Op_OP_SWEEP})))
	if err := l.StoreLog(commandEntry(t, 3, &fsm.Command{Op: fsmpb.Op_OP_RESERVE})); !isDiskFullError(err) {
		t.Errorf("appending a reserve on a full disk: err = %v, want a disk-full error", err)
	}
}
