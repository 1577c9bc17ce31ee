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

type frameKind byte

const (
	frameHeader frameKind = iota + 1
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
	f := &frameWriter{sum: sha256.New()}
	f.out = bufio.NewWriterSize(countTo{f, w}, 256<<10)
	f.raw(append([]byte(snapshotMagic), snapshotVersion))
	f.frame(frameHeader, v.header)
	f.raws(v, kindNamespace, frameNamespace)
	f.raws(v, kindNode, frameNode)
	var r Record
	v.state.Scan(all([]byte{kindRecord}), func(id, value []byte) bool {
		ns, key := splitID(id[1:])
		f.begin(frameRecord)
		unpackInto(&r, value, ns, string(key))
		f.buf = appendRecordFrame(f.buf, &r)
		if size := len(f.buf) - frameHead; size > frameMax && f.err == nil { // only 0.1.0 and older wrote such records
			f.err = fmt.Errorf("the record %s has %d bytes, and at most %d fit into a backup: shrink it with: onced key redact %s -n %s", r.Key, size, frameMax, r.Key, ns)
		}
		return f.end()
	})
	v.state.Scan(all([]byte{kindResponse}), func(place, value []byte) bool {
		ns, at, key := splitTimed(place)
		if at <= v.header.NowUs { // some nodes have already removed it
			return true
		}
		return f.frame(frameResponse, &fsmpb.Response{Namespace: ns, Key: string(key), ExpiresAtUs: at, Response: value})
	})
	v.state.Scan(all([]byte{kindFingerprint}), func(id, value []byte) bool {
		ns, text := splitID(id[1:])
		return f.frame(frameFingerprint, &fsmpb.FingerprintPointer{Namespace: ns, Fingerprint: string(text), Key: string(value)})
	})
	f.raws(v, kindAudit, frameAudit)
	f.raws(v, kindCredential, frameCredential)
	f.frame(frameTrailer, &fsmpb.SnapshotTrailer{
		Namespaces: f.counts[frameNamespace], Records: f.counts[frameRecord], Responses: f.counts[frameResponse],
		Fingerprints: f.counts[frameFingerprint], Nodes: f.counts[frameNode],
		AuditEntries: f.counts[frameAudit], Credentials: f.counts[frameCredential], Sha256: f.sum.Sum(nil),
	})
	if f.err == nil {
		f.err = f.out.Flush()
	}
	return f.written, f.err
}

// frameWriter keeps the first error, and does nothing after it.
type frameWriter struct {
	out     *bufio.Writer
	sum     hash.Hash
	counts  [frameCredential + 1]uint64
	buf     []byte
	written int64
	err     error
}

func (f *frameWriter) raw(b []byte) bool {
	if f.err == nil {
		_, f.err = f.out.Write(b)
		f.sum.Write(b)
	}
	return f.err == nil
}

// raws writes the values that the engine stores in the format of a snapshot.
func (f *frameWriter) raws(v *View, kind byte, as frameKind) {
	v.state.Scan(all([]byte{kind}), func(_, value []byte) bool {
		f.begin(as)
		f.buf = append(f.buf, value...)
		return f.end()
	})
}

func (f *frameWriter) frame(kind frameKind, p proto.Message) bool {
	if f.err != nil {
		return false
	}
	f.begin(kind)
	f.buf, f.err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(f.buf, p)
	return f.end()
}

// begin starts a frame. The caller appends the payload to buf.
func (f *frameWriter) begin(kind frameKind) {
	f.buf = append(f.buf[:0], 0, 0, 0, 0, byte(kind))
}

// end writes the frame.
func (f *frameWriter) end() bool {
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
	return f.raw(f.buf)
}

// countTo counts the bytes that the writer has accepted.
type countTo struct {
	f *frameWriter
	w io.Writer
}

