package restore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
)

// assertRestoresTo fails the test unless a restore ends at that index.
func (h *archivedHistory) assertRestoresTo(until Until, index uint64) Result {
	h.t.Helper()
	got, err := h.restoreUntil(until)
	if err != nil || got.Index != index {
		h.t.Fatalf("restore until %+v = %+v, %v; want it to end at index %d", until, got, err, index)
	}
	return got
}

// assertRestoreRefused fails the test unless a restore is refused with these words, and the --until that it
// names is reach and works.
func (h *archivedHistory) assertRestoreRefused(until Until, reach uint64, says ...string) {
	h.t.Helper()
	got, err := h.restoreUntil(until)
	refusal, ok := errors.AsType[*Refusal](err)
	if !ok || refusal.Reach != reach {
		h.t.Fatalf("restore until %+v = %+v, %#v; want a refusal whose last restorable index is %d",
			until, got, err, reach)
	}
	if reach > 0 {
		says = append(says, fmt.Sprint("--until ", reach))
		h.assertRestoresTo(Until{Index: reach}, h.steps[reach].Index)
	}
	for _, s := range says {
		if !strings.Contains(refusal.Why+"\n"+refusal.Hint, s) {
			h.t.Errorf("the restore's refusal does not say %q: %+v", s, *refusal)
		}
	}
}

func TestRestoreStopsAtTheGivenIndexOrTime(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	h.archiveBaseAndSegments("n1", 5, 10, 14, 25, 40)
	h.archiveBase("n1", 20)
	for index := uint64(5); index <= 40; index++ {
		s, base := h.steps[index], uint64(5)
		if index >= 20 {
			base = 20
		}
		if got := h.assertRestoresTo(Until{Index: index}, s.Index); got.Base.Index != base {
			t.Errorf("restore until index %d starts from the base at %d, want that at %d", index, got.Base.Index, base)
		}
		for _, at := range []fsm.Time{s.Time, s.Time + 1} {
			h.assertRestoresTo(Until{Time: at}, h.expectedRestoreIndex(Until{Time: at}, 40))
		}
	}
	h.assertRestoresTo(Until{Time: h.steps[40].Time + 1e9}, 40)
	h.assertRestoreRefused(Until{Index: 41}, 0, "the archive ends at index 40")
	h.assertRestoreRefused(Until{Index: 4}, 0, "the archive begins at index 5", "--until 5")
	h.assertRestoreRefused(Until{Time: h.steps[5].Time - 1}, 0, "the archive begins at index 5")
}

func TestRestoreRefusesToSkipMissingEntries(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	segments := h.archiveBaseAndSegments("n1", 5, 10, 14, 25, 40)
	h.Remove(segments[2].Name().String())
	h.assertRestoreRefused(Until{}, 14, "entries 15 to 25")
	h.assertRestoreRefused(Until{Index: 15}, 14)
	h.assertRestoreRefused(Until{Time: h.steps[30].Time}, 14)

	h.archiveSegment("n2", 12, 18)
	h.assertRestoreRefused(Until{}, 18, "entries 19 to 25")

	h.archiveBase("n1", 30)
	h.assertRestoresTo(Until{}, 40)
	h.assertRestoreRefused(Until{Index: 29}, 18)
}

func TestRestoreFindsASegmentThatTheFirstListingMissed(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 20)
	late := h.archiveBaseAndSegments("n1", 5, 10, 15, 20)[1]
	h.Remove(late.Name().String())
	h.SetHook(func(_ context.Context, op targettest.Op, prefix string) error {
		if op == targettest.List && prefix != "" {
			h.Set(late.Name().String(), late.Encode())
		}
		return nil
	})
	h.assertRestoresTo(Until{}, 20)
}

func TestRestoreUsesOtherNodesCopiesOfDamagedObjects(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	first, second := h.archiveBaseAndSegments("n1", 5, 10, 20, 30, 40), h.archiveBaseAndSegments("n2", 5, 12, 22, 32, 40)
	file := h.archiveBase("n1", 5).Files[1].SHA256
	h.flipBitInObject(archiveOwnerOf("n1").File(file))
	h.flipBitInObject(first[1].Name())
	h.flipBitInObject(second[3].Name())
	h.Remove(h.archiveBase("n2", 5).Name().String())
	if got := h.assertRestoresTo(Until{}, 40); len(got.Faults) != 3 {
		t.Errorf("faults reported by the restore = %v, want the 3 damaged objects", got.Faults)
	}
	h.flipBitInObject(second[1].Name())
	h.assertRestoreRefused(Until{}, 12, first[1].Name().String()+" is damaged", second[1].Name().String()+" is damaged")
	h.flipBitInObject(archiveOwnerOf("n2").File(file))
	h.assertRestoreRefused(Until{}, 0, "no base can be used", file+" is damaged")
}

