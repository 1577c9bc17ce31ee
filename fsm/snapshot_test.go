package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// populatedMachine returns a state with something of everything.
func populatedMachine(tb testing.TB) *testMachine {
	tb.Helper()
	tm := newTestMachine(tb)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_INIT, ClusterId: "cluster-1"})
	tm.mustApply(&Command{Op: fsmpb.Op_OP_NODE_INFO, Node: &fsmpb.Node{Id: "n1", HttpAddress: "127.0.0.1:8701", Version: "v1"}})
	tm.mustApply(replayCountsCmd("n2", 7))

	old := uuidV7At(t0, 1)
	r := tm.mustApply(reserveCmd(old, "a")).Record
	tm.mustApply(commitCmd(old, r.Token, "o1"))
	tm.advanceClock(8 * 24 * time.Hour).mustApply(sweepCmd(0))

	tm.mustApply(putNamespaceCmd("team", "c1", rerunPolicy()))
	tm.mustApply(putNamespaceCmd("gone", "c2", nil))
	tm.mustApply(putNamespaceCmd("empty", "c3", nil))
	in := func(ns string, c *Command) *Command { c.Namespace = ns; return c }
	tm.mustApply(in("gone", reserveCmd(key1, "a")))
	tm.mustApply(deleteNamespaceCmd("gone", "d1", true))
	tm.mustApply(deleteNamespaceCmd("empty", "d2", false))
	tm.mustApply(in("team", reserveCmd(key1, "a")))
	tm.advanceClock(time.Minute).mustApply(in("team", reserveCmd(key1, "b")))

	tm.mustApply(reserveByFingerprintCmd("trade:x", "a"))
	for i, s := range []string{"a", "b", "c", "d", "e", "f"} {
		key := "order-0000000" + s
		r := tm.mustApply(reserveCmd(key, "at-"+s)).Record
		switch i {
		case 0:
			c := commitCmd(key, r.Token, "o1")
			c.Redacted = []string{"/secret"}
			tm.mustApply(c)
			tm.mustApply(replayCountsCmd("n1", 1, &fsmpb.ReplayCount{Namespace: "default", Key: key, Token: r.Token, Count: 3, LastUs: int64(tm.now)}))
		case 1:
			tm.mustApply(failCmd(key, r.Token, "o2"))
		case 2:
			tm.mustApply(releaseCmd(key, r.Token))
		case 3:
			tm.mustApply(releaseCmd(key, r.Token))
			tm.mustApply(cancelCmd(key))
		case 4:
			c := commitCmd(key, r.Token, "o3")
			c.ResponseOmitted = true
			tm.mustApply(c)
		}
	}

	tm.mustApply(cancelCmd("order-0000000g"))
	c := in("team", reserveCmd("order-0000000h", "a"))
	c.Holder, c.CredentialDigest, c.KeyBornUs = "host, 1, v1", "cred", int64(t0)
	r = tm.mustApply(c).Record
	tm.mustApply(in("team", doubtCmd(r.Key, r.Token)))
	c = resolveCmd(r.Key, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
	c.Sure = true
	tm.mustApply(in("team", c))
	r = tm.mustApply(in("team", reserveCmd("order-0000000h", "b"))).Record
	tm.mustApply(in("team", doubtCmd(r.Key, r.Token)))
	tm.mustApply(putNamespaceCmd("team", "c4", &fsmpb.PolicyPatch{Caller: proto.String("header:X-User")}))
	tm.mustApply(&Command{Op: fsmpb.Op_OP_TICK})
	return tm
}

