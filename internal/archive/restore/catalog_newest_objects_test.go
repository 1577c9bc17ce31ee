package restore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
)

// pagedListingTarget lists as S3 does: in order, and 1,000 names on a page. Its segments have only names.
type pagedListingTarget struct {
	*targettest.Memory
	names   []string
	latency time.Duration
	pages   atomic.Int64
}

func (p *pagedListingTarget) countPageAndWait() {
	p.pages.Add(1)
	time.Sleep(p.latency)
}

func (p *pagedListingTarget) List(ctx context.Context, prefix string, each func(target.Object) error) error {
	return p.ListAfter(ctx, prefix, "", each)
}

func (p *pagedListingTarget) ListAfter(_ context.Context, prefix, after string, each func(target.Object) error) error {
	first, _ := slices.BinarySearch(p.names, max(prefix, after+"\x00"))
	p.countPageAndWait()
	for i, name := range p.names[first:] {
		if !strings.HasPrefix(name, prefix) {
			break
		}
		if i > 0 && i%1000 == 0 {
			p.countPageAndWait()
		}
		if err := each(target.Object{Name: name, Size: int64(len(p.Bytes(name)))}); err != nil {
			return err
		}
	}
	return nil
}

func (p *pagedListingTarget) Folders(ctx context.Context, prefix string) ([]string, error) {
	p.countPageAndWait()
	return target.Folders(ctx, p.Memory, prefix)
}

// newPagedArchive returns an archive in which each node has written a segment each second, and a base
// each hour from the start. length returns the number of entries of the next segment.
func newPagedArchive(nodes, seconds int, length func() uint64) *pagedListingTarget {
	h := &archivedHistory{Memory: new(targettest.Memory)}
	var names []string
	for node := range nodes {
		owner := archiveOwnerOf(fmt.Sprint("n", node))
		s := archive.Name{Owner: owner, Kind: archive.KindSegment, Last: 5, Time: fsm.TimeOf(time.Date(2024, 6, 1, 0, 0, 0, 0, time.UTC))}
		for second := range seconds {
			s.First, s.Last, s.Time = s.Last+1, s.Last+length(), s.Time.Add(time.Second)
			names = append(names, s.String())
			if second%3600 == 0 {
				h.addFileToBase(&archive.Base{
					ClusterID: clusterID, Instance: owner.Instance, Index: (s.First + s.Last) / 2, Time: s.Time,
				}, "LOCK", nil)
			}
		}
	}
	names = append(names, h.Names("")...)
	slices.Sort(names)
	return &pagedListingTarget{Memory: h.Memory, names: names}
}

func scanAndInspect(tb testing.TB, scan func(context.Context, target.Target) ([]*Cluster, error), from target.Target) Overview {
	return must(Inspect(tb.Context(), must(scan(tb.Context(), from))))[0]
}

func TestScanNewestFindsTheSameRangeAsAFullScan(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		rnd := rand.New(rand.NewPCG(seed, 77))
		written := 0
		from := newPagedArchive(1, 3601+rnd.IntN(3)*rnd.IntN(50), func() uint64 {
			if written++; written == 3601 && seed%2 == 0 {
				return 100_000 // a backlog, with the base in its middle
			}
			return 1 + rnd.Uint64N(9)
		})
		switch seed % 3 {
		case 1: // a gap, or a lost end
			at := len(from.names) - 1 - rnd.IntN(3)
			from.names = slices.Delete(from.names, at, at+1)
		case 2: // the newest base cannot be used
			from.Set(from.names[1], []byte("damaged"))
		}
		got, want := scanAndInspect(t, ScanNewest, from), scanAndInspect(t, Scan, from)
		if got.Reach != want.Reach || got.End != want.End || got.Earliest != want.Earliest {
			t.Errorf("seed %d: overview from ScanNewest = %+v, want the same range as from a full scan, %+v",
				seed, got, want)
		}
	}
}

func TestScanNewestListsASmallArchiveCompletely(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	h.Remove(h.archiveBaseAndSegments("n1", 5, 10, 14, 25, 40)[1].Name().String())
	h.archiveBase("n1", 30)
	h.Set("another/program/file", nil)
	if got, want := scanAndInspect(t, ScanNewest, h), scanAndInspect(t, Scan, h); fmt.Sprint(got) != fmt.Sprint(want) || len(got.Gaps) != 1 {
		t.Errorf("overview of a small archive from ScanNewest = %+v, want that of a full scan with its one gap, %+v",
			got, want)
	}
}

func TestScanNewestListsFewPagesOfALargeArchive(t *testing.T) {
	t.Parallel()
	from := newPagedArchive(1, 48*3600, func() uint64 { return 20 })
	o := scanAndInspect(t, ScanNewest, from)
	if o.Reach.Index != 5+48*3600*20 || o.ListedAfter == 0 || len(o.Gaps) > 0 || from.pages.Load() > 20 {
		t.Errorf("ScanNewest listed %d of 173 pages and found %+v, want at most 20 pages, the last index and no gap",
			from.pages.Load(), o)
	}
}

// BenchmarkListing measures what a start and inspect ask of the archive of three busy nodes, if a
// page of a listing takes 100 ms.
func BenchmarkListing(b *testing.B) {
	for _, hours := range []int{1, 48} {
		from := newPagedArchive(3, hours*3600, func() uint64 { return 20 })
		from.latency = 100 * time.Millisecond
		measure := func(name string, ask func()) {
			b.Run(fmt.Sprintf("%s/%dh", name, hours), func(b *testing.B) {
				from.pages.Store(0)
				for b.Loop() {
					ask()
				}
				b.ReportMetric(float64(from.pages.Load())/float64(b.N), "pages/op")
			})
		}
		end := uint64(5 + hours*3600*20)
		measure("start", func() { // after a crash, with a relative that may be a successor
			must(archive.ListAroundIndex(b.Context(), from, archiveOwnerOf("n0"), end-200, end))
			must(archive.ReadFamily(b.Context(), from))
			must(ScanNewest(b.Context(), from))
		})
		measure("inspect", func() {
			scanAndInspect(b, ScanNewest, from)
			must(archive.ReadFamily(b.Context(), from))
		})
	}
}