// A node whose disk has lost a record archives files with right checksums.
func TestRestoreRejectsABaseWithWrongRecords(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	lacking := slices.DeleteFunc(slices.Clone(h.steps[20].state), func(c fsm.Change) bool { return string(c.Key) == "rdefault\x00order-0002" })
	bad := h.archiveBaseWithState("n1", 20, lacking)
	h.archiveSegment("n1", 6, 40)
	h.assertRestoreRefused(Until{}, 0, bad.Name().String()+" is damaged", "do not add up")

	other := h.archiveBaseWithState("n1", 22, h.steps[23].state)
	h.assertRestoreRefused(Until{}, 0, other.Name().String()+" is damaged", "its files have the state")

	h.archiveBase("n1", 5)
	if got := h.assertRestoresTo(Until{}, 40); got.Base.Index != 5 || len(got.Faults) != 2 {
		t.Errorf("restore with two bases whose records are wrong = %+v, want the older base at 5 and 2 faults", got)
	}
}

func TestRestoreChecksTheStateHashAfterEachSegment(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	s := h.archiveBaseAndSegments("n1", 5, 10, 14, 20, 40)[2] // the one before has no hash
	s.StateHash++
	h.Set(s.Name().String(), s.Encode())
	h.assertRestoreRefused(Until{}, 10, s.Name().String(), "state hash")

	h.archiveBaseAndSegments("n2", 4, 40)
	if got := h.assertRestoresTo(Until{}, 40); len(got.Differences) != 1 {
		t.Errorf("restore where one node's segment has a wrong state hash = %+v, want 1 difference reported", got)
	}
}

func TestRestoreRefusesASegmentOfANewerVersion(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 20)
	s := h.archiveBaseAndSegments("n1", 5, 10, 20)[1]
	object := s.Encode()
	object = object[:len(object)-crc32.Size]
	object[len("oncedSEGM")]++
	h.Set(s.Name().String(), binary.BigEndian.AppendUint32(object, crc32.Checksum(object, crc32.MakeTable(crc32.Castagnoli))))
	h.assertRestoreRefused(Until{}, 0, "a later version of onced")
}

func TestRestoreRetriesAnUnreadableObjectThenRefuses(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 60)
	unreadable := h.archiveBaseAndSegments("n1", 5, 10, 20, 60)[1].Name().String()
	var failures atomic.Int64
	h.SetHook(func(_ context.Context, op targettest.Op, name string) error {
		if name == unreadable && failures.Add(-1) >= 0 {
			return errors.New("a timeout")
		}
		return nil
	})
	failures.Store(maxTries - 1)
	h.assertRestoresTo(Until{}, 60)
	failures.Store(maxTries)
	h.assertRestoreRefused(Until{}, 10, unreadable+" cannot be read (a timeout)", "try again")

	for index := uint64(6); index < 40; index++ {
		h.archiveBase("n2", index)
	}
	h.SetHook(targettest.Fail(errors.New("access is denied"), targettest.Get))
	if _, err := h.restoreUntil(Until{}); !strings.Contains(fmt.Sprint(err), "the archive cannot be read: access is denied") {
		t.Errorf("restore while all reads are denied: err = %v, "+
			"want it to say that the archive cannot be read, and why", err)
	}
}

func TestObjectsInColdStorageAreReportedAsSuch(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 20)
	segment := h.archiveBaseAndSegments("n1", 5, 10, 15, 20)[1].Name().String()
	h.MoveToColdStorage(segment)
	h.assertRestoreRefused(Until{}, 10, segment+" is in cold storage")
	if faults := must(h.newRestoreJob(h, Until{}).Verify(t.Context())); len(faults) != 1 {
		t.Errorf("Verify with a segment in cold storage: faults = %v, want 1", faults)
	}
	h.MoveToColdStorage(archiveOwnerOf("n1").File(h.archiveBase("n1", 5).Files[1].SHA256).String())
	if o := scanAndInspect(t, ScanNewest, h); o.Reach.Index != 0 || !strings.Contains(fmt.Sprint(o.Faults), "is in cold storage") {
		t.Errorf("overview with a file of the only base in cold storage = %+v, want nothing restorable, and that cause",
			o)
	}
}

