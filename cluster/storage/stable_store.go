package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/onced/onced/internal/fsowner"
)

// stableKeys are the settings that raft v1.8.0 keeps.
var stableKeys = []string{keyTerm, "LastVoteTerm", "LastVoteCand"}

const keyTerm = "CurrentTerm"

// settingsKey is the only key in raft.db. Its value has all settings after their
// checksum, so they are stored together or not at all.
var settingsKey = []byte("settings")

// errNotFound must have this text, because raft recognises a missing key by it.
var errNotFound = errors.New("not found")

// stableStore is a raft.StableStore in raft.db. A term or vote that is forgotten,
// or changed by a flipped bit, could elect two leaders in one term.
type stableStore struct {
	file interface {
		raft.StableStore
		io.Closer
	}
	watchdog diskWatchdog

	mu     sync.Mutex // guards values, and the order of writes
	values map[string][]byte
}

// openStableStore opens the settings in the file at path, or starts without any.
func openStableStore(path string, guard diskWatchdog) (*stableStore, error) {
	s := &stableStore{watchdog: guard, values: map[string][]byte{}}
	err := verifyBoltMetaPages(path)
	if err == nil {
		err = Recovered(func() error { return s.open(path) })
	}
	if err != nil && s.file != nil {
		err = errors.Join(err, Recovered(s.file.Close))
	}
	return s, err
}

func (s *stableStore) open(path string) error {
	file, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
		Timeout: time.Second, // the directory is locked, so no other process has it
	}})
	if err != nil {
		return err
	}
	s.file = file
	fsowner.Inherit(path)

	b, err := file.Get(settingsKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if len(b) < 4 || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:], castagnoli) {
		return errors.New("term and vote have a wrong checksum")
	}

	for _, key := range stableKeys {
		b = b[4:]
		n := int(binary.BigEndian.Uint32(b))
		s.values[key], b = slices.Clone(b[4:4+n]), b[n:]
	}
	return nil
}

// verifyBoltMetaPages returns an error if one of the two meta pages of the bolt file at path
// is damaged. bbolt would use the older page if the newer one is damaged, and so
// forget the last change, which may be a vote. A missing or empty file is new.
func verifyBoltMetaPages(path string) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(b) == 0 {
		return nil
	}
	if err != nil {
		return err
	}

	const header, pageSizeAt, pagesAt, sumAt, size = 16, 8, 40, 56, 64
	for page, at := 0, header; page < 2; page++ {
		if len(b) < at+size {
			return errors.New("truncated")
		}
		sum := fnv.New64a()
		_, _ = sum.Write(b[at : at+sumAt])
		if sum.Sum64() != binary.NativeEndian.Uint64(b[at+sumAt:]) {
			return fmt.Errorf("meta page %d has a wrong checksum", page)
		}
		pageSize := int(binary.NativeEndian.Uint32(b[at+pageSizeAt:]))
		if pages := int(binary.NativeEndian.Uint64(b[at+pagesAt:])); len(b) < pages*pageSize {
			return fmt.Errorf("truncated: %d bytes of at least %d", len(b), pages*pageSize)
		}
		at += pageSize
	}
	return nil
}

// Set implements raft.StableStore.
func (s *stableStore) Set(key, val []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(s.values)
	next[string(key)] = slices.Clone(val)
	// raft stores a vote's term first, and then its candidate. After a crash in between, it would take
	// the last term's candidate for the one that it has voted for, and vote without comparing logs.
	if string(key) == "LastVoteTerm" && !slices.Equal(val, s.values["LastVoteTerm"]) {
		delete(next, "LastVoteCand")
	}

	b := make([]byte, 4)
	for _, k := range stableKeys {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(next[k]))), next[k]...)
	}
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	err := s.watchdog.runWriteWithDeadline("store "+string(key), func() error {
		err := s.file.Set(settingsKey, b)
		if isDiskFullError(err) { // raft panics if it cannot store its term, so a full disk counts as a failed one
			err = errors.New(err.Error())
		}
		return err
	})
	if err == nil {
		s.values = next
	}
	return err
}

// Get implements raft.StableStore.
func (s *stableStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.values[string(key)]; len(v) > 0 {
		return v, nil
	}
	return nil, errNotFound
}

// SetUint64 implements raft.StableStore.
func (s *stableStore) SetUint64(key []byte, val uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 implements raft.StableStore.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(b), nil
}