func TestSnapshotRoundTrip(t *testing.T) {
	t.Parallel()
	tm := populatedMachine(t)
	b := snapshotOf(t, tm.m)
	m := loadSnapshot(t, b)
	if !bytes.Equal(b, snapshotOf(t, m)) {
		t.Fatal("the snapshot of a restored machine differs from the one that it was restored from")
	}
	if m.StateHash() != tm.m.StateHash() || m.Index() != tm.m.Index() || m.Now() != tm.m.Now() ||
		m.ClusterID() != "cluster-1" || m.LastToken() != tm.m.LastToken() {
		t.Fatal("the restored machine has another hash, index, time, cluster id or last fencing token")
	}
	if !cmp.Equal(m.StatsByNamespace(tm.logAndLeaseTime()), tm.m.StatsByNamespace(tm.logAndLeaseTime())) {
		t.Fatal("the restored machine has other stats")
	}
	i, h := m.LastTick()
	if j, k := tm.m.LastTick(); i != j || h != k {
		t.Fatal("the restored machine has another last tick")
	}
	assertIndexesAndCountsConsistent(t, m)

	// An empty machine works, too, and so do readers that return a few bytes at a
	// time.
	b = snapshotOf(t, New(NewMemory()))
	for _, r := range []io.Reader{
		iotest.OneByteReader(bytes.NewReader(b)), iotest.DataErrReader(bytes.NewReader(b)), iotest.HalfReader(bytes.NewReader(b)),
	} {
		if m, err := ReadSnapshot(r, NewMemory()); err != nil || m.StateHash() != New(NewMemory()).StateHash() {
			t.Fatalf("ReadSnapshot in short reads: error = %v, want the state of an empty machine", err)
		}
	}

	broken := errors.New("broken")
	if _, err := ReadSnapshot(iotest.ErrReader(broken), NewMemory()); !errors.Is(err, broken) {
		t.Fatalf("ReadSnapshot from a reader that fails at once = %v, want the reader's error", err)
	}
	if _, err := ReadSnapshot(io.MultiReader(bytes.NewReader(b), iotest.ErrReader(broken)), NewMemory()); !errors.Is(err, broken) {
		t.Fatalf("ReadSnapshot from a reader that fails at the end = %v, want the reader's error", err)
	}
}

func TestSnapshotWriteReturnsTheWritersError(t *testing.T) {
	t.Parallel()
	b := snapshotOf(t, populatedMachine(t).m)
	full := errors.New("disk full")
	for _, free := range []int{0, 1, 100, len(b) - 1} {
		n, err := populatedMachine(t).m.View().WriteTo(&fullDiskWriter{free: free, err: full})
		if !errors.Is(err, full) || n != int64(free) {
			t.Errorf("WriteTo with %d bytes of free space = %d, %v; want that many bytes and the writer's error",
				free, n, err)
		}
	}
}

type fullDiskWriter struct {
	free int
	err  error
}

func (w *fullDiskWriter) Write(b []byte) (int, error) {
	if len(b) > w.free {
		n := w.free
		w.free = 0
		return n, w.err
	}
	w.free -= len(b)
	return len(b), nil
}

// Every flipped bit and every cut of a snapshot is refused.
func TestDamagedSnapshotIsRefused(t *testing.T) {
	t.Parallel()
	b := snapshotOf(t, populatedMachine(t).m)
	refused := func(what string, b []byte) {
		t.Helper()
		if m, err := ReadSnapshot(bytes.NewReader(b), NewMemory()); m != nil || !errors.Is(err, ErrDamaged) {
			t.Fatalf("%s: ReadSnapshot = %v, want ErrDamaged and no machine", what, err)
		}
	}
	for i := 0; i < len(b); i += nodetest.ShortOrLong(5, 1) { // 5 still reaches all bits
		bad := bytes.Clone(b)
		bad[i] ^= 1 << (i % 8)
		refused(fmt.Sprintf("bit flip at %d", i), bad)
		refused(fmt.Sprintf("cut at %d", i), b[:i])
	}
	refused("one byte more", append(bytes.Clone(b), 0))
	refused("twice", append(bytes.Clone(b), b...))
}

// rawSnapshotFrame is one frame of a snapshot. Tests split a snapshot into frames, and join them
// again with correct checksums.
type rawSnapshotFrame struct {
	kind    snapshotFrameKind
	payload []byte
}

func splitSnapshotFrames(tb testing.TB, b []byte) []rawSnapshotFrame {
	tb.Helper()
	var out []rawSnapshotFrame
	for b = b[len(snapshotMagic)+1:]; len(b) > 0; {
		n := binary.BigEndian.Uint32(b)
		out = append(out, rawSnapshotFrame{snapshotFrameKind(b[4]), b[frameHead : frameHead+n]})
		b = b[frameHead+int(n)+frameTail:]
	}
	return out
}

