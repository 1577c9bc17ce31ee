package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

const (
	// checksumVersion is the first byte of the checksum of a stored entry.
	checksumVersion = 1
	checksumLen     = 9
)

// errDamaged means that a stored entry or setting is not what was written.
var errDamaged = errors.New("damaged")

// checksumLogStore is a raft.LogStore that never returns another entry than the one that
// was stored. Each stored entry has a checksum over index, term, type and data in
// its Extensions. The command in it has its own checksum, too, which its proposer
// has added. Each checksum covers the one of the entry before. So if the store
// loses a deletion, and an old entry is back, the entry after it does not match.
type checksumLogStore struct {
	inner    raft.LogStore
	watchdog diskWatchdog
	tip      raft.Log // the last stored entry, with its checksum; raft stores one batch after the other
	// deletable, if set, returns the last index that a compaction may delete.
	deletable   func() (uint64, error)
	placeholder atomic.Pointer[raft.Log] // see placeholderEntryForSnapshot; may be nil
	sizes       logSizeTracker
	// tailDeleted is set from raft's deletion of the log's end until the append that replaces it.
	// If that append fails, raft still believes in the deleted entries: it refuses all
	// that follow, and votes as if it had them. Only a restart corrects that.
	tailDeleted atomic.Bool
}

// FirstIndex implements raft.LogStore.
func (s *checksumLogStore) FirstIndex() (i uint64, err error) {
	err = s.watchdog.runReportingDamage("first log index", func() (err error) { i, err = s.inner.FirstIndex(); return err })
	return i, err
}

// LastIndex implements raft.LogStore.
func (s *checksumLogStore) LastIndex() (i uint64, err error) {
	err = s.watchdog.runReportingDamage("last log index", func() (err error) { i, err = s.inner.LastIndex(); return err })
	return i, err
}

// GetLog returns the entry at index, raft.ErrLogNotFound itself (raft compares with
// ==), or an error that was reported as damage.
func (s *checksumLogStore) GetLog(index uint64, log *raft.Log) error {
	err := s.watchdog.runReportingDamage(fmt.Sprintf("log entry %d", index), func() error { return s.readAndVerify(index, log) })
	if errors.Is(err, raft.ErrLogNotFound) {
		if a := s.placeholder.Load(); a != nil && a.Index == index {
			if first, _ := s.FirstIndex(); first == index+1 {
				*log = *a
				return nil
			}
		}
		return raft.ErrLogNotFound
	}
	return err
}

// readAndVerify is GetLog, but does not report damage to the watchdog.
func (s *checksumLogStore) readAndVerify(index uint64, log *raft.Log) error {
	var l raft.Log
	if err := s.inner.GetLog(index, &l); errors.Is(err, raft.ErrLogNotFound) || isStoreClosedError(err) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	if err := verifyAndStripEntryChecksum(index, &l); err != nil {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	*log = l
	return nil
}

// StoreLog implements raft.LogStore.
func (s *checksumLogStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs adds the checksums and writes all entries in one transaction. It
// refuses all of them if one is not what its proposer made.
func (s *checksumLogStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	err := s.storeWithChecksums(logs)
	if s.tailDeleted.Swap(false) && err != nil && !isStoreClosedError(err) {
		s.watchdog.onDamage(&HaltError{ExitStalled, fmt.Errorf(
			"the end of this node's log could not be replaced by the leader's (%w); "+
				"nothing is lost: remove the cause, and start the node again", err)})
	}
	return err
}

func (s *checksumLogStore) storeWithChecksums(logs []*raft.Log) error {
	before, err := s.readPrecedingEntryChecksum(logs[0].Index)
	if err != nil {
		return err
	}

	summed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			if err := fsm.CheckEntry(l.Data); err != nil {
				return fmt.Errorf("storage: entry %d is not stored: %w", l.Index, err)
			}
		}
		if len(l.Extensions) != 0 {
			return fmt.Errorf("storage: entry %d is not stored: it has extensions", l.Index)
		}
		c := *l // raft and its cache keep l
		c.Extensions = encodeEntryChecksum(&c, before)
		before = checksumStoredInEntry(&c)
		summed[i] = &c
	}

	err = s.watchdog.runWriteWithDeadline("store log entries", func() error { return s.inner.StoreLogs(summed) })
	if err == nil {
		s.tip = *summed[len(summed)-1]
		s.tip.Data = nil
		s.sizes.addEntries(logs...)
	}
	return err
}

