package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive/target"
)

// removalTimeSlice is how long removal may keep a base waiting. After a long failure, or a lower
// --archive-keep, it can take hours.
const removalTimeSlice = time.Minute

var errBaseDue = errors.New("a base is due")

// newTimeLimitedDeleter returns a function that deletes objects, and fails with errBaseDue once it has
// run for removalTimeSlice and a base is due.
func (w *baseWriter) newTimeLimitedDeleter(ctx context.Context) func(name string) error {
	var began time.Time
	return func(name string) error {
		if began.IsZero() {
			began = time.Now()
		}
		if time.Since(began) >= removalTimeSlice && w.isBaseDue() {
			return errBaseDue
		}
		return w.Target.Delete(ctx, name)
	}
}

// removeExpiredObjects deletes this node's objects that are older than before, and that no kept base needs.
// Lists go first, so that after any failure each list that is left still has its files and segments.
func (w *baseWriter) removeExpiredObjects(ctx context.Context, owner Owner, before fsm.Time) error {
	names, err := w.listBases(ctx, owner)
	if err != nil {
		return err
	}
	stored, err := w.listArchivedFiles(ctx, owner)
	if err != nil {
		return err
	}
	expired, needed, err := w.chooseBasesToKeep(ctx, names, stored, before)
	if err != nil || expired == len(names) {
		return err // without a whole base, anything may still be of use
	}

	remove := w.newTimeLimitedDeleter(ctx)
	for _, name := range names[:expired] {
		if err := remove(name.String()); err != nil {
			return err
		}
	}

	for _, sum := range w.hashes { // the next base will reuse these
		needed[sum] = true
	}
	for sum, o := range stored {
		if needed[sum] || fsm.TimeOf(o.Modified) >= before {
			continue
		}
		if err := remove(o.Name); err != nil {
			return err
		}
	}

	oldest := names[expired]
	return w.listObjects(ctx, owner, KindSegment, func(n Name, o target.Object) error {
		if n.Last > oldest.Last || n.Time >= before {
			return nil
		}
		return remove(o.Name)
	})
}

// chooseBasesToKeep keeps the bases from before on, and back to the newest that is whole. It returns how
// many older ones there are, and the files that the kept ones name. If none is whole, it returns
// len(names).
func (w *baseWriter) chooseBasesToKeep(
	ctx context.Context, names []Name, stored archivedFilesByHash, before fsm.Time,
) (expired int, needed map[string]bool, err error) {
	needed = map[string]bool{}
	whole := false
	for expired = len(names); expired > 0; expired-- {
		name := names[expired-1]
		if whole && name.Time < before {
			break
		}

		list, err := GetBase(ctx, w.Target, name)
		if errors.Is(err, target.ErrCold) {
			continue // it is as good as missing
		}
		if err != nil {
			return 0, nil, fmt.Errorf("nothing is removed while a list cannot be read (delete it if it is damaged): %w", err)
		}
		for _, f := range list.Files {
			needed[f.SHA256] = true
		}
		whole = whole || stored.hasAll(list)
	}

	if !whole {
		return len(names), nil, nil
	}
	return expired, needed, nil
}
