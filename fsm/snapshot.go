package fsm

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// A snapshot has the magic, the format version, and frames. A frame is the length
// of its payload (4 bytes, big-endian), its kind (1 byte), the payload (a protobuf
// message), and the CRC32C of all that. The header comes first. Then come the other
// kinds in the order of the constants below, each sorted. The trailer is last, and
// has the counts and the SHA-256 of every byte before it. The same state gives the
// same bytes on every node.
const (
	snapshotMagic   = "oncedSNAP"
	snapshotVersion = 3

	frameHead = 4 + 1
	frameTail = crc32.Size
	// frameMax limits the memory that a damaged length can cost.
	frameMax = 16 << 20
)

type snapshotFrameKind byte

const (
	frameHeader snapshotFrameKind = iota + 1
	frameNamespace
	frameNode
	frameRecord
	frameResponse // by namespace, end of the ttl and key
	frameFingerprint
	frameAudit
	frameTrailer
	frameCredential // it was added after the trailer, but comes before it
)

// WriteTo writes the snapshot. It writes the same bytes on every node with the same
// state. It returns the number of bytes and the writer's first error, and can be
// called again.
func (v *View) WriteTo(w io.Writer) (int64, error) {
	f := &snapshotFrameWriter{sum: sha256.New()}
	f.out = bufio.NewWriterSize(countingWriter{f, w}, 256<<10)
	f.writeBytes(append([]byte(snapshotMagic), snapshotVersion))
	f.writeFrame(frameHeader, v.header)
	f.copyEngineValuesAsFrames(v, kindNamespace, frameNamespace)
	f.copyEngineValuesAsFrames(v, kindNode, frameNode)

	var r Record
	v.state.Scan(prefixSpan([]byte{kindRecord}), func(id, value []byte) bool {
		ns, key := splitRecordID(id[1:])
		f.beginFrame(frameRecord)
		unpackRecordInto(&r, value, ns, string(key))
		f.buf = appendRecordProtobuf(f.buf, &r)
		if size := len(f.buf) - frameHead; size > frameMax && f.err == nil { // only 0.1.0 and older wrote such records
			f.err = fmt.Errorf("the record %s has %d bytes, and at most %d fit into a backup: "+
				"shrink it with: onced key redact %s -n %s", r.Key, size, frameMax, r.Key, ns)
		}
		return f.endFrame()
	})

	v.state.Scan(prefixSpan([]byte{kindResponse}), func(indexKey, value []byte) bool {
		ns, at, key := splitTimeIndexKey(indexKey)
		if at <= v.header.NowUs { // some nodes have already removed it
			return true
		}
		return f.writeFrame(frameResponse, &fsmpb.Response{Namespace: ns, Key: string(key), ExpiresAtUs: at, Response: value})
	})

	v.state.Scan(prefixSpan([]byte{kindFingerprint}), func(id, value []byte) bool {
		ns, text := splitRecordID(id[1:])
		return f.writeFrame(frameFingerprint, &fsmpb.FingerprintPointer{
			Namespace:   ns,
			Fingerprint: string(text),
			Key:         string(value),
		})
	})

	f.copyEngineValuesAsFrames(v, kindAudit, frameAudit)
	f.copyEngineValuesAsFrames(v, kindCredential, frameCredential)

	f.writeFrame(frameTrailer, &fsmpb.SnapshotTrailer{
		Namespaces: f.counts[frameNamespace], Records: f.counts[frameRecord], Responses: f.counts[frameResponse],
		Fingerprints: f.counts[frameFingerprint], Nodes: f.counts[frameNode],
		AuditEntries: f.counts[frameAudit], Credentials: f.counts[frameCredential], Sha256: f.sum.Sum(nil),
	})
	if f.err == nil {
		f.err = f.out.Flush()
	}
	return f.written, f.err
}

// snapshotFrameWriter keeps the first error, and does nothing after it.
type snapshotFrameWriter struct {
	out     *bufio.Writer
	sum     hash.Hash
	counts  [frameCredential + 1]uint64
	buf     []byte
	written int64
	err     error
}

func (f *snapshotFrameWriter) writeBytes(b []byte) bool {
	if f.err == nil {
		_, f.err = f.out.Write(b)
		f.sum.Write(b)
	}
	return f.err == nil
}

