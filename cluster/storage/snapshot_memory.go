package storage

import (
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// memorySnapshotStore keeps the newest snapshot in memory. raft's own in-memory store
// returns snapshots that are still being written or were given up, and has no other
// one then.
type memorySnapshotStore struct {
	mu     sync.Mutex
	newest *raft.InmemSnapshotStore
}

func newMemorySnapshotStore() *memorySnapshotStore {
	return &memorySnapshotStore{newest: raft.NewInmemSnapshotStore()}
}

func (s *memorySnapshotStore) newestStore() *raft.InmemSnapshotStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// Create implements raft.SnapshotStore. The snapshot exists once it is closed.
func (s *memorySnapshotStore) Create(version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	next := raft.NewInmemSnapshotStore()
	sink, err := next.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	return &memorySnapshotSink{SnapshotSink: sink, store: s, next: next}, nil
}

// List implements raft.SnapshotStore.
func (s *memorySnapshotStore) List() ([]*raft.SnapshotMeta, error) { return s.newestStore().List() }

// Open implements raft.SnapshotStore.
func (s *memorySnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.newestStore().Open(id)
}

type memorySnapshotSink struct {
	raft.SnapshotSink
	store    *memorySnapshotStore
	next     *raft.InmemSnapshotStore
	finished bool
}

// Close implements raft.SnapshotSink.
func (s *memorySnapshotSink) Close() error {
	if !s.finished {
		s.store.mu.Lock()
		s.store.newest = s.next
		s.store.mu.Unlock()
	}
	s.finished = true
	return s.SnapshotSink.Close()
}

// Cancel implements raft.SnapshotSink.
func (s *memorySnapshotSink) Cancel() error {
	s.finished = true
	return s.SnapshotSink.Cancel()
}