func joinSnapshotFrames(tb testing.TB, list []rawSnapshotFrame) []byte {
	tb.Helper()
	b := append([]byte(snapshotMagic), snapshotVersion)
	for _, f := range list {
		if f.kind == frameTrailer {
			var t fsmpb.SnapshotTrailer
			if err := proto.Unmarshal(f.payload, &t); err != nil {
				tb.Fatal(err)
			}
			sum := sha256.Sum256(b)
			t.Sha256 = sum[:]
			f.payload, _ = proto.Marshal(&t)
		}
		b = appendRawSnapshotFrame(b, f)
	}
	return b
}

func appendRawSnapshotFrame(b []byte, f rawSnapshotFrame) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint32(b, uint32(len(f.payload)))
	b = append(append(b, byte(f.kind)), f.payload...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// B16: an unknown section, or a missing one, never leads to a partial state, even
// if all checksums are correct.
func TestB16_SnapshotWithUnknownOrMissingFramesIsRefused(t *testing.T) {
	t.Parallel()
	b := snapshotOf(t, populatedMachine(t).m)
	list := splitSnapshotFrames(t, b)
	if !bytes.Equal(joinSnapshotFrames(t, list), b) {
		t.Fatal("the test does not know the format")
	}

	refused := func(what string, list []rawSnapshotFrame) {
		t.Helper()
		if m, err := ReadSnapshot(bytes.NewReader(joinSnapshotFrames(t, list)), NewMemory()); m != nil ||
			!errors.Is(err, ErrDamaged) {
			t.Errorf("%s: ReadSnapshot = %v, want ErrDamaged and no machine", what, err)
		}
	}

	for i, f := range list {
		what := fmt.Sprintf("frame %d of kind %d ", i, f.kind)
		without := append(append([]rawSnapshotFrame(nil), list[:i]...), list[i+1:]...)
		refused(what+"dropped", without)
		twice := append(append(append([]rawSnapshotFrame(nil), list[:i]...), f, f), list[i+1:]...)
		refused(what+"twice", twice)
		for _, kind := range []snapshotFrameKind{0, frameTrailer + 1, 255} {
			strange := append(append(append([]rawSnapshotFrame(nil), list[:i]...), rawSnapshotFrame{kind, nil}), list[i:]...)
			refused(what+"after an unknown one", strange)
		}
		if i > 0 {
			swapped := append([]rawSnapshotFrame(nil), list...)
			swapped[i], swapped[i-1] = swapped[i-1], swapped[i]
			refused(what+"out of order", swapped)
		}
		// A field of a later version.
		later := append([]rawSnapshotFrame(nil), list...)
		later[i].payload = append(bytes.Clone(f.payload), 0xfa, 0x7f, 0)
		refused(what+"with an unknown field", later)
	}

	// The counts are correct, but the state is not: the state hash shows it.
	for i, f := range list {
		if f.kind != frameRecord {
			continue
		}
		other := append([]rawSnapshotFrame(nil), list...)
		var r fsmpb.Record
		if err := proto.Unmarshal(f.payload, &r); err != nil {
			t.Fatal(err)
		}
		r.Version++
		other[i].payload, _ = proto.Marshal(&r)
		refused("another version", other)
		r.Version--
		r.Status = 9
		other[i].payload, _ = proto.Marshal(&r)
		refused("unknown status", other)
		r.Status, r.Namespace = fsmpb.Status_STATUS_FAILED, "nowhere"
		other[i].payload, _ = proto.Marshal(&r)
		refused("no namespace", other)
	}

	// A frame has a wrong checksum, but the SHA-256 over all is correct.
	bad := appendRawSnapshotFrame(append([]byte(snapshotMagic), snapshotVersion), list[0])
	bad[len(bad)-1]++
	for _, f := range list[1 : len(list)-1] {
		bad = appendRawSnapshotFrame(bad, f)
	}
	var last fsmpb.SnapshotTrailer
	if err := proto.Unmarshal(list[len(list)-1].payload, &last); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(bad)
	last.Sha256 = sum[:]
	payload, _ := proto.Marshal(&last)
	bad = appendRawSnapshotFrame(bad, rawSnapshotFrame{frameTrailer, payload})
	if m, err := ReadSnapshot(bytes.NewReader(bad), NewMemory()); m != nil || !errors.Is(err, ErrDamaged) {
		t.Errorf("wrong frame checksum: ReadSnapshot = %v, want ErrDamaged and no machine", err)
	}

	// The trailer does not match what came before it.
	for what, f := range map[string]func(*fsmpb.SnapshotTrailer){
		"namespaces":   func(t *fsmpb.SnapshotTrailer) { t.Namespaces++ },
		"records":      func(t *fsmpb.SnapshotTrailer) { t.Records-- },
		"fingerprints": func(t *fsmpb.SnapshotTrailer) { t.Fingerprints++ },
		"nodes":        func(t *fsmpb.SnapshotTrailer) { t.Nodes-- },
		"audit":        func(t *fsmpb.SnapshotTrailer) { t.AuditEntries++ },
		"sha256":       func(t *fsmpb.SnapshotTrailer) { t.Sha256[31]++ },
	} {
		var tr fsmpb.SnapshotTrailer
		if err := proto.Unmarshal(list[len(list)-1].payload, &tr); err != nil {
			t.Fatal(err)
		}
		f(&tr)
		payload, _ := proto.Marshal(&tr)
		bad := appendRawSnapshotFrame(bytes.Clone(b[:len(b)-frameHead-frameTail-len(list[len(list)-1].payload)]),
			rawSnapshotFrame{frameTrailer, payload})
		if m, err := ReadSnapshot(bytes.NewReader(bad), NewMemory()); m != nil || !errors.Is(err, ErrDamaged) {
			t.Errorf("trailer with other %s: ReadSnapshot = %v, want ErrDamaged and no machine", what, err)
		}
	}

	refused("nothing", nil)
	refused("a trailer alone", list[len(list)-1:])
}

// B18: the snapshot has the state at the view's index, whatever is applied while it
// is written.
func TestB18_ViewDoesNotSeeLaterApplies(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, 3000)
	want := snapshotOf(t, tm.m)
	v := tm.m.View()
	done := make(chan []byte)
	go func() {
		var b bytes.Buffer
		if _, err := v.WriteTo(&b); err != nil {
			t.Error(err)
		}
		done <- b.Bytes()
	}()
	for i := range 200 {
		tm.mustApply(cancelCmd(fmt.Sprintf("other-%08d", i)))
		tm.mustApply(replayCountsCmd("n1", uint64(i+1), &fsmpb.ReplayCount{
			Namespace: "default", Key: "order-00000007", Token: tm.mustGetRecord("order-00000007").Token, Count: 1,
		}))
	}
	tm.advanceClock(9 * 24 * time.Hour).mustApply(sweepCmd(MaxSweep))
	if !bytes.Equal(nodetest.Receive(t, done), want) {
		t.Fatal("the snapshot of a view has changed with later entries")
	}
	if n, err := v.WriteTo(io.Discard); err != nil || n != int64(len(want)) || v.Index() == tm.m.Index() {
		t.Fatalf("second WriteTo of the view = %d, %v; want %d bytes, at the old index", n, err, len(want))
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// Taking a view costs the same at any size of the state.
func TestViewAllocationsAreConstant(t *testing.T) {
	allocs := func(n int) float64 {
		tm := newTestMachine(t)
		commitManyKeys(tm, n)
		return testing.AllocsPerRun(10, func() { tm.m.View() })
	}
	small, large := allocs(1000), allocs(nodetest.ShortOrLong(20_000, 100_000))
	if small != large || large > 20 {
		t.Fatalf("View makes %v allocations at 1,000 records and %v at many, want the same and at most 20",
			small, large)
	}
}

// A machine that has seen a whole log of 2,000 commands, and one that starts from
// the snapshot at any index, decide the same.
//
// To replay the whole rest after each of 2,000 snapshots would take two million
// applies. Windows prove the same. From every index i, the restored machine R
// replays the next window. It must have the original's hash after each entry, and
// its snapshot, byte for byte, at the end. assertIndexesAndCountsConsistent then checks that everything else
// in R (time indexes, counts, the running sum) follows from its records. So at the
// end of its window, R equals the machine with which the window that starts there
// begins, and so on to the end of the log. Older ticks, which a snapshot lacks,
// decide nothing. Every 97th index replays the whole rest all the same, in case
// this argument has a gap.
func TestReplayFromASnapshotAtAnyIndexGivesTheSameState(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const window = 12
	for _, kind := range []struct {
		name     string
		commands int // the most in one entry
	}{{"one command an entry", 1}, {"several", 6}} {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			log, g := generateAndApplyRandomLog(t, 1, 2000, kind.commands)
			m := New(NewMemory())
			snaps, hashes := [][]byte{snapshotOf(t, m)}, []uint64{m.StateHash()}
			for i, e := range log {
				m.Apply(uint64(i+1), e)
				snaps = append(snaps, snapshotOf(t, m))
				hashes = append(hashes, m.StateHash())
			}
			if m.StateHash() != g.StateHash() {
				t.Fatal("replayed to another state than the log was made with")
			}

			for at := 0; at < len(snaps); at += nodetest.ShortOrLong(5, 1) { // less than a window
				m, end := loadSnapshot(t, snaps[at]), min(at+window, len(log))
				if m.StateHash() != hashes[at] || !bytes.Equal(snapshotOf(t, m), snaps[at]) {
					t.Fatalf("the snapshot at index %d restores to another state", at)
				}

				if at%97 == 0 {
					end = len(log)
				}
				for i := at; i < end; i++ {
					m.Apply(uint64(i+1), log[i])
					if m.StateHash() != hashes[i+1] {
						t.Fatalf("a machine restored at index %d has another state hash than the original at %d",
							at, i+1)
					}
				}

				assertIndexesAndCountsConsistent(t, m)
				if !bytes.Equal(snapshotOf(t, m), snaps[end]) {
					t.Fatalf("a machine restored at index %d writes another snapshot than the original at %d", at, end)
				}
			}
		})
	}
}

