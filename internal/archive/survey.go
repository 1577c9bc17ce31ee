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

// survey finds out from the target how far this node's newest base and its segments reach. It
// trusts nothing that the node remembers: the target may have been emptied since.
func (w *baseWriter) survey(ctx context.Context, owner Owner) error {
	expected, _ := w.ledger.run()
	base, err := w.newestBase(ctx, owner)
	if err != nil {
		return err
	}
	reach := base
	if base.index > 0 && base.index < expected {
		if reach, err = w.followSegments(ctx, owner, base); err != nil {
			return err
		}
	}
	w.newest, w.surveyed = base, true
	w.ledger.surveyed(reach, expected)
	return nil
}

// checkBase compares the newest base with the target, from which somebody may have deleted it.
// If it is gone, the status says so and a new base is due.
func (w *baseWriter) checkBase(ctx context.Context, p Position) {
	w.checked = time.Now()
	w.checkedAt, _ = w.ledger.run()
	base, err := w.newestBase(ctx, p.Owner)
	if err != nil || base == w.newest {
		return // the next segment or base reports a target that fails
	}
	w.newest, w.surveyed = point{}, false
	w.ledger.lost()
}

// untilCheck returns when checkBase is due. Once a minute it must be asked again.
func (w *baseWriter) untilCheck() time.Duration {
	every := idleCheckEvery
	if w.ledger.decidedAfter(w.checkedAt) {
		every = checkEvery
	}
	return min(checkEvery, every-time.Since(w.checked))
}

// newestBase returns the place of the newest base, or zero if there is none or it is not whole.
// It takes the hashes of that base's files.
func (w *baseWriter) newestBase(ctx context.Context, owner Owner) (point, error) {
	names, err := w.listBases(ctx, owner)
	if err != nil || len(names) == 0 {
		return point{}, err
	}
	list, err := GetBase(ctx, w.Target, names[len(names)-1])
	if errors.Is(err, fsm.ErrDamaged) || errors.Is(err, fsm.ErrUnknownFormat) || errors.Is(err, fs.ErrNotExist) {
		w.log.Warn("the newest base cannot be read: a new base follows", "error", err)
		return point{}, nil
	}
	if err != nil {
		return point{}, err
	}
	for _, f := range list.Files {
		if f.Stamp != "" {
			w.hashes[f.Stamp] = f.SHA256
		}
	}
	stored, err := w.listFiles(ctx, owner)
	if err != nil {
		return point{}, err
	}
	if !stored.hasAll(list) {
		w.log.Warn("files of the newest base are missing: a new base follows", "base", list.Name().String())
		return point{}, nil
	}
	return point{list.Index, list.Time}, nil
}

// followSegments returns where the segments after from end, or have their first gap.
func (w *baseWriter) followSegments(ctx context.Context, owner Owner, from point) (point, error) {
	segments, _, err := SegmentsAfter(ctx, w.Target, owner, from.index)
	if err != nil {
		return point{}, err
	}
	slices.SortFunc(segments, func(a, b Listed) int { return cmp.Compare(a.Name.First, b.Name.First) })
	for _, s := range segments {
		if !s.Object.Cold && s.Name.First <= from.index+1 && s.Name.Last > from.index {
			from = point{s.Name.Last, s.Name.Time}
		}
	}
	return from, nil
}

// listBases returns the names of the owner's lists, the oldest first.
func (w *baseWriter) listBases(ctx context.Context, owner Owner) ([]Name, error) {
	var names []Name
	err := w.list(ctx, owner, KindBase, func(n Name, _ target.Object) error {
		names = append(names, n)
		return nil
	})
	slices.SortFunc(names, func(a, b Name) int { return cmp.Compare(a.Last, b.Last) })
	return names, err
}

// storedFiles has the files in the target, by their SHA-256.
type storedFiles map[string]target.Object

func (w *baseWriter) listFiles(ctx context.Context, owner Owner) (storedFiles, error) {
	stored := storedFiles{}
	err := w.list(ctx, owner, KindFile, func(n Name, o target.Object) error {
		stored[n.SHA256] = o
		return nil
	})
	return stored, err
}

func (s storedFiles) has(f File) bool {
	o, found := s[f.SHA256]
	found = found && !o.Cold
	return found && o.Size == f.Size
}

func (s storedFiles) hasAll(list *Base) bool {
	return !slices.ContainsFunc(list.Files, func(f File) bool { return !s.has(f) })
}
