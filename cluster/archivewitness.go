package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/history"
)

// The archive as evidence. It outlives even a snapshot of the whole machine. If it cannot be read,
// the node serves, writes nothing there, and halts if its data proves to be old later.

const (
	// archivePlace is the name of the archive in identity.Unchecked.
	archivePlace = "archive"
	// A node that has not read the archive asks at each lookSoon. After that, its pauses grow with
	// the time since its start, up to lookEvery: a share that is mounted late usually comes soon.
	lookSoon  = time.Second
	lookEvery = time.Minute
)

// archiveLooks is what a node has found in its archive.
type archiveLooks struct {
	evidence posted[history.Archive]
	failure  posted[error] // of the last look
	emptied  atomic.Bool   // the node had archived there, and its objects were gone at this start

	mu       sync.Mutex    // held during a look
	start    history.Start // this one
	archived bool          // the node had archived to this target before
}

func (a *archiver) evidence() history.Archive {
	if a == nil {
		return history.Archive{}
	}
	return a.looks.evidence.get()
}

// firstLook gives the archive a short time to show that the data is old.
func (a *archiver) firstLook(ctx context.Context) {
	if a == nil {
		return
	}
	n := a.node
	self := n.id.get()
	if !self.Initialised || self.ClusterID == "" {
		n.note(func(id *identity) { id.Unchecked = with(id.Unchecked, archivePlace, allSeen) })
		return
	}
	bookmark := a.writer.Bookmark(self.owner())
	a.looks.start, a.looks.archived = history.Start{Has: self.unseen(archivePlace)}, bookmark > 0
	if bookmark <= a.looks.start.Has {
		a.looks.start.After = bookmark
	}
	a.looks.evidence.post(history.Archive{Unread: true})
	ctx, cancel := context.WithTimeout(ctx, placeAtStart)
	defer cancel()
	err := a.look(ctx)
	if err == nil {
		return
	}
	n.log.Warn("the archive cannot be read: starting without comparing this node's data with it", "error", err)
	// Soon the node has more entries than an old copy had lost, and then only this index shows the loss.
	err = n.id.update(func(id *identity) { id.Unchecked = with(id.Unchecked, archivePlace, a.looks.start.Has) })
	if err != nil {
		n.log.Warn("cannot note that the archive was not read: after another restart, it may not show that the data was old", "error", err)
	}
}

func (id identity) owner() archive.Owner {
	return archive.Owner{ClusterID: id.ClusterID, Instance: id.Instance}
}

// keepLooking looks at the archive until the node closes.
func (a *archiver) keepLooking() {
	if a == nil {
		return
	}
	n := a.node
	a.repeat(lookEvery, func() bool { return a.evidence().Unread || n.mayHaveMissed() }, func(ctx context.Context) {
		if a.lookAndHeed(ctx) == nil && a.lookAtFamily(ctx) == nil && n.raft.Load() != nil { // lookWarnings reports a failure
			_ = a.announce(ctx) // the next object tries again, and reports it
		}
	})
	a.repeat(rivalsEvery, func() bool { return false }, a.lookForRivals)
}

// repeat calls look after pauses that grow to longest, and at each lookSoon while it is urgent.
func (a *archiver) repeat(longest time.Duration, urgent func() bool, look func(context.Context)) {
	a.node.task(func(ctx context.Context) {
		began := time.Now()
		for last := began; !beat(ctx, lookSoon) && !a.node.isHalted(); {
			if urgent() || time.Since(last) >= min(time.Since(began)/10, longest) {
				look(ctx)
				last = time.Now()
			}
		}
	})
}

// lookAndHeed looks, and halts the node if its data must be refused.
func (a *archiver) lookAndHeed(ctx context.Context) error {
	failure := a.look(ctx)
	if err := a.node.haltIfRefused("the archive"); err != nil {
		return err
	}
	return failure
}