// A backup can be checked record by record. Damage is found as in a restore, with
// its place.
func TestSnapshotReaderReturnsAllRecordsAndFindsDamage(t *testing.T) {
	t.Parallel()
	m := populatedMachine(t).m
	b := snapshotOf(t, m)
	read := func(b []byte) (ids []string, err error) {
		s, err := NewSnapshotReader(bytes.NewReader(b))
		if err != nil {
			return nil, err
		}
		if got := s.Machine(); got.Index() != m.Index() || got.ClusterID() != "cluster-1" ||
			got.Moment() != m.Moment() {
			t.Errorf("snapshot header: index %d, cluster %s, time %v; want %d, cluster-1, %v",
				got.Index(), got.ClusterID(), got.Moment(), m.Index(), m.Moment())
		}

		for {
			r, err := s.Next()
			if err != nil {
				if _, again := s.Next(); !errors.Is(again, err) {
					t.Errorf("Next after the error %v = %v, want the same error", err, again)
				}
				return ids, err
			}
			if want, ok := m.Record(r.Namespace, r.Key); !ok || want.Version != r.Version || want.Status != r.Status {
				t.Errorf("record %s/%s of the snapshot = %+v, want %+v", r.Namespace, r.Key, r, want)
			}
			ids = append(ids, r.Namespace+"\x00"+r.Key)
		}
	}

	ids, err := read(b)
	all := int64(0)
	for _, s := range m.StatsByNamespace(m.Moment()) {
		all += s.Records
	}
	if !errors.Is(err, io.EOF) || !slices.IsSorted(ids) || int64(len(ids)) != all {
		t.Errorf("reading ended with %v after %q, want EOF after %d records in order", err, ids, all)
	}

	for at := 0; at < len(b); at += 31 {
		changed := bytes.Clone(b)
		changed[at] ^= 4
		for what, bad := range map[string][]byte{"changed": changed, "cut": b[:at]} {
			if _, err := read(bad); !errors.Is(err, ErrDamaged) {
				t.Fatalf("snapshot %s at byte %d: error = %v, want ErrDamaged", what, at, err)
			}
		}
	}
}

