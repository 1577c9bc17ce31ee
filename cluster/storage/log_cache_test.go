package storage

import (
	"errors"
	"runtime"
	"testing"
	"weak"

	"github.com/hashicorp/raft"
)

// A leader's log entry is part of its future, which holds the results of every
// command. The cache kept 487 MB for 220,000 records that were written in batches.
func TestLogCacheLetsRaftFuturesBeGarbageCollected(t *testing.T) {
	t.Parallel()
	c := &logCache{LogStore: raft.NewInmemStore()}
	type future struct {
		log     raft.Log
		results [1 << 10]byte
	}
	gone := func() weak.Pointer[future] {
		f := &future{log: raft.Log{Index: 1, Term: 1, Data: []byte("entry")}, results: [1 << 10]byte{1}}
		if err := c.StoreLogs([]*raft.Log{&f.log}); err != nil {
			t.Fatal(err)
		}
		return weak.Make(f)
	}()
	runtime.GC()
	if gone.Value() != nil {
		t.Error("the log cache keeps raft's future of an entry from being garbage collected")
	}
	var l raft.Log
	if err := c.GetLog(1, &l); err != nil || string(l.Data) != "entry" {
		t.Errorf("cached entry 1 = %q, %v; want the data that was stored", l.Data, err)
	}
}

// However large the entries are, the cache stays within its limit and returns what
// the log has.
func TestLogCacheIsBounded(t *testing.T) {
	t.Parallel()
	c := &logCache{LogStore: raft.NewInmemStore()}
	const size, last = 256 << 10, 200
	store := func(index, term uint64) {
		t.Helper()
		data := make([]byte, size)
		data[0] = byte(term)
		if err := c.StoreLog(&raft.Log{Index: index, Term: term, Data: data}); err != nil {
			t.Fatal(err)
		}
	}

	for i := range uint64(last) {
		store(i+1, 1)
	}
	if n := len(c.logs); n != logCacheBytes/(size+entryOverhead) || c.bytes != n*(size+entryOverhead) {
		t.Errorf("the log cache keeps %d entries and counts %d bytes, "+
			"want as many as fit into %d bytes, counted exactly", n, c.bytes, logCacheBytes)
	}

	if err := c.DeleteRange(last-1, last); err != nil { // a conflicting suffix
		t.Fatal(err)
	}
	var l raft.Log
	if err := c.GetLog(last, &l); err == nil {
		t.Error("the log cache returns an entry that was deleted")
	}

	store(last-1, 2)
	store(last+9, 2) // after a gap, as a snapshot leaves it
	for _, want := range []struct{ index, term uint64 }{{1, 1}, {last - 2, 1}, {last - 1, 2}, {last + 9, 2}} {
		if err := c.GetLog(want.index, &l); err != nil || l.Index != want.index || l.Data[0] != byte(want.term) {
			t.Errorf("GetLog(%d) = entry %d of term %d, %v; want the entry of term %d",
				want.index, l.Index, l.Term, err, want.term)
		}
	}
}

// A leader would send a deleted or misplaced entry to its followers, and a follower would apply it.
func TestLogCacheReturnsOnlyWhatTheLogHas(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*logCache) error{
		"deleting the first entry": func(c *logCache) error { return c.DeleteRange(1, 2) },
		"deleting the last entry":  func(c *logCache) error { return c.DeleteRange(4, 4) },
		"an append":                func(c *logCache) error { return c.StoreLog(&raft.Log{Index: 5, Term: 3}) },
		"an append after a gap":    func(c *logCache) error { return c.StoreLog(&raft.Log{Index: 6, Term: 3}) },
	} {
		c := &logCache{LogStore: raft.NewInmemStore()}
		appendLogEntries(t, c, 2, 4)
		must(t, change(c))

		for index := range uint64(8) {
			var got, want raft.Log
			err, wantErr := c.GetLog(index, &got), c.LogStore.GetLog(index, &want)
			if !errors.Is(err, wantErr) || !equalLogEntries([]*raft.Log{&got}, []*raft.Log{&want}) {
				t.Errorf("after %s: GetLog(%d) = entry %d, %v; want entry %d, %v", name, index, got.Index, err, want.Index, wantErr)
			}
		}
	}
}
