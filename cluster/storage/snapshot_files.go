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

	"github.com/onced/onced/internal/fsowner"
)

const (
	snapshotsKept       = 3               // so that an older one can replace a damaged one
	unfinishedSuffix    = ".tmp"          // suffix of a snapshot that is still being written
	snapshotMetaFile    = "meta.json"     // raft's description of a snapshot
	snapshotMetaSumFile = "meta.json.sum" // our checksum over it
	snapshotStateFile   = "state.bin"
	// snapshotSyncEach is how much of a snapshot is written before a sync. One sync
	// at the end would write hundreds of MB, and log entries would have to wait for
	// it.
	snapshotSyncEach = 4 << 20
)

var crc64ECMA = crc64.MakeTable(crc64.ECMA)

// fileSnapshotStore stores raft's snapshots, and adds a checksum over their description. raft has one
// over the state only. A flipped bit in the description would change the index, the term or the
// members, and the node would go on with that. A snapshot whose description does not match its
// checksum is never returned; findUsableSnapshot decides what that means at a start.
//
// The checksum is on the disk before raft gives the snapshot its name. So after any
// crash, every named snapshot has a checksum. raft removes older snapshots and
// compacts the log only after that.
type fileSnapshotStore struct {
	*raft.FileSnapshotStore
	path   string
	logger hclog.Logger
}

// snapshotMetaJSON is the content of raft's meta.json.
type snapshotMetaJSON struct {
	raft.SnapshotMeta
	CRC []byte // CRC-64 of the state
}

// damagedSnapshot is a damaged snapshot. Its term and index come from the name of its
// directory, which is not part of its files.
type damagedSnapshot struct {
	name        string
	term, index uint64
	why         error
}

