package archive

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/onced/onced/internal/archive/target"
)

// DataCheck compares a node's data with what the node has archived. If the archive has later
// entries, the data is an old copy: keys would run again, and the archive would get a second history.
type DataCheck struct {
	Owner
	Has uint64 // the index at which the data ended
	// Judge gets an index after Has that the node has archived, or 0 if there is none. The check
	// has passed once it returns nil.
	Judge func(archived uint64) error
}

// pendingCheck holds back every object until a DataCheck has passed. So whatever the check finds
// after DataCheck.Has was written before.
type pendingCheck struct {
	mu    sync.Mutex
	check *DataCheck // nil: none is left to do
	after uint64     // the segments had all entries up to this one when the data ended; 0: unknown
}

// CheckData tries a check once. If it does not pass, the writer tries it again before each
// object. It must be called before Run.
func (w *Writer) CheckData(ctx context.Context, check DataCheck) error {
	pending := w.segments.dataCheck
	pending.check = &check
	if end, ok := w.segments.bookmark.of(check.Owner); ok && end.index <= check.Has {
		pending.after = end.index
	}
	return pending.pass(ctx, w.segments.Target)
}

func (p *pendingCheck) pass(ctx context.Context, in target.Target) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.check == nil {
		return nil
	}
	var archived uint64
	note := func(o target.Object) error {
		if name, ok := ParseName(o.Name); ok && name.Last > p.check.Has {
			archived = max(archived, name.Last)
		}
		return nil
	}
	// The entry after the data is in a segment that begins after the bookmark, or else a base
	// has followed a gap. A listing of all segments would take too long for a start.
	prefixes := []string{p.check.Prefix(KindBase)}
	for _, digits := range indexPrefixes(p.after+1, p.check.Has+1) {
		prefixes = append(prefixes, p.check.Prefix(KindSegment)+digits)
	}
	for _, prefix := range prefixes {
		if err := in.List(ctx, prefix, note); err != nil && archived == 0 {
			return err
		}
	}
	if err := p.check.Judge(archived); err != nil {
		return err
	}
	p.check = nil
	return nil
}

// indexPrefixes returns one or two prefixes. Each index from first to last begins with one of
// them, as it is written in a name.
func indexPrefixes(first, last uint64) []string {
	width := 20
	for last-first > 1 {
		first, last, width = first/10, last/10, width-1
	}
	return slices.Compact([]string{fmt.Sprintf("%0*d", width, first), fmt.Sprintf("%0*d", width, last)})
}
