package restore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
)

const (
	// retryRoundDelay comes before what has failed is tried again.
	retryRoundDelay = 5 * time.Second
	// maxFailedRounds is how often in a row an object of a base must fail while another base can be read,
	// before the restore takes that one. In an outage it must stay, to keep what it has fetched.
	maxFailedRounds = 3
	// maxOtherBases is how many of them are asked each time.
	maxOtherBases = 4
)

// RetryNotifier lets a restore wait for an archive that fails, until its context ends. It is called
// with the cause before each pause, also by several goroutines at once.
type RetryNotifier func(cause error)

// reportAndPause reports the cause, and pauses.
func (n RetryNotifier) reportAndPause(ctx context.Context, cause error) error {
	n(cause)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(retryRoundDelay):
		return nil
	}
}

// isTransientError reports whether an error of the target may end without the operator.
func isTransientError(err error) bool { return !isPermanentError(err) && !target.IsRefusal(err) }

// Scan is the function Scan, and resumes its listing after an error that may pass. It calls
// progress with the number of objects so far.
func (n RetryNotifier) Scan(ctx context.Context, from target.Target, progress func(objects int64)) ([]*Cluster, error) {
	clusters, err := Scan(ctx, retryingLister{from, n, progress})
	for _, c := range clusters {
		c.from = from // a restore that is complete must not wait for the last check of HasGrown
	}
	return clusters, err
}

type retryingLister struct {
	target.Target
	onRetry  RetryNotifier
	progress func(objects int64)
}

func (l retryingLister) List(ctx context.Context, prefix string, each func(target.Object) error) error {
	var objects int64
	counted := func(o target.Object) error {
		objects++
		l.progress(objects)
		return each(o)
	}
	return target.ListResuming(ctx, l.Target, prefix, counted, func(err error) error {
		if ctx.Err() != nil || !isTransientError(err) {
			return err
		}
		return l.onRetry.reportAndPause(ctx, err)
	})
}

// isRetryableFault reports whether err is a fault that the reader waits for.
func (r *objectReader) isRetryableFault(err error) bool {
	fault, ok := errors.AsType[*Fault](err)
	return ok && r.OnRetry != nil && isTransientError(fault.Err)
}

// hasNoLastingFault is hasNoKnownFault, if the faults that the reader waits for are left aside.
func (r *objectReader) hasNoLastingFault(name archive.Name) bool {
	fault := r.faultOf(name)
	return fault == nil || r.isRetryableFault(fault)
}

// findRetryableFault returns one of the faults that the reader waits for, in an object of that kind.
func (r *objectReader) findRetryableFault(kind archive.Kind) error {
	for _, fault := range r.allFaults() {
		if fault.Object.Kind == kind && r.isRetryableFault(fault) {
			return fault
		}
	}
	return nil
}

// waitAndClearRetryableFaults pauses, and then lets all objects that may be whole be read again.
func (r *objectReader) waitAndClearRetryableFaults(ctx context.Context, cause error) error {
	if err := r.OnRetry.reportAndPause(ctx, cause); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.faults, func(_ archive.Name, f *Fault) bool { return r.isRetryableFault(f) })
	return nil
}

// retryBaseRead calls read for a part of a base, until the fault that it returns has passed, or is
// known to be one of this base alone. b is nil if its list is not read yet.
func (j *Job) retryBaseRead(ctx context.Context, name archive.Name, b *archive.Base, read func() error) error {
	for failedRounds := 0; ; failedRounds++ {
		err := read()
		if !j.isRetryableFault(err) || failedRounds == maxFailedRounds {
			return err
		}
		if !j.isAnotherBaseReadable(ctx, name, b) {
			failedRounds = -1
		}
		if err := j.waitAndClearRetryableFaults(ctx, err); err != nil {
			return err
		}
	}
}

// isAnotherBaseReadable reports whether one of the bases that Run would try next can be read now:
// its list, and a file that b does not have.
func (j *Job) isAnotherBaseReadable(ctx context.Context, name archive.Name, b *archive.Base) bool {
	others := j.bases[slices.Index(j.bases, name)+1:]
	for _, other := range others[:min(maxOtherBases, len(others))] {
		list, err := archive.GetBase(ctx, j.from, other)
		if err != nil {
			continue
		}
		if b == nil {
			return true
		}
		own := slices.IndexFunc(list.Files, func(f archive.File) bool {
			return !slices.ContainsFunc(b.Files, func(g archive.File) bool { return f.SHA256 == g.SHA256 })
		})
		if own < 0 {
			continue
		}
		if content, err := j.from.Get(ctx, other.File(list.Files[own].SHA256).String()); err == nil {
			_ = content.Close()
			return true
		}
	}
	return false
}