// look reads the archive, and posts what it shows.
func (a *archiver) look(ctx context.Context) error {
	a.looks.mu.Lock()
	defer a.looks.mu.Unlock()
	e := a.evidence()
	if e.Loss != (history.Loss{}) {
		return nil
	}
	var err error
	e.Loss, err = a.compare(ctx, e.Unread)
	e.Unread = e.Unread && (err != nil || e.Loss != history.Loss{})
	a.looks.evidence.post(e)
	a.looks.failure.post(err)
	return err
}

// compare compares the archive with the starts that found it empty, and if it is unread, with this one.
func (a *archiver) compare(ctx context.Context, unread bool) (history.Loss, error) {
	n := a.node
	self := n.id.get()
	for i, start := range self.EmptyStarts {
		names, err := archive.Around(ctx, n.cfg.Archive.Target, self.owner(), start.After, start.Has)
		start = n.id.get().EmptyStarts[i] // the node may have archived during the listing
		if loss := lossSince(start, names); loss != (history.Loss{}) {
			return loss, nil
		}
		if err != nil {
			return history.Loss{}, err
		}
	}
	if !unread {
		return history.Loss{}, nil
	}
	start := a.looks.start
	names, err := archive.Around(ctx, n.cfg.Archive.Target, self.owner(), start.After, start.Has)
	if loss := lossSince(start, names); loss != (history.Loss{}) {
		return loss, nil
	}
	if err != nil {
		return history.Loss{}, err
	}
	emptied := a.looks.archived && len(names) == 0
	err = n.id.update(func(id *identity) {
		id.Unchecked = with(id.Unchecked, archivePlace, allSeen)
		if emptied {
			id.EmptyStarts = id.EmptyStarts.With(start)
		}
	})
	if emptied && err == nil {
		a.looks.emptied.Store(true)
		n.log.Warn("the archive has no base of this node, although the node has archived there: a new base follows. If it is a share that is not mounted, mount it", "archive", n.cfg.Archive.Target.String())
	}
	return history.Loss{}, err
}

// lossSince returns the largest loss that these objects of the node show.
func lossSince(start history.Start, names []archive.Name) (largest history.Loss) {
	for _, name := range names {
		if loss := start.Judge(name.Last, name.Time); loss.Had > largest.Had {
			largest = loss
		}
	}
	return largest
}

// admit holds back every object until the archive has been read. So whatever a look finds after the
// end of the data was written before, and old data never gives the archive a second history.
func (a *archiver) admit(ctx context.Context, name archive.Name) error {
	if a.evidence().Unread {
		if err := a.lookAndHeed(ctx); err != nil {
			return err
		}
	}
	if err := a.admitInFamily(ctx); err != nil {
		return err
	}
	starts := a.node.id.get().EmptyStarts
	if slices.Equal(starts, starts.Writing(name.Last, name.Time)) {
		return nil
	}
	return a.node.id.update(func(id *identity) { id.EmptyStarts = id.EmptyStarts.Writing(name.Last, name.Time) })
}

// lookWarnings returns what an operator must know about the looks. It waits for nothing.
func (a *archiver) lookWarnings() []idem.Warning {
	place := a.node.cfg.Archive.Target
	err := a.looks.failure.get()
	if err == nil {
		err = a.node.family.failure.get()
	}
	if err != nil && a.node.decide(false).Unverified {
		return []idem.Warning{{
			Kind: "archive_unread", Summary: "old data would go unnoticed",
			Detail: "the node has started without reading the archive, so it does not know whether its data is current: " + err.Error(),
			Remedy: fmt.Sprintf("make %s readable; the node asks each second. If its data was put back from a snapshot, or its cluster was restored elsewhere, stop it now", place),
		}}
	}
	if a.looks.emptied.Load() && a.writer.Status().Index == 0 {
		return []idem.Warning{{
			Kind: "archive_emptied", Summary: "the archive was empty",
			Detail: "the node has archived there before, but found no base of its own at its start, and writes a new one",
			Remedy: fmt.Sprintf("if %s is a share that is not mounted, mount it; otherwise find out who has deleted the objects", place),
		}}
	}
	return nil
}