// readPrecedingEntryChecksum returns the checksum of the entry before index, or 0 if there is none.
func (s *checksumLogStore) readPrecedingEntryChecksum(index uint64) (uint32, error) {
	if s.tip.Index > 0 && s.tip.Index+1 == index {
		return checksumStoredInEntry(&s.tip), nil
	}
	var l raft.Log
	err := s.watchdog.runReportingDamage("log entry before the next", func() error { return s.inner.GetLog(index-1, &l) })
	if errors.Is(err, raft.ErrLogNotFound) {
		return 0, nil
	}
	return checksumStoredInEntry(&l), err
}

// DeleteRange deletes the entries from first to last, inclusive. A compaction stops
// at deletable; raft tries again at the next one.
func (s *checksumLogStore) DeleteRange(first, last uint64) error {
	low, err := s.FirstIndex()
	if err != nil {
		return err
	}
	high, err := s.LastIndex()
	if err != nil || high == 0 {
		return err
	}
	if first <= low && last < high && s.deletable != nil {
		limit, err := s.deletable()
		if err != nil {
			return err
		}
		if last = min(last, limit); last < low {
			return nil
		}
	}
	if err = s.deleteEntries(first, last); err == nil && last >= high {
		s.tailDeleted.Store(true)
	}
	return err
}

func (s *checksumLogStore) deleteEntries(first, last uint64) error {
	err := s.watchdog.runWriteWithDeadline("delete log entries", func() error { return s.inner.DeleteRange(first, last) })
	if err == nil {
		s.sizes.removeRange(first, last)
	}
	return err
}

// encodeEntryChecksum returns the extension for l, which follows an entry with the
// checksum before.
func encodeEntryChecksum(l *raft.Log, before uint32) []byte {
	var h [21]byte
	binary.BigEndian.PutUint64(h[0:], l.Index)
	binary.BigEndian.PutUint64(h[8:], l.Term)
	h[16] = byte(l.Type)
	binary.BigEndian.PutUint32(h[17:], before)
	sum := crc32.Update(crc32.Checksum(h[:], castagnoli), castagnoli, l.Data)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{checksumVersion}, before), sum)
}

// checksumStoredInEntry returns the checksum of a stored entry; previousChecksumStoredInEntry returns that
// of the entry before it.
func checksumStoredInEntry(l *raft.Log) uint32 {
	if len(l.Extensions) != checksumLen {
		return 0
	}
	return binary.BigEndian.Uint32(l.Extensions[5:])
}

func previousChecksumStoredInEntry(l *raft.Log) uint32 {
	return binary.BigEndian.Uint32(l.Extensions[1:])
}

// verifyAndStripEntryChecksum checks a stored entry and removes its checksum.
func verifyAndStripEntryChecksum(index uint64, l *raft.Log) error {
	if len(l.Extensions) != checksumLen || l.Extensions[0] != checksumVersion {
		return errors.New("no checksum of this version")
	}
	if l.Index != index {
		return fmt.Errorf("its index is %d, not %d", l.Index, index)
	}
	if string(l.Extensions) != string(encodeEntryChecksum(l, previousChecksumStoredInEntry(l))) {
		return errors.New("wrong checksum")
	}
	if l.Type == raft.LogCommand {
		// An entry of a later version is not damaged. It is reported where it is
		// applied.
		if err := fsm.CheckEntry(l.Data); err != nil && !errors.Is(err, fsm.ErrUnknownFormat) {
			return err
		}
	}
	l.Extensions = nil
	return nil
}