// openFileSnapshotStore opens the snapshots in dir. It removes unfinished ones, which
// raft's store would keep for ever.
func openFileSnapshotStore(dir string, logger hclog.Logger) (*fileSnapshotStore, error) {
	path := filepath.Join(dir, SnapshotsDir)
	if err := fsowner.MkdirAll(path, 0o700); err != nil {
		return nil, Refusef("snapshot directory %s cannot be made: %w", path, err)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, Refusef("snapshot directory %s cannot be read: %w", path, err)
	}
	for _, e := range entries {
		if e.IsDir() && strings.HasSuffix(e.Name(), unfinishedSuffix) {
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
	return &fileSnapshotStore{files, path, logger}, nil
}

// listGoodAndDamaged reads all descriptions. good has those that match their checksums, newest
// first.
func (s *fileSnapshotStore) listGoodAndDamaged() (good []*raft.SnapshotMeta, bad []damagedSnapshot, err error) {
	entries, err := os.ReadDir(s.path)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		b := damagedSnapshot{name: e.Name()}
		var made uint64
		_, _ = fmt.Sscanf(b.name, "%d-%d-%d", &b.term, &b.index, &made)
		if !e.IsDir() || b.name != fmt.Sprintf("%d-%d-%d", b.term, b.index, made) {
			continue // not a snapshot
		}
		meta, err := s.readVerifiedMeta(b.name)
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

// readVerifiedMeta reads a description and checks it against its checksum.
func (s *fileSnapshotStore) readVerifiedMeta(id string) (*raft.SnapshotMeta, error) {
	b, err := os.ReadFile(filepath.Join(s.path, id, snapshotMetaFile))
	if err != nil {
		return nil, err
	}
	sum, err := os.ReadFile(filepath.Join(s.path, id, snapshotMetaSumFile))
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(sum, snapshotMetaChecksum(b)) {
		return nil, errors.New(snapshotMetaFile + " has a wrong checksum")
	}
	var doc snapshotMetaJSON
	if err := json.Unmarshal(b, &doc); err != nil {
		return nil, err
	}
	if doc.ID != id {
		return nil, fmt.Errorf("its description names snapshot %s", doc.ID)
	}
	return &doc.SnapshotMeta, nil
}

func snapshotMetaChecksum(b []byte) []byte {
	return fmt.Appendf(nil, "%d %08x\n", checksumVersion, crc32.Checksum(b, castagnoli))
}

// List implements raft.SnapshotStore.
func (s *fileSnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	good, bad, err := s.listGoodAndDamaged()
	for _, b := range bad {
		if !errors.Is(b.why, fs.ErrNotExist) { // it may just be being removed
			s.logger.Error("damaged snapshot", "name", b.name, "error", b.why)
		}
	}
	return good[:min(len(good), snapshotsKept)], err
}

// removeDamaged removes a damaged snapshot that is not needed.
func (s *fileSnapshotStore) removeDamaged(b damagedSnapshot) error {
	s.logger.Error("removing a damaged snapshot: using the previous one and the log", "name", b.name, "error", b.why)
	if err := os.RemoveAll(filepath.Join(s.path, b.name)); err != nil {
		return Refusef("damaged snapshot %s cannot be removed: %w", b.name, err)
	}
	return nil
}

// Create implements raft.SnapshotStore. Other users of the host cannot read
// snapshots: they contain all responses.
func (s *fileSnapshotStore) Create(version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	inner, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}

	sink := &snapshotChecksumSink{SnapshotSink: inner, path: filepath.Join(s.path, inner.ID()), sum: crc64.New(crc64ECMA)}
	part := sink.path + unfinishedSuffix
	sink.state, err = os.OpenFile(filepath.Join(part, snapshotStateFile), os.O_RDWR, 0)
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
	fsowner.Inherit(part)

	var b []byte
	if err == nil {
		b, err = os.ReadFile(filepath.Join(part, snapshotMetaFile))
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
func (s *fileSnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if _, err := s.readVerifiedMeta(id); err != nil {
		return nil, nil, fmt.Errorf("storage: snapshot %s is damaged: %w", id, err)
	}
	return s.FileSnapshotStore.Open(id)
}

// verifyChecksum compares the state of a snapshot with its checksum.
func (s *fileSnapshotStore) verifyChecksum(id string) error {
	_, r, err := s.Open(id)
	if err != nil {
		return err
	}
	return r.Close()
}

// snapshotChecksumSink adds the checksum to a snapshot, and syncs it in pieces.
type snapshotChecksumSink struct {
	raft.SnapshotSink
	path     string           // of the finished snapshot
	doc      snapshotMetaJSON // what raft will write
	sum      hash.Hash64      // of the state
	state    *os.File         // the file of raft's sink, opened a second time
	sync     func() error
	unsynced int
	finished bool
}

// Write implements raft.SnapshotSink.
func (s *snapshotChecksumSink) Write(b []byte) (int, error) {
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
func (s *snapshotChecksumSink) Cancel() error {
	if s.finished {
		return nil
	}
	s.finished = true
	return errors.Join(s.state.Close(), s.removeUnfinishedFiles())
}

// removeUnfinishedFiles cancels raft's sink. That keeps its file if the last bytes cannot be written,
// which is the case on a full disk.
func (s *snapshotChecksumSink) removeUnfinishedFiles() error {
	return errors.Join(s.SnapshotSink.Cancel(), os.RemoveAll(s.path+unfinishedSuffix))
}

// Close writes the checksum and finishes the snapshot. After an error the snapshot
// does not exist, and the older ones still do.
func (s *snapshotChecksumSink) Close() error {
	if s.finished {
		return nil
	}
	s.finished = true
	if err := s.state.Close(); err != nil {
		return errors.Join(err, s.removeUnfinishedFiles())
	}

	s.doc.CRC = s.sum.Sum(nil)
	var meta bytes.Buffer
	if err := json.NewEncoder(&meta).Encode(&s.doc); err != nil { // the same encoding as raft's
		return errors.Join(err, s.removeUnfinishedFiles())
	}
	if err := writeMetaChecksum(s.path+unfinishedSuffix, snapshotMetaChecksum(meta.Bytes())); err != nil {
		return errors.Join(fmt.Errorf("storage: snapshot %s gets no checksum: %w", s.SnapshotSink.ID(), err),
			s.removeUnfinishedFiles())
	}
	if err := s.SnapshotSink.Close(); err != nil {
		return errors.Join(err, s.removeUnfinishedFiles())
	}

	// raft will compact its log up to this snapshot, so a start must be able to use
	// it.
	b, err := os.ReadFile(filepath.Join(s.path, snapshotMetaFile))
	if err == nil && !bytes.Equal(b, meta.Bytes()) {
		err = fmt.Errorf("storage: %s of snapshot %s differs from what was written", snapshotMetaFile, s.SnapshotSink.ID())
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(s.path))
	}
	return nil
}

// writeMetaChecksum writes the checksum into the directory of an unfinished snapshot. It
// syncs the directory, so that all names are on the disk before the directory is
// renamed.
func writeMetaChecksum(dir string, sum []byte) error {
	f, err := fsowner.CreateNew(filepath.Join(dir, snapshotMetaSumFile))
	if err != nil {
		return err
	}
	_, err = f.Write(sum)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return fsowner.SyncDir(os.Open, dir)
}