func (c countTo) Write(b []byte) (int, error) {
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
	s.restore.m.store.absent = new(filter)
	for {
		switch kind, err := s.step(); {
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
	frames  frameReader
	restore restorer
	err     error // of all further calls
}

// NewSnapshotReader reads the beginning of a snapshot. Its errors are those of
// ReadSnapshot.
func NewSnapshotReader(r io.Reader) (*SnapshotReader, error) {
	s, err := newSnapshotReader(r, nowhere{})
	if err == nil {
		_, err = s.step() // the header
	}
	return s, err
}

// Next returns the next record, without its response, in the order of namespaces
// and keys. io.EOF means that there are no more records, and that the snapshot is
// complete and undamaged.
func (s *SnapshotReader) Next() (*Record, error) {
	for s.err == nil {
		var kind frameKind
		switch kind, s.err = s.step(); {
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
		frames:  frameReader{in: bufio.NewReaderSize(r, 256<<10), sum: sha256.New()},
		restore: restorer{m: newEmpty(e)},
	}
	magic := make([]byte, len(snapshotMagic)+1)
	switch err := s.frames.full(magic); {
	case err != nil:
		return nil, err
	case string(magic[:len(snapshotMagic)]) != snapshotMagic:
		return nil, damaged("not a snapshot")
	case magic[len(snapshotMagic)] != snapshotVersion:
		return nil, fmt.Errorf("%w: %w", ErrUnknownFormat, damaged("format version %d", magic[len(snapshotMagic)]))
	}
	return s, nil
}

// step reads one frame. After the trailer the machine is complete.
func (s *SnapshotReader) step() (frameKind, error) {
	from := s.frames.at
	kind, payload, err := s.frames.next()
	switch {
	case err != nil:
	case kind != frameTrailer:
		err = s.restore.frame(kind, payload)
	default:
		if err = s.frames.end(payload, s.restore.counts); err == nil {
			err = s.restore.finish()
		}
	}
	if errors.Is(err, ErrDamaged) {
		err = fmt.Errorf("%w, from byte %d on", err, from)
	}
	return kind, err
}

// nowhere is an Engine that stores nothing.
type nowhere struct{}

func (nowhere) Get(_, room []byte) ([]byte, bool)       { return room, false }
func (nowhere) Scan(Span, func(key, value []byte) bool) {}
func (nowhere) Commit([]Change, ...Span)                {}
func (nowhere) Freeze() Frozen                          { return nowhere{} }
func (nowhere) Release()                                {}

type frameReader struct {
	in      *bufio.Reader
	sum     hash.Hash
	at      int64 // bytes that were read
	payload []byte
	before  []byte // SHA-256 of everything before the present frame
}

func (f *frameReader) full(b []byte) error {
	n, err := io.ReadFull(f.in, b)
	f.at += int64(n)
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return damaged("cut off")
	case err != nil:
		return err
	}
	f.sum.Write(b)
	return nil
}

// next reads a frame. The payload is valid until the next call.
func (f *frameReader) next() (frameKind, []byte, error) {
	var head [frameHead]byte
	if b, err := f.in.Peek(frameHead); err == nil && frameKind(b[4]) == frameTrailer {
		f.before = f.sum.Sum(nil)
	}
	if err := f.full(head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > frameMax {
		return 0, nil, damaged("frame of %d bytes", n)
	}
	f.payload = slices.Grow(f.payload[:0], int(n)+frameTail)[:int(n)+frameTail]
	if err := f.full(f.payload); err != nil {
		return 0, nil, err
	}
	payload := f.payload[:n]
	sum := crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, payload)
	if binary.BigEndian.Uint32(f.payload[n:]) != sum {
		return 0, nil, damaged("frame checksum")
	}
	return frameKind(head[4]), payload, nil
}

// end compares the trailer with what was read.
func (f *frameReader) end(payload []byte, counts [frameCredential + 1]uint64) error {
	var t fsmpb.SnapshotTrailer
	if err := decodeFrame(payload, &t); err != nil {
		return err
	}
	switch {
	case !bytes.Equal(t.Sha256, f.before):
		return damaged("SHA-256 differs")
	case t.Namespaces != counts[frameNamespace], t.Records != counts[frameRecord], t.Responses != counts[frameResponse],
		t.Fingerprints != counts[frameFingerprint], t.Nodes != counts[frameNode],
		t.AuditEntries != counts[frameAudit], t.Credentials != counts[frameCredential]:
		return damaged("frames are missing or too many")
	}
	switch _, err := f.in.ReadByte(); {
	case err == nil:
		return damaged("bytes after the end")
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

func decodeFrame(payload []byte, p proto.Message) error {
	if err := proto.Unmarshal(payload, p); err != nil {
		return damaged("%v", err)
	}
	if strange(p) {
		return fmt.Errorf("%w: %w", ErrUnknownFormat, damaged("a field is unknown"))
	}
	return nil
}

// restorer builds a machine from frames, in their order.
type restorer struct {
	m      *Machine
	header *fsmpb.SnapshotHeader
	last   frameKind
	counts [frameCredential + 1]uint64
	latest *Record // the last record
	bytes  int     // of the frames since the last commit

	record   []byte // id of the last record
	response []byte // key of the last response
	pointer  []byte // id of the last fingerprint
	audited  uint64 // sequence of the last audit entry
	letIn    string // name of the last credential
}

func (x *restorer) frame(kind frameKind, payload []byte) error {
	switch {
	case kind < frameHeader || kind > frameCredential:
		return damaged("frame of unknown kind %d", kind)
	case kind < x.last || (x.header == nil) != (kind == frameHeader):
		return damaged("frame out of order")
	}
	x.last = kind
	x.counts[kind]++
	x.bytes += len(payload)
	switch kind {
	case frameHeader:
		return x.readHeader(payload)
	case frameNamespace:
		return x.readNamespace(payload)
	case frameNode:
		return x.readNode(payload)
	case frameRecord:
		return x.readRecord(payload)
	case frameResponse:
		return x.readResponse(payload)
	case frameFingerprint:
		return x.readFingerprint(payload)
	case frameCredential:
		return x.readCredential(payload)
	}
	return x.readAudit(payload)
}

func (x *restorer) readHeader(payload []byte) error {
	h := new(fsmpb.SnapshotHeader)
	if err := decodeFrame(payload, h); err != nil {
		return err
	}
	if h.NowUs < 0 || Time(h.NowUs) > maxTime || h.LeaseTimeUs < 0 || Time(h.LeaseTimeUs) > maxTime {
		return damaged("log time")
	}
	x.header = h
	m := x.m
	m.index, m.now, m.lastToken, m.clusterID = h.Index, Time(h.NowUs), h.LastToken, h.ClusterId
	m.lease, m.audit.last = LeaseTime(h.LeaseTimeUs), h.AuditSequence
	m.level, m.levelHeld = h.Level, h.LevelHeld
	m.generation, m.restoredFrom, m.restoredAt = h.Generation, h.RestoredFrom, Time(h.RestoredAtUs)
	if h.TickIndex != 0 || h.TickHash != 0 {
		m.ticks = append(m.ticks, tick{h.TickIndex, h.TickHash})
	}
	return m.encryption.read(h.Encryption)
}

func (x *restorer) readNamespace(payload []byte) error {
	p := new(fsmpb.Namespace)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	if last, ok := x.m.names.Max(); ok && p.Name <= last.Name {
		return damaged("namespaces out of order")
	}
	x.m.putNamespace(namespaceFromProto(p))
	return nil
}

func (x *restorer) readNode(payload []byte) error {
	p := new(fsmpb.NodeState)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	id := p.Node.GetId()
	if nodes := x.m.nodes; id == "" || len(nodes) > 0 && id <= nodes[len(nodes)-1].Node.Id {
		return damaged("nodes out of order")
	}
	x.m.putNode(p)
	return nil
}

func (x *restorer) readRecord(payload []byte) error {
	m, r := x.m, new(Record)
	if err := readRecordFrame(payload, r); err != nil {
		return damaged("record: %v", err)
	}
	sp, ok := m.spaces[r.Namespace]
	switch {
	case !ok, sp.ns.Retired: // a deleted namespace has no records
		return damaged("record without a namespace")
	case r.Status < Pending || r.Status > Cancelled:
		return damaged("record of unknown status %d", r.Status)
	case r.Kept && !mayBeKept(r.Status):
		return damaged("kept record of status %d", r.Status)
	}
	if !rises(&x.record, appendID(nil, r.Namespace, r.Key)) {
		return damaged("records out of order")
	}
	if x.latest != nil && x.latest.Namespace != r.Namespace {
		m.spaces[x.latest.Namespace].ends.save(m.store, x.latest.Namespace, m.now) // that frees most of their memory
	}
	it := &slot{id: string(x.record), now: r, removal: removalOf(r, m.hashRecord(r)), toKeep: sp.ns.Policy.keeps(r.Status)}
	m.count(sp, &it.removal, 1)
	m.store.write(it, m.now)
	x.latest = r
	return x.pass()
}

func (x *restorer) readResponse(payload []byte) error {
	p := new(fsmpb.Response)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	key := responseKey(nil, &Record{Namespace: p.Namespace, Key: p.Key, ExpiresAt: Time(p.ExpiresAtUs)})
	if !rises(&x.response, key) || Time(p.ExpiresAtUs) <= x.m.now {
		return damaged("responses out of order")
	}
	x.m.store.set(key, p.Response)
	x.m.store.expect(order{kindResponse, p.Namespace}, Time(p.ExpiresAtUs))
	return x.pass()
}

func (x *restorer) readFingerprint(payload []byte) error {
	p := new(fsmpb.FingerprintPointer)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	id := appendID([]byte{kindFingerprint}, p.Namespace, p.Fingerprint)
	if !rises(&x.pointer, id) || p.Key == "" {
		return damaged("fingerprints out of order")
	}
	x.m.store.set(id, []byte(p.Key))
	sp, ok := x.m.spaces[p.Namespace]
	if !ok {
		return damaged("fingerprint without a namespace")
	}
	x.m.countFingerprint(sp, p.Fingerprint, p.Key, 1)
	return x.pass()
}

// rises reports whether next comes after last, and replaces last.
func rises(last *[]byte, next []byte) bool {
	ok := bytes.Compare(*last, next) < 0
	*last = next
	return ok
}

// restoreBatch is how many bytes a restore collects before it commits them.
const restoreBatch = 4 << 20

// pass commits the changes so far, if there are many. The meta value is written
// last, so that an interrupted restore leaves no valid state.
func (x *restorer) pass() error {
	if s := x.m.store; len(s.changes) >= 4096 || x.bytes >= restoreBatch {
		s.engine.Commit(s.changes)
		clear(s.changes)
		x.bytes = 0
		s.changes, s.arena = s.changes[:0], s.arena[:0]
	}
	return nil
}

func (x *restorer) readAudit(payload []byte) error {
	e := new(fsmpb.AuditEntry)
	if err := decodeFrame(payload, e); err != nil {
		return err
	}
	if e.Sequence <= x.audited || e.Sequence > x.m.audit.last {
		return damaged("audit entries out of order")
	}
	x.audited = e.Sequence
	x.m.keepAudit(e)
	return x.pass()
}

func (x *restorer) readCredential(payload []byte) error {
	p := new(fsmpb.Credential)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	if p.Name <= x.letIn {
		return damaged("credentials out of order")
	}
	if err := CheckCredential(p); err != nil {
		return damaged("credential: %v", err)
	}
	x.letIn = p.Name
	x.m.putCredential(p)
	return nil
}

// finish checks the state against its hash, and writes the meta value, which makes
// it valid.
func (x *restorer) finish() error {
	m := x.m
	if x.header == nil {
		return damaged("no header")
	}
	if m.StateHash() != x.header.StateHash {
		return damaged("state hash differs")
	}
	m.save()
	return nil
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: snapshot: "+format, append([]any{ErrDamaged}, args...)...)
}
