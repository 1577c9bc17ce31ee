package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	snapshotsKept    = 3               // so that an older one can replace a damaged one (R8)
	oldSnapshotParts = ".tmp"          // suffix of a snapshot that is still being written
	snapshotMeta     = "meta.json"     // raft's description of a snapshot
	snapshotMetaSum  = "meta.json.sum" // our checksum over it
	snapshotState    = "state.bin"
	// snapshotSyncEach is how much of a snapshot is written before a sync. One sync
	// at the end would write hundreds of MB, and log entries would have to wait for
	// it.
	snapshotSyncEach = 4 << 20
)

var crc64ECMA = crc64.MakeTable(crc64.ECMA)

// snapshotFiles stores raft's snapshots, and adds a checksum over their
// description. raft has one over the state only. A flipped bit in the description
// would change the index, the term or the members, and the node would go on with
// that. A snapshot whose description does not match its checksum is never returned;
// carried decides what that means at a start.
//
// The checksum is on the disk before raft gives the snapshot its name. So after any
// crash, every named snapshot has a checksum. raft removes older snapshots and
// compacts the log only after that.
type snapshotFiles struct {
	*raft.FileSnapshotStore
	path   string
	logger hclog.Logger
}

// snapshotDoc is the content of raft's meta.json.
type snapshotDoc struct {
	raft.SnapshotMeta
	CRC []byte // CRC-64 of the state
}

// badSnapshot is a damaged snapshot. Its term and index come from the name of its
// directory, which is not part of its files.
type badSnapshot struct {
	name        string
	term, index uint64
	why         error
}

// openSnapshots opens the snapshots in dir. It removes unfinished ones, which
// raft's store would keep for ever (R24).
func openSnapshots(dir string, logger hclog.Logger) (*snapshotFiles, error) {
	path := filepath.Join(dir, SnapshotsDir)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, Refusef("snapshot directory %s cannot be made: %w", path, err)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, Refusef("snapshot directory %s cannot be read: %w", path, err)
	}
	for _, e := range entries {
		if e.IsDir() && strings.HasSuffix(e.Name(), oldSnapshotParts) {
			if err := os.RemoveAll(filepath.Join(path, e.Name())); err != nil {
				return nil, Refusef("unfinished snapshot %s cannot be removed: %w", e.Name(), err)
			}
		}
	}
	logger = logger.Named("snapshot")
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, logger)
	if err != nil {
		return nil, Refusef("snapshot directory %s cannot be used: %w", path, err)
	}
	return &snapshotFiles{files, path, logger}, nil
}

// scan reads all descriptions. good has those that match their checksums, newest
// first.
func (s *snapshotFiles) scan() (good []*raft.SnapshotMeta, bad []badSnapshot, err error) {
	entries, err := os.ReadDir(s.path)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		b := badSnapshot{name: e.Name()}
		var made uint64
		_, _ = fmt.Sscanf(b.name, "%d-%d-%d", &b.term, &b.index, &made)
		if !e.IsDir() || b.name != fmt.Sprintf("%d-%d-%d", b.term, b.index, made) {
			continue // not a snapshot
		}
		meta, err := s.meta(b.name)
		if err != nil {
			b.why = err
			bad = append(bad, b)
			continue
		}
		good = append(good, meta)
	}
	slices.SortFunc(good, func(a, b *raft.SnapshotMeta) int {
		return slices.Compare([]uint64{b.Term, b.Index}, []uint64{a.Term, a.Index})
	})
	return good, bad, nil
}

// meta reads a description and checks it against its checksum.
func (s *snapshotFiles) meta(id string) (*raft.SnapshotMeta, error) {
	b, err := os.ReadFile(filepath.Join(s.path, id, snapshotMeta))
	if err != nil {
		return nil, err
	}
	sum, err := os.ReadFile(filepath.Join(s.path, id, snapshotMetaSum))
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(sum, metaChecksum(b)) {
		return nil, errors.New(snapshotMeta + " has a wrong checksum")
	}
	var doc snapshotDoc
	if err := json.Unmarshal(b, &doc); err != nil {
		return nil, err
	}
	if doc.ID != id {
		return nil, fmt.Errorf("its description names snapshot %s", doc.ID)
	}
	return &doc.SnapshotMeta, nil
}

func metaChecksum(b []byte) []byte {
	return fmt.Appendf(nil, "%d %08x\n", checksumVersion, crc32.Checksum(b, castagnoli))
}

// List implements raft.SnapshotStore.
func (s *snapshotFiles) List() ([]*raft.SnapshotMeta, error) {
	good, bad, err := s.scan()
	for _, b := range bad {
		if !errors.Is(b.why, fs.ErrNotExist) { // it may just be being removed
			s.logger.Error("damaged snapshot", "name", b.name, "error", b.why)
		}
	}
	return good[:min(len(good), snapshotsKept)], err
}