func TestCancelledRestoreReturnsTheContextError(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 20)
	h.archiveBaseAndSegments("n1", 5, 10, 20)
	for _, at := range h.Names("") {
		ctx, cancel := context.WithCancel(t.Context())
		h.SetHook(func(ctx context.Context, op targettest.Op, name string) error {
			if name != at {
				return nil
			}
			cancel()
			return targettest.Hang(ctx, op, name)
		})
		if _, err := h.runRestoreAndCheckState(ctx, h.newRestoreJob(h, Until{})); !errors.Is(err, context.Canceled) {
			t.Errorf("restore cancelled while it reads %s: err = %v, want context.Canceled", at, err)
		}
		cancel()
	}
}

func TestRestoreProgressRisesToItsTotal(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	h.archiveBaseAndSegments("n1", 5, 10, 20, 40)
	job, last := h.newRestoreJob(h, Until{}), map[Step][2]int64{}
	job.Progress = func(step Step, done, total int64) {
		if done < last[step][0] || done > total {
			t.Errorf("progress of step %v: %d of %d after %d, want it neither to fall nor to pass the total",
				step, done, total, last[step][0])
		}
		last[step] = [2]int64{done, total}
	}
	must(h.runRestoreAndCheckState(t.Context(), job))
	must(job.Verify(t.Context()))
	for _, step := range []Step{Fetching, Replaying, ReadingFiles, ReadingSegments} {
		if got := last[step]; got[0] == 0 || got[0] != got[1] {
			t.Errorf("progress of step %v ends at [done total] = %d, want both equal and above 0", step, got)
		}
	}
}

// It counts the allocations of the whole process, so it is not parallel.
func TestRestoreStreamsLargeFilesInBoundedMemory(t *testing.T) {
	const size = 32 << 20
	h := newHistoryWithEmptyArchive(t, 5)
	h.addFileToBase(h.archiveBase("n1", 5), "large.sst", make([]byte, size))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	h.assertRestoresTo(Until{}, 5)
	must(h.newRestoreJob(h, Until{}).Verify(t.Context()))
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > size/4 {
		t.Errorf("restoring and verifying a file of %d bytes allocated %d bytes, want at most a quarter", size, used)
	}
}

// S3 lists 1,000 objects on a page.
func TestRestoreFromS3FollowsPagedListings(t *testing.T) {
	targettest.SkipUnlessS3IsEnabled(t)
	t.Run("SeaweedFS", func(t *testing.T) { checkRestoreWithPagedListing(t, targettest.StartS3(t), targettest.ReaderKeyID) })
	t.Run("rclone", func(t *testing.T) { checkRestoreWithPagedListing(t, targettest.StartRclone(t), targettest.AccessKeyID) })
}

func checkRestoreWithPagedListing(t *testing.T, server *targettest.S3, readerKeyID string) {
	const entries = 1100
	h := newHistoryWithEmptyArchive(t, entries)
	h.archiveBase("n1", 1)
	for index := uint64(2); index <= entries; index++ {
		h.archiveSegment("n1", index, index)
	}

	server.Setenv(t)
	writer := must(target.Open(server.URL("paged")))
	put := func(ctx context.Context, name string) (_ any, err error) {
		content := h.Bytes(name)
		for range 6 { // as a node does: a new server can hold its first uploads until they time out
			if err = writer.Put(ctx, name, bytes.NewReader(content), int64(len(content))); err == nil {
				break
			}
		}
		return nil, err
	}
	if err := fetchConcurrentlyInOrder(t.Context(), h.Names(""), 8, put, func(_ string, _ any, err error) error { return err }); err != nil {
		t.Fatal(err)
	}

	t.Setenv("AWS_ACCESS_KEY_ID", readerKeyID)
	got, err := h.runRestoreAndCheckState(t.Context(), h.newRestoreJob(must(target.Open(server.URL("paged"))), Until{}))
	if err != nil || got.Index != entries || got.Segments != entries-1 {
		t.Errorf("restore from S3 = %+v, %v; want index %d from %d segments", got, err, entries, entries-1)
	}

	newest, all, err := archive.SegmentsAfter(t.Context(), must(target.Open(server.URL("paged"))), archiveOwnerOf("n1"), entries-5)
	listed := len(newest)
	later := slices.DeleteFunc(newest, func(l archive.ListedObject) bool { return l.Name.Last <= entries-5 })
	if err != nil || all || listed > 1000 || len(later) != 5 {
		t.Errorf("SegmentsAfter found %d later segments among %d listed, err = %v; want 5, from at most one page",
			len(later), listed, err)
	}
}
