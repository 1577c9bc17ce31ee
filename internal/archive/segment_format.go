package archive

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/s2"

	"github.com/onced/onced/fsm"
)

const (
	// maxSegmentBytes limits the entries of a segment, unless it has only one.
	maxSegmentBytes = 8 << 20
	// entryOverhead is the most that an entry takes beside its data, and the least that it counts for.
	entryOverhead = 32
	// maxEntries follows from these two. It bounds the memory of a decoded segment.
	maxEntries = maxSegmentBytes / entryOverhead
)

// Segment is a run of committed entries of the log.
type Segment struct {
	Owner
	Time      fsm.Time // the log time after the last entry
	StateHash uint64   // after the last entry; 0: not known, as in a backlog
	// Entries has at least one, of any type, with consecutive indexes. Only Index, Term, Type and
	// Data are kept.
	Entries []raft.Log
}

// Name returns the name under which the segment is stored.
func (s *Segment) Name() Name {
	first, last := s.Entries[0], s.Entries[len(s.Entries)-1]
	return Name{Owner: s.Owner, Kind: KindSegment, First: first.Index, Last: last.Index, Time: s.Time}
}

// EntryTime returns the timestamp of an entry. Only a command that this version can read has one.
// The log time after an entry is the latest timestamp so far.
func EntryTime(l *raft.Log) (at fsm.Time, ok bool) {
	if l.Type != raft.LogCommand {
		return 0, false
	}
	e, err := fsm.DecodeEntry(l.Data)
	if err != nil {
		return 0, false
	}
	return fsm.Time(e.TimeUs), true
}

// Encode returns the segment as it is stored.
func (s *Segment) Encode() []byte { return new(segmentEncoder).encode(s) }

// segmentEncoder keeps its buffers from one segment to the next.
type segmentEncoder struct{ plain, object []byte }

// encode returns bytes that are valid until the next call.
func (e *segmentEncoder) encode(s *Segment) []byte {
	b := appendLengthPrefixed(e.plain[:0], []byte(s.ClusterID))
	b = appendLengthPrefixed(b, []byte(s.Instance))
	b = binary.AppendUvarint(b, uint64(s.Time))
	b = binary.AppendUvarint(b, s.StateHash)
	b = binary.AppendUvarint(b, s.Entries[0].Index)
	b = binary.AppendUvarint(b, uint64(len(s.Entries)))
	for i := range s.Entries {
		l := &s.Entries[i]
		b = binary.AppendUvarint(b, l.Term)
		b = binary.AppendUvarint(b, uint64(l.Type))
		b = appendLengthPrefixed(b, l.Data)
	}
	e.plain = b

	object := appendMagicAndVersion(e.object[:0], segmentMagic)
	object = slices.Grow(object, s2.MaxEncodedLen(len(b)))
	//lint:ignore SA1019 Archive format 1 is S2, and earlier releases must be able to read it.
	compressed := s2.Encode(object[len(object):cap(object)], b)
	e.object = appendChecksum(object[:len(object)+len(compressed)])
	return e.object
}

func appendLengthPrefixed(b, data []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(data))), data...)
}

// DecodeSegment reads what Encode returned, in bounded memory. Its error is one of r, or wraps
// fsm.ErrDamaged or fsm.ErrUnknownFormat.
func DecodeSegment(r io.Reader) (*Segment, error) {
	compressed, err := readVerifiedPayload(r, segmentMagic)
	if err != nil {
		return nil, err
	}
	if size, err := s2.DecodedLen(compressed); err != nil || size > maxObjectSize {
		return nil, newDamagedError("the size of its entries is impossible")
	}
	plain, err := s2.Decode(nil, compressed)
	if err != nil {
		return nil, newDamagedError("it cannot be decompressed")
	}

	f := segmentFieldReader{rest: plain}
	s := &Segment{}
	s.ClusterID = string(f.readBytes())
	s.Instance = string(f.readBytes())
	s.Time = fsm.Time(f.readUvarint(math.MaxInt64))
	s.StateHash = f.readUvarint(math.MaxUint64)

	first := f.readUvarint(math.MaxInt64)
	count := f.readUvarint(maxEntries)
	for i := uint64(0); i < count && !f.bad; i++ {
		l := raft.Log{Index: first + i}
		l.Term = f.readUvarint(math.MaxUint64)
		l.Type = raft.LogType(f.readUvarint(math.MaxUint8))
		l.Data = f.readBytes()
		s.Entries = append(s.Entries, l)
	}

	if f.bad || len(f.rest) > 0 || first == 0 || count == 0 {
		return nil, newDamagedError("its entries are malformed")
	}
	return s, nil
}

// segmentFieldReader reads the payload of a segment. Once a field is bad, all later ones are empty.
type segmentFieldReader struct {
	rest []byte
	bad  bool
}

func (f *segmentFieldReader) readUvarint(most uint64) uint64 {
	v, n := binary.Uvarint(f.rest)
	if n <= 0 || v > most {
		*f = segmentFieldReader{bad: true}
		return 0
	}
	f.rest = f.rest[n:]
	return v
}

func (f *segmentFieldReader) readBytes() []byte {
	size := f.readUvarint(maxObjectSize)
	if size > uint64(len(f.rest)) {
		*f = segmentFieldReader{bad: true}
		return nil
	}
	b := f.rest[:size:size]
	f.rest = f.rest[size:]
	return b
}

// Getter is the part of a target that reads objects.
type Getter interface {
	Get(ctx context.Context, name string) (io.ReadCloser, error)
}

// GetSegment reads a segment, and checks that it is the one that its name promises.
func GetSegment(ctx context.Context, from Getter, name Name) (*Segment, error) {
	return getAndDecodeObject(ctx, from, name, DecodeSegment)
}

func getAndDecodeObject[T interface{ Name() Name }](
	ctx context.Context, from Getter, name Name, decode func(io.Reader) (T, error),
) (T, error) {
	var none T
	r, err := from.Get(ctx, name.String())
	if err != nil {
		return none, err
	}
	defer r.Close()
	object, err := decode(r)
	if err == nil && object.Name() != name {
		err = newDamagedError("it has the content of %s", object.Name())
	}
	if err != nil {
		return none, fmt.Errorf("%s: %w", name, err)
	}
	return object, nil
}