// remove removes a damaged snapshot that is not needed.
func (s *snapshotFiles) remove(b badSnapshot) error {
	s.logger.Error("removing a damaged snapshot: using the previous one and the log", "name", b.name, "error", b.why)
	if err := os.RemoveAll(filepath.Join(s.path, b.name)); err != nil {
		return Refusef("damaged snapshot %s cannot be removed: %w", b.name, err)
	}
	return nil
}

// Create implements raft.SnapshotStore. Other users of the host cannot read
// snapshots: they contain all responses.
func (s *snapshotFiles) Create(version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	inner, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	sink := &checksumSink{SnapshotSink: inner, path: filepath.Join(s.path, inner.ID()), sum: crc64.New(crc64ECMA)}
	part := sink.path + oldSnapshotParts
	sink.state, err = os.OpenFile(filepath.Join(part, snapshotState), os.O_RDWR, 0)
	if err != nil {
		return nil, errors.Join(err, inner.Cancel())
	}
	sink.sync = sink.state.Sync
	err = filepath.WalkDir(part, func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.Chmod(name, 0o700)
		default:
			return os.Chmod(name, 0o600)
		}
	})
	var b []byte
	if err == nil {
		b, err = os.ReadFile(filepath.Join(part, snapshotMeta))
	}
	if err == nil {
		err = json.Unmarshal(b, &sink.doc)
	}
	if err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// Open implements raft.SnapshotStore.
func (s *snapshotFiles) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if _, err := s.meta(id); err != nil {
		return nil, nil, fmt.Errorf("storage: snapshot %s is damaged: %w", id, err)
	}
	return s.FileSnapshotStore.Open(id)
}

// check compares the state of a snapshot with its checksum.
func (s *snapshotFiles) check(id string) error {
	_, r, err := s.Open(id)
	if err != nil {
		return err
	}
	return r.Close()
}

// checksumSink adds the checksum to a snapshot, and syncs it in pieces.
type checksumSink struct {
	raft.SnapshotSink
	path     string      // of the finished snapshot
	doc      snapshotDoc // what raft will write
	sum      hash.Hash64 // of the state
	state    *os.File    // the file of raft's sink, opened a second time
	sync     func() error
	unsynced int
	over     bool
}

// Write implements raft.SnapshotSink.
func (s *checksumSink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	_, _ = s.sum.Write(b[:n])
	s.doc.Size += int64(n)
	if s.unsynced += n; err == nil && s.unsynced >= snapshotSyncEach {
		s.unsynced = 0
		err = s.sync()
	}
	return n, err
}

// Cancel implements raft.SnapshotSink.
func (s *checksumSink) Cancel() error {
	if s.over {
		return nil
	}
	s.over = true
	return errors.Join(s.state.Close(), s.removeParts())
}

// removeParts cancels raft's sink. That keeps its file if the last bytes cannot be written,
// which is the case on a full disk.
func (s *checksumSink) removeParts() error {
	return errors.Join(s.SnapshotSink.Cancel(), os.RemoveAll(s.path+oldSnapshotParts))
}

// Close writes the checksum and finishes the snapshot. After an error the snapshot
// does not exist, and the older ones still do.
func (s *checksumSink) Close() error {
	if s.over {
		return nil
	}
	s.over = true
	if err := s.state.Close(); err != nil {
		return errors.Join(err, s.removeParts())
	}
	s.doc.CRC = s.sum.Sum(nil)
	var meta bytes.Buffer
	if err := json.NewEncoder(&meta).Encode(&s.doc); err != nil { // the same encoding as raft's
		return errors.Join(err, s.removeParts())
	}
	if err := writeMetaSum(s.path+oldSnapshotParts, metaChecksum(meta.Bytes())); err != nil {
		return errors.Join(fmt.Errorf("storage: snapshot %s gets no checksum: %w", s.SnapshotSink.ID(), err), s.removeParts())
	}
	if err := s.SnapshotSink.Close(); err != nil {
		return errors.Join(err, s.removeParts())
	}
	// raft will compact its log up to this snapshot, so a start must be able to use
	// it.
	b, err := os.ReadFile(filepath.Join(s.path, snapshotMeta))
	if err == nil && !bytes.Equal(b, meta.Bytes()) {
		err = fmt.Errorf("storage: %s of snapshot %s differs from what was written", snapshotMeta, s.SnapshotSink.ID())
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(s.path))
	}
	return nil
}

// writeMetaSum writes the checksum into the directory of an unfinished snapshot. It
// syncs the directory, so that all names are on the disk before the directory is
// renamed.
func writeMetaSum(dir string, sum []byte) error {
	f, err := os.OpenFile(filepath.Join(dir, snapshotMetaSum), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(sum)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return SyncDir(dir)
}