// A record that no reader would accept is not written.
func TestSnapshotWithAnOversizedRecordIsNotWritten(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	c := commitCmd(key1, r.Token, "o1")
	c.Redacted = []string{strings.Repeat("x", frameMax)}
	tm.m.Apply(9, &Entry{TimeUs: int64(tm.now), Commands: []*Command{c}})
	v := tm.m.View()
	if _, err := v.WriteTo(io.Discard); err == nil {
		t.Error("a snapshot with a record larger than frameMax was written, want an error")
	}
	if v.StateHash() != tm.m.StateHash() || v.Index() != 9 {
		t.Error("the view's state hash or index differs from the machine's")
	}
}

// A snapshot that can be read is complete. Otherwise the error is ErrDamaged. The
// bytes are read as they are, and also as a list of frames (kind, length, payload)
// that get correct checksums and a trailer, to reach the code behind those checks.
func FuzzReadSnapshot(f *testing.F) {
	for _, m := range []*Machine{New(NewMemory()), populatedMachine(f).m} {
		b := snapshotOf(f, m)
		f.Add(b)
		var list []byte
		for _, fr := range splitSnapshotFrames(f, b) {
			list = binary.AppendUvarint(append(list, byte(fr.kind)), uint64(len(fr.payload)))
			list = append(list, fr.payload...)
		}
		f.Add(list)
	}

	try := func(t *testing.T, b []byte) {
		m, err := ReadSnapshot(bytes.NewReader(b), NewMemory())
		if err != nil {
			if !errors.Is(err, ErrDamaged) || m != nil {
				t.Fatalf("ReadSnapshot: error = %v, want ErrDamaged and no machine", err)
			}
			return
		}
		assertIndexesAndCountsConsistent(t, m)
		m.Apply(m.Index()+1, &Entry{Commands: []*Command{reserveCmd(key1, "a"), sweepCmd(0)}})
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		try(t, b)

		var list []rawSnapshotFrame
		var n fsmpb.SnapshotTrailer
		for len(b) > 2 {
			kind, size := snapshotFrameKind(b[0]), 0
			v, k := binary.Uvarint(b[1:])
			if k <= 0 {
				break
			}
			b = b[1+k:]
			size = int(min(v, uint64(len(b))))
			if kind != frameTrailer {
				list = append(list, rawSnapshotFrame{kind, b[:size]})
			}
			switch kind {
			case frameNamespace:
				n.Namespaces++
			case frameNode:
				n.Nodes++
			case frameRecord:
				n.Records++
			case frameFingerprint:
				n.Fingerprints++
			case frameAudit:
				n.AuditEntries++
			}
			b = b[size:]
		}

		trailer, _ := proto.Marshal(&n)
		try(t, joinSnapshotFrames(t, append(list, rawSnapshotFrame{frameTrailer, trailer})))
	})
}

// B51: a response of any bytes is returned unchanged, after the log, a snapshot and
// a replay.
func TestB51_BinaryResponsesAreReplayedUnchanged(t *testing.T) {
	t.Parallel()
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	tm := newTestMachine(t)
	for i, response := range [][]byte{all, {0}, {}, bytes.Repeat([]byte{0xff}, 32<<10), []byte(`"\u0000"`)} {
		key := fmt.Sprintf("binary-%04d", i)
		token := tm.mustApply(reserveCmd(key, "a")).Record.Token
		c := commitCmd(key, token, "o1")
		c.Response = response
		tm.mustApply(c)
		m := loadSnapshot(t, snapshotOf(t, tm.m))
		res, ok := m.Replay(reserveCmd(key, "b"), tm.now)
		if !ok {
			t.Errorf("a response of %d bytes was not replayed after a snapshot", len(response))
		} else if !res.Record.HasResponse || !bytes.Equal(res.Record.Response, response) {
			t.Errorf("a response of %d bytes was not replayed unchanged after a snapshot: got %d bytes",
				len(response), len(res.Record.Response))
		}
	}
}
