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

	// firstRetryDelay comes before an object is read again. Each of the later ones is four times as long.
	firstRetryDelay = 250 * time.Millisecond
	maxTries        = 4
	// maxUnreadable is how many objects may fail for other reasons than damage. More
	// mean that the archive is away, and that no other copy would help.
	maxUnreadable = 8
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
	case f.isMissing():
		return name + " is missing"
	case errors.Is(f.Err, fsm.ErrDamaged):
		return name + " is damaged (" + strings.TrimPrefix(why, fsm.ErrDamaged.Error()+": ") + ")"
	}
	return name + " cannot be read (" + why + ")"
}

func (f *Fault) isMissing() bool { return errors.Is(f.Err, fs.ErrNotExist) }

// isPermanentError reports whether reading an object again would give the same error.
func isPermanentError(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fsm.ErrDamaged) || errors.Is(err, fsm.ErrUnknownFormat)
}

// localDiskError is an error of this machine's disk, for which no object is to blame.
type localDiskError struct{ error }

func (e localDiskError) Unwrap() error { return e.error }

// objectReader reads the objects of one cluster, and remembers which of them cannot be used.
type objectReader struct {
	*Cluster
	// OnRetry is nil for a job that runs unattended, and so must end.
	OnRetry RetryNotifier
	pause   time.Duration // see firstRetryDelay

	mu         sync.Mutex
	faults     map[archive.Name]*Fault
	unreadable int
}

func newObjectReader(c *Cluster) *objectReader {
	return &objectReader{Cluster: c, pause: firstRetryDelay, faults: map[archive.Name]*Fault{}}
}

// readWithRetries calls read until it succeeds, or repeating it is of no use. A *Fault means that other
// objects may stand in. Any other error ends the work.
func (r *objectReader) readWithRetries(ctx context.Context, name archive.Name, read func() error) error {
	if known := r.faultOf(name); known != nil {
		return known
	}
	pause := r.pause
	for left := maxTries - 1; ; left-- {
		err := read()
		_, local := errors.AsType[localDiskError](err)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil || local:
			return err
		case errors.Is(err, fsm.ErrUnknownFormat):
			return newNewerFormatRefusal(err)
		case isPermanentError(err) || left == 0:
			return r.recordFault(name, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
			pause *= 4
		}
	}
}

func (r *objectReader) recordFault(name archive.Name, err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	fault := &Fault{name, err}
	r.faults[name] = fault
	if isPermanentError(err) || r.isRetryableFault(fault) {
		return fault
	}
	r.unreadable++
	if r.unreadable > maxUnreadable {
		return wrapArchiveUnreadableError(err)
	}
	return fault
}

func (r *objectReader) faultOf(name archive.Name) *Fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.faults[name]
}

func (r *objectReader) hasNoKnownFault(name archive.Name) bool { return r.faultOf(name) == nil }

// allFaults returns those found so far, by the names of their objects.
func (r *objectReader) allFaults() []*Fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedFunc(maps.Values(r.faults), func(a, b *Fault) int {
		return strings.Compare(a.Object.String(), b.Object.String())
	})
}

func (r *objectReader) readSegment(ctx context.Context, name archive.Name) (s *archive.Segment, err error) {
	err = r.readWithRetries(ctx, name, func() (err error) {
		s, err = archive.GetSegment(ctx, r.from, name)
		return err
	})
	return s, err
}

func (r *objectReader) readBaseFileList(ctx context.Context, name archive.Name) (b *archive.Base, err error) {
	err = r.readWithRetries(ctx, name, func() (err error) {
		b, err = archive.GetBase(ctx, r.from, name)
		return err
	})
	return b, err
}

// readCompleteBase reads a list, and checks that each of its files has a copy of the right size.
func (r *objectReader) readCompleteBase(ctx context.Context, name archive.Name) (*archive.Base, error) {
	b, err := r.readBaseFileList(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, f := range b.Files {
		err := r.tryEachCopyOfFile(b, f, func(name archive.Name) error { return r.checkFileSize(ctx, name, f.Size) })
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

func (r *objectReader) checkFileSize(ctx context.Context, file archive.Name, want int64) error {
	return r.readWithRetries(ctx, file, func() error {
		size, listed := r.instances[file.Instance].files[file.SHA256]
		if !listed || size == unknownSize { // it may have been written during the listing
			content, err := r.from.Get(ctx, file.String())
			if err != nil {
				return err
			}
			return content.Close()
		}
		if size != want {
			return newWrongSizeError(size, want)
		}
		return nil
	})
}

func newWrongSizeError(size, want int64) error {
	return fmt.Errorf("%w: it has %d bytes, and should have %d", fsm.ErrDamaged, size, want)
}

// tryEachCopyOfFile calls use with the copies of a file, until one is without fault: first that of
// the base's owner, then those of others. A node that has joined has the files of another.
func (r *objectReader) tryEachCopyOfFile(b *archive.Base, f archive.File, use func(archive.Name) error) error {
	own := use(b.Owner().File(f.SHA256))
	if !isObjectFault(own) {
		return own
	}
	for _, id := range slices.Sorted(maps.Keys(r.instances)) {
		other := r.instances[id]
		if _, has := other.files[f.SHA256]; !has || other.owner == b.Owner() {
			continue
		}
		err := use(other.owner.File(f.SHA256))
		if !isObjectFault(err) {
			return err
		}
		if r.isRetryableFault(err) && !r.isRetryableFault(own) {
			own = err // this copy may be whole
		}
	}
	return own
}

func isObjectFault(err error) bool {
	_, ok := errors.AsType[*Fault](err)
	return ok
}

// copyAndVerifyFile reads a file once, and compares it with its size and its hash.
func (r *objectReader) copyAndVerifyFile(ctx context.Context, to io.Writer, file archive.Name, size int64) error {
	content, err := r.from.Get(ctx, file.String())
	if err != nil {
		return err
	}
	defer content.Close()
	sum := sha256.New()
	buffer := make([]byte, min(size, 1<<20)+1)
	read, err := io.CopyBuffer(io.MultiWriter(sum, localDiskErrorWriter{to}), io.LimitReader(content, size+1), buffer)
	switch {
	case err != nil:
		return err
	case read > size:
		return fmt.Errorf("%w: it has more than its %d bytes", fsm.ErrDamaged, size)
	case read < size:
		return newWrongSizeError(read, size)
	case hex.EncodeToString(sum.Sum(nil)) != file.SHA256:
		return fmt.Errorf("%w: its content has another hash", fsm.ErrDamaged)
	}
	return nil
}

// localDiskErrorWriter marks the errors of a writer as local.
type localDiskErrorWriter struct{ to io.Writer }

func (w localDiskErrorWriter) Write(b []byte) (int, error) {
	n, err := w.to.Write(b)
	if err != nil {
		return n, localDiskError{err}
	}
	return n, nil
}

// fetchConcurrentlyInOrder fetches up to atOnce items concurrently, and passes the results to use in the order
// of the items. It stops at the first error of use, and returns when no fetch runs any more.
func fetchConcurrentlyInOrder[I, R any](
	ctx context.Context, items []I, atOnce int, fetch func(context.Context, I) (R, error), use func(I, R, error) error,
) error {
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
