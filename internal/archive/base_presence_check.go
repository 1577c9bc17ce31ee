package archive

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive/target"
)

// scanTargetForRestorablePoint finds out from the target how far this node's newest base and its segments reach. It
// trusts nothing that the node remembers: the target may have been emptied since.
func (w *baseWriter) scanTargetForRestorablePoint(ctx context.Context, owner Owner) error {
	expected, _ := w.progress.lastArchivedLogIndex()
	base, err := w.findNewestCompleteBase(ctx, owner)
	if err != nil {
		return err
	}
	reach := base
	if base.index > 0 && base.index < expected {
		if reach, err = w.findEndOfContiguousSegments(ctx, owner, base); err != nil {
			return err
		}
	}
	w.newest, w.hasScannedTarget = base, true
	w.progress.recordTargetScan(reach, expected)
	return nil
}

// checkNewestBaseExists compares the newest base with the target, from which somebody may have deleted it.
// If it is gone, the status says so and a new base is due.
func (w *baseWriter) checkNewestBaseExists(ctx context.Context, p Position) {
	w.checkedAt = time.Now()
	w.checkedAtIndex, _ = w.progress.lastArchivedLogIndex()
	base, err := w.findNewestCompleteBase(ctx, p.Owner)
	if err != nil || base == w.newest {
		return // the next segment or base reports a target that fails
	}
	w.newest, w.hasScannedTarget = logPosition{}, false
	w.progress.recordBaseLost()
}

// timeUntilBasePresenceCheck returns when checkNewestBaseExists is due. It returns at most a minute, because a
// decision may bring the check forward.
func (w *baseWriter) timeUntilBasePresenceCheck() time.Duration {
	every := idleCheckEvery
	if w.progress.hasDecisionsArchivedAfter(w.checkedAtIndex) {
		every = checkEvery
	}
	return min(checkEvery, every-time.Since(w.checkedAt))
}

// findNewestCompleteBase returns the position of the newest base, or zero if there is none or it is
// not whole. It remembers the hashes of that base's files.
func (w *baseWriter) findNewestCompleteBase(ctx context.Context, owner Owner) (logPosition, error) {
	names, err := w.listBases(ctx, owner)
	if err != nil || len(names) == 0 {
		return logPosition{}, err
	}

	list, err := GetBase(ctx, w.Target, names[len(names)-1])
	if errors.Is(err, fsm.ErrDamaged) || errors.Is(err, fsm.ErrUnknownFormat) || errors.Is(err, fs.ErrNotExist) {
		w.log.Warn("the newest base cannot be read: a new base follows", "error", err)
		return logPosition{}, nil
	}
	if err != nil {
		return logPosition{}, err
	}

	for _, f := range list.Files {
		if f.Stamp != "" {
			w.hashes[f.Stamp] = f.SHA256
		}
	}

	stored, err := w.listArchivedFiles(ctx, owner)
	if err != nil {
		return logPosition{}, err
	}
	if !stored.hasAll(list) {
		w.log.Warn("files of the newest base are missing: a new base follows", "base", list.Name().String())
		return logPosition{}, nil
	}
	return logPosition{list.Index, list.Time}, nil
}

// findEndOfContiguousSegments returns where the segments after from end, or have their first gap.
func (w *baseWriter) findEndOfContiguousSegments(ctx context.Context, owner Owner, from logPosition) (logPosition, error) {
	segments, _, err := SegmentsAfter(ctx, w.Target, owner, from.index)
	if err != nil {
		return logPosition{}, err
	}
	slices.SortFunc(segments, func(a, b ListedObject) int { return cmp.Compare(a.Name.First, b.Name.First) })
	for _, s := range segments {
		if !s.Object.Cold && s.Name.First <= from.index+1 && s.Name.Last > from.index {
			from = logPosition{s.Name.Last, s.Name.Time}
		}
	}
	return from, nil
}

// listBases returns the names of the owner's lists, the oldest first.
func (w *baseWriter) listBases(ctx context.Context, owner Owner) ([]Name, error) {
	var names []Name
	err := w.listObjects(ctx, owner, KindBase, func(n Name, _ target.Object) error {
		names = append(names, n)
		return nil
	})
	slices.SortFunc(names, func(a, b Name) int { return cmp.Compare(a.Last, b.Last) })
	return names, err
}

// archivedFilesByHash has the files in the target, by their SHA-256.
type archivedFilesByHash map[string]target.Object

func (w *baseWriter) listArchivedFiles(ctx context.Context, owner Owner) (archivedFilesByHash, error) {
	stored := archivedFilesByHash{}
	err := w.listObjects(ctx, owner, KindFile, func(n Name, o target.Object) error {
		stored[n.SHA256] = o
		return nil
	})
	return stored, err
}

func (a archivedFilesByHash) has(f File) bool {
	o, found := a[f.SHA256]
	found = found && !o.Cold
	return found && o.Size == f.Size
}

func (a archivedFilesByHash) hasAll(list *Base) bool {
	return !slices.ContainsFunc(list.Files, func(f File) bool { return !a.has(f) })
}