// copyEngineValuesAsFrames writes the values that the engine stores in the format of a snapshot.
func (f *snapshotFrameWriter) copyEngineValuesAsFrames(v *View, kind byte, as snapshotFrameKind) {
	v.state.Scan(prefixSpan([]byte{kind}), func(_, value []byte) bool {
		f.beginFrame(as)
		f.buf = append(f.buf, value...)
		return f.endFrame()
	})
}

func (f *snapshotFrameWriter) writeFrame(kind snapshotFrameKind, p proto.Message) bool {
	if f.err != nil {
		return false
	}
	f.beginFrame(kind)
	f.buf, f.err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(f.buf, p)
	return f.endFrame()
}

// beginFrame starts a frame. The caller appends the payload to buf.
func (f *snapshotFrameWriter) beginFrame(kind snapshotFrameKind) {
	f.buf = append(f.buf[:0], 0, 0, 0, 0, byte(kind))
}

// endFrame writes the frame.
func (f *snapshotFrameWriter) endFrame() bool {
	b := f.buf
	if f.err == nil && len(b)-frameHead > frameMax {
		f.err = fmt.Errorf("fsm: snapshot: frame of %d bytes is over the limit", len(b))
	}
	if f.err != nil {
		return false
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-frameHead))
	f.counts[b[frameHead-1]]++
	f.buf = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return f.writeBytes(f.buf)
}

// countingWriter counts the bytes that the writer has accepted.
type countingWriter struct {
	f *snapshotFrameWriter
	w io.Writer
}

func (c countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.f.written += int64(n)
	return n, err
}

// ReadSnapshot restores a machine from all of r into e, which must be empty. If the
// snapshot is damaged, cut, too long or out of order, the error is ErrDamaged; for
// another format, it is also ErrUnknownFormat. An error of r is returned as it is.
// After an error, Open does not find a state in e.
func ReadSnapshot(r io.Reader, e Engine) (*Machine, error) {
	s, err := newSnapshotReader(r, e)
	if err != nil {
		return nil, err
	}
	s.restore.m.store.filter = newKeyFilter(e, 0)
	for {
		switch kind, err := s.readNextFrame(); {
		case err != nil:
			return nil, err
		case kind == frameTrailer:
			return s.restore.m, nil
		}
	}
}

// SnapshotReader reads the records of a snapshot one by one, with the same checks
// as ReadSnapshot. It stores none of them.
type SnapshotReader struct {
	frames  snapshotFrameReader
	restore snapshotRestorer
	err     error // of all further calls
}

// NewSnapshotReader reads the beginning of a snapshot. Its errors are those of
// ReadSnapshot.
func NewSnapshotReader(r io.Reader) (*SnapshotReader, error) {
	s, err := newSnapshotReader(r, discardEngine{})
	if err == nil {
		_, err = s.readNextFrame() // the header
	}
	return s, err
}

// Next returns the next record, without its response, in the order of namespaces
// and keys. io.EOF means that there are no more records, and that the snapshot is
// complete and undamaged.
func (s *SnapshotReader) Next() (*Record, error) {
	for s.err == nil {
		var kind snapshotFrameKind
		switch kind, s.err = s.readNextFrame(); {
		case s.err != nil:
		case kind == frameRecord:
			return s.restore.latest, nil
		case kind == frameTrailer:
			s.err = io.EOF
		}
	}
	return nil, s.err
}

// Machine returns the rest of the state. Index, times, cluster id and level are set
// from the beginning, and namespaces from the first record on.
func (s *SnapshotReader) Machine() *Machine { return s.restore.m }

func newSnapshotReader(r io.Reader, e Engine) (*SnapshotReader, error) {
	s := &SnapshotReader{
		frames:  snapshotFrameReader{in: bufio.NewReaderSize(r, 256<<10), sum: sha256.New()},
		restore: snapshotRestorer{m: newEmptyMachine(e)},
	}
	magic := make([]byte, len(snapshotMagic)+1)
	switch err := s.frames.readFull(magic); {
	case err != nil:
		return nil, err
	case string(magic[:len(snapshotMagic)]) != snapshotMagic:
		return nil, damagedSnapshotError("not a snapshot")
	case magic[len(snapshotMagic)] != snapshotVersion:
		return nil, fmt.Errorf("%w: %w", ErrUnknownFormat, damagedSnapshotError("format version %d", magic[len(snapshotMagic)]))
	}
	return s, nil
}

