package restore

import (
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestReadAfterPassesOverWhatCannotBeRead(t *testing.T) {
	t.Parallel()
	outage := errors.New("connection refused")
	for name, c := range map[string]struct {
		harm    func(h *archivedHistory, segments []*archive.Segment)
		recover bool // the archive comes back at the first pause
		want    []Gap
	}{
		"whole":   {harm: func(*archivedHistory, []*archive.Segment) {}},
		"damaged": {harm: func(h *archivedHistory, s []*archive.Segment) { h.flipBitInObject(s[1].Name()) }, want: []Gap{{11, 20}}},
		"another node's copy": {harm: func(h *archivedHistory, s []*archive.Segment) {
			h.flipBitInObject(s[2].Name())
			h.flipBitInObject(s[3].Name())
		}, want: []Gap{{33, 40}}},
		"missing":      {harm: func(h *archivedHistory, s []*archive.Segment) { _ = h.Delete(t.Context(), s[1].Name().String()) }, want: []Gap{{11, 20}}},
		"forbidden":    {harm: func(h *archivedHistory, _ []*archive.Segment) { h.SetHook(targettest.Fail(os.ErrPermission)) }, want: []Gap{{6, 40}}},
		"long outage":  {harm: func(h *archivedHistory, _ []*archive.Segment) { h.SetHook(targettest.Fail(outage)) }, want: []Gap{{6, 40}}},
		"short outage": {harm: func(h *archivedHistory, _ []*archive.Segment) { h.SetHook(targettest.Fail(outage)) }, recover: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHistoryWithEmptyArchive(t, 40)
				segments := h.archiveBaseAndSegments("n1-a", 1, 10, 20, 30, 40)
				h.archiveSegment("n2-a", 21, 32)
				cluster := must(Scan(t.Context(), h))[0]
				c.harm(h, segments)

				onRetry := func(error) {
					if c.recover {
						h.SetHook(nil)
					}
				}
				var read, want []uint64
				gaps, err := cluster.ReadAfter(t.Context(), Point{Index: 5}, onRetry, func(index uint64, _ *fsm.Entry) error {
					read = append(read, index)
					return nil
				})
				for index := uint64(6); index <= 40; index++ {
					if !slices.ContainsFunc(c.want, func(g Gap) bool { return g.First <= index && index <= g.Last }) {
						want = append(want, index)
					}
				}
				if err != nil || !slices.Equal(gaps, c.want) || !slices.Equal(read, want) {
					t.Errorf("read %v with the gaps %v, error %v; want all but %v", read, gaps, err, c.want)
				}
			})
		})
	}
}

func TestHasGrownSeesASegmentThatBeginsBeforeTheBase(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 30)
	h.archiveBaseAndSegments("n1-a", 1, 10)
	h.archiveBase("n1-a", 15)
	c := must(Scan(t.Context(), h))[0]
	if c.HasGrown(t.Context()) {
		t.Error("an unchanged archive has grown")
	}
	h.archiveSegment("n1-a", 11, 20)
	if !c.HasGrown(t.Context()) {
		t.Error("the archive has not grown by a new segment")
	}
}
