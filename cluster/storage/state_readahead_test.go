package storage

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
)

func TestReadAheadRunsSlowReadsWithBoundedConcurrency(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &States{}
		_, err := s.Open(0)
		must(t, err)
		const each = 10 * time.Millisecond
		var done atomic.Int32
		slow := func(fsm.Source) []fsm.ColdRead { time.Sleep(each); done.Add(1); return nil }
		list := func() (reads []fsm.ColdRead) {
			for range 320 {
				reads = append(reads, func(src fsm.Source) []fsm.ColdRead { return append(slow(src), slow) })
			}
			return reads
		}

		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() { s.ReadAhead(list()) })
		}
		time.Sleep(5*each + each/2)
		if n := done.Load(); n > 5*(10+maxWorkersTotal) {
			t.Errorf("10 callers have read ahead %d times in the time of 5 reads, want at most %d",
				n, 5*(10+maxWorkersTotal))
		}

		began := time.Now()
		s.ReadAheadOfEntry(list())
		if took := time.Since(began); took > 25*each {
			t.Errorf("beside 10 other callers, the 640 reads of an entry took the time of %d, want at most 25",
				took/each)
		}

		callers.Wait()
		if done.Load() != 11*640 || s.readWorkers.Load() != 0 {
			t.Errorf("%d reads were done and %d workers are left, want %d and 0",
				done.Load(), s.readWorkers.Load(), 11*640)
		}
	})
}