// readNextFrame reads one frame. After the trailer the machine is complete.
func (s *SnapshotReader) readNextFrame() (snapshotFrameKind, error) {
	from := s.frames.at
	kind, payload, err := s.frames.next()
	switch {
	case err != nil:
	case kind != frameTrailer:
		err = s.restore.restoreFrame(kind, payload)
	default:
		if err = s.frames.verifyTrailer(payload, s.restore.counts); err == nil {
			err = s.restore.verifyAndCommit()
		}
	}
	if errors.Is(err, ErrDamaged) {
		err = fmt.Errorf("%w, from byte %d on", err, from)
	}
	return kind, err
}

// discardEngine is an Engine that stores nothing.
type discardEngine struct{}

func (discardEngine) Get(_, buf []byte) ([]byte, bool)        { return buf, false }
func (discardEngine) Scan(Span, func(key, value []byte) bool) {}
func (discardEngine) Commit([]Change, ...Span)                {}
func (discardEngine) Freeze() Frozen                          { return discardEngine{} }
func (discardEngine) Release()                                {}

type snapshotFrameReader struct {
	in      *bufio.Reader
	sum     hash.Hash
	at      int64 // bytes that were read
	payload []byte
	before  []byte // SHA-256 of everything before the present frame
}

func (f *snapshotFrameReader) readFull(b []byte) error {
	n, err := io.ReadFull(f.in, b)
	f.at += int64(n)
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return damagedSnapshotError("cut off")
	case err != nil:
		return err
	}
	f.sum.Write(b)
	return nil
}

// next reads a frame. The payload is valid until the next call.
func (f *snapshotFrameReader) next() (snapshotFrameKind, []byte, error) {
	var head [frameHead]byte
	if b, err := f.in.Peek(frameHead); err == nil && snapshotFrameKind(b[4]) == frameTrailer {
		f.before = f.sum.Sum(nil)
	}
	if err := f.readFull(head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > frameMax {
		return 0, nil, damagedSnapshotError("frame of %d bytes", n)
	}
	f.payload = slices.Grow(f.payload[:0], int(n)+frameTail)[:int(n)+frameTail]
	if err := f.readFull(f.payload); err != nil {
		return 0, nil, err
	}
	payload := f.payload[:n]
	sum := crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, payload)
	if binary.BigEndian.Uint32(f.payload[n:]) != sum {
		return 0, nil, damagedSnapshotError("frame checksum")
	}
	return snapshotFrameKind(head[4]), payload, nil
}

