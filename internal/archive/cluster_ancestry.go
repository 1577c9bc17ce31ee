package archive

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/history"
)

// A restored or recovered cluster announces itself to each of its ancestors with two objects. The
// first is family/ANCESTOR/CHILD, and the target's time of it is the child's date. The name of the
// second adds that date and the fork, so that a listing has all the facts, and a copy of the bucket
// moves no date. Neither is ever replaced.

const (
	familyFolder = "family/"
	maxDepth     = 1000 // limits the memory that a damaged name can take
)

// clusterAncestorLink is the content of one such object.
type clusterAncestorLink struct {
	ancestor, child string
	depth           int // 0: the ancestor is the parent
	fork            history.Fork
	date            fsm.Time
}

func (l clusterAncestorLink) undatedObjectName() string {
	return familyFolder + l.ancestor + "/" + l.child
}

func (l clusterAncestorLink) String() string {
	text := func(t fsm.Time) string { return time.UnixMicro(int64(t)).UTC().Format(nameTimeFormat) }
	return fmt.Sprintf("%s.%d-%d-%s-%s-%s",
		l.undatedObjectName(), l.depth, l.fork.Index, text(l.fork.Time), text(l.fork.Made), text(l.date))
}

// parseAncestorLink is the reverse of String.
func parseAncestorLink(name string) (l clusterAncestorLink, ok bool) {
	ids, facts, _ := strings.Cut(strings.TrimPrefix(name, familyFolder), ".")
	l.ancestor, l.child, _ = strings.Cut(ids, "/")
	fields := strings.Split(facts, "-")
	if !isValidClusterOrInstanceID(l.ancestor) || !isValidClusterOrInstanceID(l.child) || len(fields) != 5 {
		return clusterAncestorLink{}, false
	}
	// A field that does not parse stays 0, and the comparison at the end refuses it.
	l.depth, _ = strconv.Atoi(fields[0])
	l.fork.Index, _ = strconv.ParseUint(fields[1], 10, 64)
	l.fork.Time, l.fork.Made = parseObjectNameTime(fields[2]), parseObjectNameTime(fields[3])
	l.date = parseObjectNameTime(fields[4])
	return l, l.depth < maxDepth && l.String() == name
}

// ReadFamily returns the clusters that have announced themselves, without their ends.
func ReadFamily(ctx context.Context, from target.Target) (history.Clusters, error) {
	objects, err := listAncestorLinks(ctx, from)
	if err != nil {
		return nil, err
	}

	var links []clusterAncestorLink
	dated := map[string]bool{}
	for name := range objects {
		if l, ok := parseAncestorLink(name); ok {
			links = append(links, l)
			dated[l.undatedObjectName()] = dated[l.undatedObjectName()] || l.date != 0
		}
	}

	for name, o := range objects {
		if dated[name] || strings.Contains(name, ".") {
			continue
		}
		l, ok, err := readUndatedAncestorLink(ctx, from, o)
		if err != nil {
			return nil, err
		}
		if ok {
			links = append(links, l)
		}
	}
	return clustersFromAncestorLinks(links), nil
}

func listAncestorLinks(ctx context.Context, from target.Target) (map[string]target.Object, error) {
	objects := map[string]target.Object{}
	err := from.List(ctx, familyFolder, func(o target.Object) error {
		objects[o.Name] = o
		return nil
	})
	return objects, err
}

// readUndatedAncestorLink reads the first object of a child that has not written the second yet.
func readUndatedAncestorLink(
	ctx context.Context, from target.Target, o target.Object,
) (l clusterAncestorLink, ok bool, err error) {
	r, err := from.Get(ctx, o.Name)
	if err != nil {
		return l, false, err
	}
	defer r.Close()
	text, err := io.ReadAll(io.LimitReader(r, 1024))
	l, ok = parseAncestorLink(string(text))
	l.date = modifiedTimeRoundedUp(o)
	return l, ok && l.undatedObjectName() == o.Name, err
}

// modifiedTimeRoundedUp rounds up if the target reports only whole seconds: a parent must not seem to
// have outlived the object.
func modifiedTimeRoundedUp(o target.Object) fsm.Time {
	if o.Modified.Nanosecond() == 0 {
		return fsm.TimeOf(o.Modified.Add(time.Second))
	}
	return fsm.TimeOf(o.Modified)
}

func clustersFromAncestorLinks(links []clusterAncestorLink) (all history.Clusters) {
	byID := map[string]history.Cluster{}
	for _, l := range links {
		c := byID[l.child]
		c.ID = l.child
		for len(c.Ancestors) <= l.depth {
			c.Ancestors = append(c.Ancestors, "")
		}
		c.Ancestors[l.depth] = l.ancestor
		if l.date != 0 && (c.Date == 0 || l.date < c.Date) {
			c.Date, c.Fork = l.date, l.fork
		}
		byID[c.ID] = c
	}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		c := byID[id]
		c.Ancestors = slices.DeleteFunc(c.Ancestors, func(id string) bool { return id == "" })
		all = append(all, c)
	}
	return all
}

// AnnounceToAncestors writes those objects of a cluster that are missing. If its fork is known and its date is
// not, the first write sets the date. It returns the date, also with an error.
func AnnounceToAncestors(ctx context.Context, to target.Target, c history.Cluster) (date fsm.Time, err error) {
	date = c.Date
	objects, err := listAncestorLinks(ctx, to)
	if err != nil {
		return date, err
	}

	put := func(name string, l clusterAncestorLink) error {
		if _, found := objects[name]; found {
			return nil
		}
		return to.Put(ctx, name, strings.NewReader(l.String()), int64(len(l.String())))
	}

	if date == 0 && c.Fork != (history.Fork{}) {
		for depth, ancestor := range c.Ancestors {
			l := clusterAncestorLink{ancestor, c.ID, depth, c.Fork, 0}
			if err := put(l.undatedObjectName(), l); err != nil {
				return 0, err
			}
		}
		family, err := ReadFamily(ctx, to)
		if err != nil {
			return 0, err
		}
		if date = family.Get(c.ID).Date; date == 0 {
			return 0, fmt.Errorf("%s%s/%s was written, but is not in the listing or is damaged",
				familyFolder, c.Ancestors[0], c.ID)
		}
	}

	for depth, ancestor := range c.Ancestors {
		l := clusterAncestorLink{ancestor, c.ID, depth, c.Fork, date}
		if err := put(l.String(), l); err != nil {
			return date, err
		}
	}
	return date, nil
}
