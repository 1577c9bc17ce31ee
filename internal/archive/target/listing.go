package target

import (
	"context"
	"hash/maphash"
	"slices"
	"strings"
)

// partialLister is a Target that can list a part of a prefix without reading all of it.
type partialLister interface {
	ListAfter(ctx context.Context, prefix, after string, each func(Object) error) error
	Folders(ctx context.Context, prefix string) ([]string, error)
}

// ListAfter is Target.List for the objects whose names sort after a name.
func ListAfter(ctx context.Context, in Target, prefix, after string, each func(Object) error) error {
	later := func(o Object) error {
		if o.Name <= after { // a server may ignore where a listing is to begin
			return nil
		}
		return each(o)
	}
	if n, ok := in.(partialLister); ok {
		return n.ListAfter(ctx, prefix, after, later)
	}
	return in.List(ctx, prefix, later)
}

// Folders returns the sorted names of the folders directly below prefix, which is empty or ends
// with a slash. A folder may have no objects.
func Folders(ctx context.Context, in Target, prefix string) (names []string, err error) {
	if n, ok := in.(partialLister); ok {
		names, err = n.Folders(ctx, prefix)
	} else {
		err = in.List(ctx, prefix, func(o Object) error {
			if name, _, isBelow := strings.Cut(strings.TrimPrefix(o.Name, prefix), "/"); isBelow {
				names = append(names, name)
			}
			return nil
		})
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// ListResuming is Target.List. After an error it calls again, and goes on unless that returns an
// error too. each gets every object once.
func ListResuming(ctx context.Context, in Target, prefix string, each func(Object) error, again func(error) error) error {
	// A bucket resumes after the last name, unless its listing has turned out not to be sorted.
	b, resumes := in.(*bucketTarget)
	var last string
	var stopped error
	seen, seed := map[uint64]bool{}, maphash.MakeSeed() // the names would take ten times the memory
	once := func(o Object) error {
		id := maphash.String(seed, o.Name)
		if seen[id] {
			return nil
		}
		seen[id] = true
		resumes, last = resumes && o.Name > last, o.Name
		stopped = each(o)
		return stopped
	}

	for {
		var err error
		if resumes {
			err = b.ListAfter(ctx, prefix, last, once)
		} else {
			err = in.List(ctx, prefix, once)
		}
		if err == nil || stopped != nil {
			return err
		}
		if err := again(err); err != nil {
			return err
		}
	}
}
