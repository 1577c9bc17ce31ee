package restore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
)

const (
	// segmentsAtOnce hides the latency of a bucket, and bounds the memory of a replay.
	segmentsAtOnce = 16
	filesAtOnce    = 8

	// firstPause comes before an object is read again. Each of the later ones is four times as long.
	firstPause = 250 * time.Millisecond
	tries      = 4
	// mostUnreadable is how many objects may fail for other reasons than damage. More
	// mean that the archive is away, and that no other copy would help.
	mostUnreadable = 8
)

// Fault is an object that cannot be used.
type Fault struct {
	Object archive.Name
	Err    error
}

func (f *Fault) Error() string {
	name := f.Object.String()
	why := strings.TrimPrefix(f.Err.Error(), name+": ")
	switch {
	case errors.Is(f.Err, target.ErrCold):
		return name + " is in cold storage"
	case f.missing():
		return name + " is missing"
	case errors.Is(f.Err, fsm.ErrDamaged):
		return name + " is damaged (" + strings.TrimPrefix(why, fsm.ErrDamaged.Error()+": ") + ")"
	}
	return name + " cannot be read (" + why + ")"
}

func (f *Fault) missing() bool { return errors.Is(f.Err, fs.ErrNotExist) }

// isLasting reports whether reading an object again would give the same error.
func isLasting(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fsm.ErrDamaged) || errors.Is(err, fsm.ErrUnknownFormat)
}

// localError is an error of this machine's disk, for which no object is to blame.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

// reader reads the objects of one cluster, and remembers which of them cannot be used.
type reader struct {
	*Cluster
	// Patience is nil for a job that runs unattended, and so must end.
	Patience Patience
	pause    time.Duration // see firstPause

	mu         sync.Mutex
	faults     map[archive.Name]*Fault
	unreadable int
}

func newReader(c *Cluster) *reader {
	return &reader{Cluster: c, pause: firstPause, faults: map[archive.Name]*Fault{}}
}

// try calls read until it succeeds, or repeating it is of no use. A *Fault means that other
// objects may stand in. Any other error ends the work.
func (r *reader) try(ctx context.Context, name archive.Name, read func() error) error {
	if known := r.faultOf(name); known != nil {
		return known
	}
	pause := r.pause
	for left := tries - 1; ; left-- {
		err := read()
		_, local := errors.AsType[localError](err)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil || local:
			return err
		case errors.Is(err, fsm.ErrUnknownFormat):
			return laterVersion(err)
		case isLasting(err) || left == 0:
			return r.note(name, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
			pause *= 4
		}
	}
}

func (r *reader) note(name archive.Name, err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	fault := &Fault{name, err}
	r.faults[name] = fault
	if isLasting(err) || r.isAwaited(fault) {
		return fault
	}
	r.unreadable++
	if r.unreadable > mostUnreadable {
		return unreadable(err)
	}
	return fault
}

func (r *reader) faultOf(name archive.Name) *Fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.faults[name]
}

func (r *reader) usable(name archive.Name) bool { return r.faultOf(name) == nil }

// allFaults returns those found so far, by the names of their objects.
func (r *reader) allFaults() []*Fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedFunc(maps.Values(r.faults), func(a, b *Fault) int { return strings.Compare(a.Object.String(), b.Object.String()) })
}

func (r *reader) segment(ctx context.Context, name archive.Name) (s *archive.Segment, err error) {
	err = r.try(ctx, name, func() (err error) {
		s, err = archive.GetSegment(ctx, r.from, name)
		return err
	})
	return s, err
}

func (r *reader) base(ctx context.Context, name archive.Name) (b *archive.Base, err error) {
	err = r.try(ctx, name, func() (err error) {
		b, err = archive.GetBase(ctx, r.from, name)
		return err
	})
	return b, err
}

// wholeBase reads a list, and checks that each of its files has a copy of the right size.
func (r *reader) wholeBase(ctx context.Context, name archive.Name) (*archive.Base, error) {
	b, err := r.base(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, f := range b.Files {
		err := r.withCopyOf(b, f, func(name archive.Name) error { return r.checkSize(ctx, name, f.Size) })
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

func (r *reader) checkSize(ctx context.Context, file archive.Name, want int64) error {
	return r.try(ctx, file, func() error {
		size, listed := r.instances[file.Instance].files[file.SHA256]
		if !listed || size == unknownSize { // it may have been written during the listing
			content, err := r.from.Get(ctx, file.String())
			if err != nil {
				return err
			}
			return content.Close()
		}
		if size != want {
			return wrongSize(size, want)
		}
		return nil
	})
}

func wrongSize(size, want int64) error {
	return fmt.Errorf("%w: it has %d bytes, and should have %d", fsm.ErrDamaged, size, want)
}

// withCopyOf calls use with the copies of a file, until one is without fault: first that of
// the base's owner, then those of others. A node that has joined has the files of another.
func (r *reader) withCopyOf(b *archive.Base, f archive.File, use func(archive.Name) error) error {
	own := use(b.Owner().File(f.SHA256))
	if !isFault(own) {
		return own
	}
	for _, id := range slices.Sorted(maps.Keys(r.instances)) {
		other := r.instances[id]
		if _, has := other.files[f.SHA256]; !has || other.owner == b.Owner() {
			continue
		}
		err := use(other.owner.File(f.SHA256))
		if !isFault(err) {
			return err
		}
		if r.isAwaited(err) && !r.isAwaited(own) {
			own = err // this copy may be whole
		}
	}
	return own
}

func isFault(err error) bool {
	_, ok := errors.AsType[*Fault](err)
	return ok
}

// copyFile reads a file once, and compares it with its size and its hash.
func (r *reader) copyFile(ctx context.Context, to io.Writer, file archive.Name, size int64) error {
	content, err := r.from.Get(ctx, file.String())
	if err != nil {
		return err
	}
	defer content.Close()
	sum := sha256.New()
	buffer := make([]byte, min(size, 1<<20)+1)
	read, err := io.CopyBuffer(io.MultiWriter(sum, localWriter{to}), io.LimitReader(content, size+1), buffer)
	switch {
	case err != nil:
		return err
	case read > size:
		return fmt.Errorf("%w: it has more than its %d bytes", fsm.ErrDamaged, size)
	case read < size:
		return wrongSize(read, size)
	case hex.EncodeToString(sum.Sum(nil)) != file.SHA256:
		return fmt.Errorf("%w: its content has another hash", fsm.ErrDamaged)
	}
	return nil
}

// localWriter marks the errors of a writer as local.
type localWriter struct{ to io.Writer }

func (w localWriter) Write(b []byte) (int, error) {
	n, err := w.to.Write(b)
	if err != nil {
		return n, localError{err}
	}
	return n, nil
}

// inOrder fetches up to atOnce items concurrently, and passes the results to use in the order
// of the items. It stops at the first error of use, and returns when no fetch runs any more.
func inOrder[I, R any](ctx context.Context, items []I, atOnce int, fetch func(context.Context, I) (R, error), use func(I, R, error) error) error {
	type fetched struct {
		result R
		err    error
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var queue []chan fetched
	for i, item := range items {
		for len(queue) < min(atOnce, len(items)-i) {
			next, done := items[i+len(queue)], make(chan fetched, 1)
			queue = append(queue, done)
			running.Go(func() {
				result, err := fetch(ctx, next)
				done <- fetched{result, err}
			})
		}
		got := <-queue[0]
		queue = queue[1:]
		if err := use(item, got.result, got.err); err != nil {
			return err
		}
	}
	return nil
}