// verifyTrailer compares the trailer with what was read.
func (f *snapshotFrameReader) verifyTrailer(payload []byte, counts [frameCredential + 1]uint64) error {
	var t fsmpb.SnapshotTrailer
	if err := unmarshalProtoStrictly(payload, &t); err != nil {
		return err
	}
	switch {
	case !bytes.Equal(t.Sha256, f.before):
		return damagedSnapshotError("SHA-256 differs")
	case t.Namespaces != counts[frameNamespace], t.Records != counts[frameRecord], t.Responses != counts[frameResponse],
		t.Fingerprints != counts[frameFingerprint], t.Nodes != counts[frameNode],
		t.AuditEntries != counts[frameAudit], t.Credentials != counts[frameCredential]:
		return damagedSnapshotError("frames are missing or too many")
	}
	switch _, err := f.in.ReadByte(); {
	case err == nil:
		return damagedSnapshotError("bytes after the end")
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

func unmarshalProtoStrictly(payload []byte, p proto.Message) error {
	if err := proto.Unmarshal(payload, p); err != nil {
		return damagedSnapshotError("%v", err)
	}
	if hasUnknownFields(p) {
		return fmt.Errorf("%w: %w", ErrUnknownFormat, damagedSnapshotError("a field is unknown"))
	}
	return nil
}

// snapshotRestorer builds a machine from frames, in their order.
type snapshotRestorer struct {
	m      *Machine
	header *fsmpb.SnapshotHeader
	last   snapshotFrameKind
	counts [frameCredential + 1]uint64
	latest *Record // the last record
	bytes  int     // of the frames since the last commit

	lastRecordID    []byte // id of the last record
	lastResponseKey []byte // key of the last response
	lastFingerprint []byte // id of the last fingerprint
	lastAudit       uint64 // sequence of the last audit entry
	lastCredential  string // name of the last credential
}

func (sr *snapshotRestorer) restoreFrame(kind snapshotFrameKind, payload []byte) error {
	switch {
	case kind < frameHeader || kind > frameCredential:
		return damagedSnapshotError("frame of unknown kind %d", kind)
	case kind < sr.last || (sr.header == nil) != (kind == frameHeader):
		return damagedSnapshotError("frame out of order")
	}

	sr.last = kind
	sr.counts[kind]++
	sr.bytes += len(payload)

	switch kind {
	case frameHeader:
		return sr.restoreHeader(payload)
	case frameNamespace:
		return sr.restoreNamespace(payload)
	case frameNode:
		return sr.restoreNode(payload)
	case frameRecord:
		return sr.restoreRecord(payload)
	case frameResponse:
		return sr.restoreResponse(payload)
	case frameFingerprint:
		return sr.restoreFingerprint(payload)
	case frameCredential:
		return sr.restoreCredential(payload)
	}
	return sr.restoreAuditEntry(payload)
}

func (sr *snapshotRestorer) restoreHeader(payload []byte) error {
	h := new(fsmpb.SnapshotHeader)
	if err := unmarshalProtoStrictly(payload, h); err != nil {
		return err
	}
	if h.NowUs < 0 || Time(h.NowUs) > maxTime || h.LeaseTimeUs < 0 || Time(h.LeaseTimeUs) > maxTime {
		return damagedSnapshotError("log time")
	}
	sr.header = h
	m := sr.m
	m.index, m.now, m.lastToken, m.clusterID = h.Index, Time(h.NowUs), h.LastToken, h.ClusterId
	m.lease, m.audit.last = LeaseTime(h.LeaseTimeUs), h.AuditSequence
	m.level, m.levelHeld = h.Level, h.LevelHeld
	m.generation, m.restoredFrom, m.restoredAt = h.Generation, h.RestoredFrom, Time(h.RestoredAtUs)
	if h.TickIndex != 0 || h.TickHash != 0 {
		m.ticks = append(m.ticks, stateHashAtTick{h.TickIndex, h.TickHash})
	}
	return m.encryption.loadFromProto(h.Encryption)
}

func (sr *snapshotRestorer) restoreNamespace(payload []byte) error {
	p := new(fsmpb.Namespace)
	if err := unmarshalProtoStrictly(payload, p); err != nil {
		return err
	}
	if last, ok := sr.m.sortedNamespaces.Max(); ok && p.Name <= last.Name {
		return damagedSnapshotError("namespaces out of order")
	}
	sr.m.putNamespace(namespaceFromProto(p))
	return nil
}

func (sr *snapshotRestorer) restoreNode(payload []byte) error {
	p := new(fsmpb.NodeState)
	if err := unmarshalProtoStrictly(payload, p); err != nil {
		return err
	}
	id := p.Node.GetId()
	if nodes := sr.m.nodes; id == "" || len(nodes) > 0 && id <= nodes[len(nodes)-1].Node.Id {
		return damagedSnapshotError("nodes out of order")
	}
	sr.m.putNode(p)
	return nil
}

func (sr *snapshotRestorer) restoreRecord(payload []byte) error {
	m, r := sr.m, new(Record)
	if err := parseRecordProtobuf(payload, r); err != nil {
		return damagedSnapshotError("record: %v", err)
	}

	nsc, ok := m.namespaces[r.Namespace]
	switch {
	case !ok, nsc.ns.Retired: // a deleted namespace has no records
		return damagedSnapshotError("record without a namespace")
	case r.Status < Pending || r.Status > Cancelled:
		return damagedSnapshotError("record of unknown status %d", r.Status)
	case r.Kept && !canBeKeptForever(r.Status):
		return damagedSnapshotError("kept record of status %d", r.Status)
	}
	if !checkOrderAndAdvance(&sr.lastRecordID, appendRecordID(nil, r.Namespace, r.Key)) {
		return damagedSnapshotError("records out of order")
	}

	if sr.latest != nil && sr.latest.Namespace != r.Namespace {
		m.namespaces[sr.latest.Namespace].expiries.save(m.store, sr.latest.Namespace, m.now) // that frees most of their memory
	}
	staged := &stagedRecord{
		id:      string(sr.lastRecordID),
		now:     r,
		removal: newRemovalEntry(nsc.ns, r, m.hashRecord(r)),
		toKeep:  nsc.ns.Policy.keepsStatusForever(r.Status),
	}
	m.adjustStateHashAndCounts(nsc, &staged.removal, 1)
	m.store.bufferRecordAndIndexChanges(staged, m.now)
	sr.latest = r
	return sr.commitIfBatchFull()
}

func (sr *snapshotRestorer) restoreResponse(payload []byte) error {
	p := new(fsmpb.Response)
	if err := unmarshalProtoStrictly(payload, p); err != nil {
		return err
	}
	key := responseEngineKey(nil, &Record{Namespace: p.Namespace, Key: p.Key, ExpiresAt: Time(p.ExpiresAtUs)})
	if !checkOrderAndAdvance(&sr.lastResponseKey, key) || Time(p.ExpiresAtUs) <= sr.m.now {
		return damagedSnapshotError("responses out of order")
	}
	sr.m.store.bufferEngineChange(key, p.Response)
	sr.m.store.lowerEarliestTimeInIndex(timeIndexID{kindResponse, p.Namespace}, Time(p.ExpiresAtUs))
	return sr.commitIfBatchFull()
}

func (sr *snapshotRestorer) restoreFingerprint(payload []byte) error {
	p := new(fsmpb.FingerprintPointer)
	if err := unmarshalProtoStrictly(payload, p); err != nil {
		return err
	}
	id := appendRecordID([]byte{kindFingerprint}, p.Namespace, p.Fingerprint)
	if !checkOrderAndAdvance(&sr.lastFingerprint, id) || p.Key == "" {
		return damagedSnapshotError("fingerprints out of order")
	}
	sr.m.store.bufferEngineChange(id, []byte(p.Key))
	nsc, ok := sr.m.namespaces[p.Namespace]
	if !ok {
		return damagedSnapshotError("fingerprint without a namespace")
	}
	sr.m.addFingerprintToStateHash(nsc, p.Fingerprint, p.Key, 1)
	return sr.commitIfBatchFull()
}

// checkOrderAndAdvance reports whether next comes after last, and replaces last.
func checkOrderAndAdvance(last *[]byte, next []byte) bool {
	ok := bytes.Compare(*last, next) < 0
	*last = next
	return ok
}

// restoreBatch is how many bytes a restore collects before it commits them.
const restoreBatch = 4 << 20

// commitIfBatchFull commits the changes so far, if there are many. The meta value is written
// last, so that an interrupted restore leaves no valid state.
func (sr *snapshotRestorer) commitIfBatchFull() error {
	if s := sr.m.store; len(s.changes) >= 4096 || sr.bytes >= restoreBatch {
		s.engine.Commit(s.changes)
		clear(s.changes)
		sr.bytes = 0
		s.changes, s.arena = s.changes[:0], s.arena[:0]
	}
	return nil
}

func (sr *snapshotRestorer) restoreAuditEntry(payload []byte) error {
	e := new(fsmpb.AuditEntry)
	if err := unmarshalProtoStrictly(payload, e); err != nil {
		return err
	}
	if e.Sequence <= sr.lastAudit || e.Sequence > sr.m.audit.last {
		return damagedSnapshotError("audit entries out of order")
	}
	sr.lastAudit = e.Sequence
	sr.m.storeAuditEntry(e)
	return sr.commitIfBatchFull()
}

func (sr *snapshotRestorer) restoreCredential(payload []byte) error {
	p := new(fsmpb.Credential)
	if err := unmarshalProtoStrictly(payload, p); err != nil {
		return err
	}
	if p.Name <= sr.lastCredential {
		return damagedSnapshotError("credentials out of order")
	}
	if err := CheckCredential(p); err != nil {
		return damagedSnapshotError("credential: %v", err)
	}
	sr.lastCredential = p.Name
	sr.m.putCredential(p)
	return nil
}

// verifyAndCommit checks the state against its hash, and writes the meta value, which makes
// it valid.
func (sr *snapshotRestorer) verifyAndCommit() error {
	m := sr.m
	if sr.header == nil {
		return damagedSnapshotError("no header")
	}
	if m.StateHash() != sr.header.StateHash {
		return damagedSnapshotError("state hash differs")
	}
	m.commitChangesToEngine()
	return nil
}

func damagedSnapshotError(format string, args ...any) error {
	return fmt.Errorf("%w: snapshot: "+format, append([]any{ErrDamaged}, args...)...)
}
