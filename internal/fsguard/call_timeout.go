// Package fsguard gives calls to a file system a time limit. A call to a mount that hangs
// cannot be interrupted, so it is left behind in its goroutine, and few are left behind at once.
package fsguard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// DefaultLimit is how long a call may take, unless its Guard says otherwise.
const DefaultLimit = 10 * time.Second

// maxHungCalls is how many calls of one guard may hang before it refuses all others.
const maxHungCalls = 8

// ErrTimeout is in the error of a call that the file system did not complete in time. The call may
// still take effect later.
var ErrTimeout = errors.New("the file system does not respond")

// Guard makes the calls to one location, such as a directory. Its zero value is ready for use.
//
// A call does not begin while one that was abandoned on the same path is still under way. So a late
// write or rename never overtakes its successor, and a loop that retries holds one thread.
//
// That ends when the path leads to another mount, as after umount -l. The earlier call may then
// still take effect, so write to a temporary file with a unique name, and rename it in a second call.
type Guard struct {
	Limit time.Duration // of each call; zero means DefaultLimit

	mu    sync.Mutex
	calls map[*runningFileSystemCall]struct{} // those that have not returned, unless their mount is detached

	mounts     atomic.Pointer[mountTable]
	readMounts func() string // for tests
}

type runningFileSystemCall struct {
	path      string
	began     time.Time
	done      chan struct{}
	ended     bool
	abandoned bool

	mounts   *mountTable            // when it began
	realPath atomic.Pointer[string] // without symbolic links; set once it is abandoned
}

// Do calls f, which uses path, and waits for it until the limit or the end of ctx. As f may
// outlive Do, it must share no variable with the caller: use Get for a result.
func (g *Guard) Do(ctx context.Context, path string, f func() error) error {
	_, err := Get(ctx, g, path, func(string) (struct{}, error) { return struct{}{}, f() })
	return err
}

// Get is Do for a function with a result, as in Get(ctx, g, path, os.ReadFile).
func Get[T any](ctx context.Context, g *Guard, path string, f func(path string) (T, error)) (T, error) {
	return runWithTimeout(ctx, g, path, f, func(T) {})
}

// runWithTimeout calls f and waits for it until the limit. If the call is abandoned, its result goes to late.
func runWithTimeout[T any](ctx context.Context, g *Guard, path string, f func(string) (T, error), late func(T)) (T, error) {
	var none T
	c, err := g.registerCallWhenUnblocked(ctx, path)
	if err != nil {
		return none, err
	}

	var result T
	var failure error
	go func() {
		result, failure = f(path)
		g.mu.Lock()
		if c.abandoned {
			g.mu.Unlock()
			late(result)
			g.mu.Lock()
		}
		delete(g.calls, c)
		c.ended = true
		close(c.done)
		g.mu.Unlock()
	}()

	err = g.waitForCall(ctx, c)
	g.mu.Lock()
	defer g.mu.Unlock()
	if !c.ended {
		c.markAbandoned()
		return none, err
	}
	return result, failure
}

// registerCallWhenUnblocked registers a call, once no call that was abandoned blocks it.
func (g *Guard) registerCallWhenUnblocked(ctx context.Context, path string) (*runningFileSystemCall, error) {
	for ctx.Err() == nil {
		now := g.currentMountTable()
		g.mu.Lock()
		g.forgetCallsOnDetachedMounts(now)
		earlier := g.findBlockingHungCall(path)
		if earlier == nil {
			c := &runningFileSystemCall{path: path, began: time.Now(), done: make(chan struct{}), mounts: now}
			if g.calls == nil {
				g.calls = map[*runningFileSystemCall]struct{}{}
			}
			g.calls[c] = struct{}{}
			g.mu.Unlock()
			return c, nil
		}
		g.mu.Unlock()
		if err := g.waitForCall(ctx, earlier); err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

func (g *Guard) findBlockingHungCall(path string) *runningFileSystemCall {
	hung := 0
	for c := range g.calls {
		if !c.abandoned {
			continue
		}
		hung++
		if c.path == path || hung == maxHungCalls {
			return c
		}
	}
	return nil
}

// waitForCall waits for a call to return, for what is left of its limit.
func (g *Guard) waitForCall(ctx context.Context, c *runningFileSystemCall) error {
	limit := time.NewTimer(cmp.Or(g.Limit, DefaultLimit) - time.Since(c.began))
	defer limit.Stop()
	select {
	case <-c.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-limit.C:
		return c.timeoutError()
	}
}

func (c *runningFileSystemCall) timeoutError() error {
	return fmt.Errorf("%s: %w (waited %s)", c.path, ErrTimeout, time.Since(c.began).Round(100*time.Millisecond))
}

// Overdue returns a timeout if a call has been under way for longer than after, and nil
// otherwise. It makes no call itself.
func (g *Guard) Overdue(after time.Duration) error {
	now := g.currentMountTable()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.forgetCallsOnDetachedMounts(now)
	for c := range g.calls {
		if time.Since(c.began) > after {
			return c.timeoutError()
		}
	}
	return nil
}

// IsInconclusive reports whether err leaves open what is at a path: the call was abandoned, or the file
// system failed. A path that is missing, of the wrong kind or forbidden is known to offer nothing.
func IsInconclusive(err error) bool {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		conclusive := []syscall.Errno{syscall.ENOENT, syscall.ENOTDIR, syscall.EISDIR, syscall.EACCES, syscall.EPERM}
		return !slices.Contains(conclusive, errno)
	}
	return errors.Is(err, ErrTimeout) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// Await is for a call without which a program cannot start. It waits for f until ctx ends, and
// passes a timeout to waiting after three seconds, and then each time that the default limit is over.
func Await[T any](ctx context.Context, path string, waiting func(error), f func() (T, error)) (T, error) {
	c := &runningFileSystemCall{path: path, began: time.Now(), done: make(chan struct{})}
	var result, none T
	var err error
	go func() {
		defer close(c.done)
		result, err = f()
	}()

	select {
	case <-c.done: // a prompt result counts even if ctx has ended
		return result, err
	case <-time.After(time.Second):
	}

	tick := time.NewTicker(2 * time.Second)
	defer tick.Stop()
	for {
		select {
		case <-c.done:
			return result, err
		case <-tick.C:
			waiting(c.timeoutError())
			tick.Reset(DefaultLimit)
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
}
