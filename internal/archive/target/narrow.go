package target

import (
	"context"
	"slices"
	"strings"
)

// narrower is a Target that can list a part of a prefix without reading all of it.
type narrower interface {
	ListAfter(ctx context.Context, prefix, after string, each func(Object) error) error
	Folders(ctx context.Context, prefix string) ([]string, error)
}

// ListAfter is Target.List for the objects whose names sort after a name.
func ListAfter(ctx context.Context, in Target, prefix, after string, each func(Object) error) error {
	if n, ok := in.(narrower); ok {
		return n.ListAfter(ctx, prefix, after, each)
	}
	return in.List(ctx, prefix, func(o Object) error {
		if o.Name <= after {
			return nil
		}
		return each(o)
	})
}

// Folders returns the sorted names of the folders directly below prefix, which is empty or ends
// with a slash. A folder may have no objects.
func Folders(ctx context.Context, in Target, prefix string) (names []string, err error) {
	if n, ok := in.(narrower); ok {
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
