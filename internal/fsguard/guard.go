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

// mostHung is how many calls of one guard may hang before it refuses all others.
const mostHung = 8

// ErrTimeout is in the error of a call that the file system did not answer in time. The call
// may still take effect later.
var ErrTimeout = errors.New("the file system does not respond")

// Guard makes the calls to one place, such as a directory. Its zero value is ready for use.
//
// A call does not begin while one that was given up on the same path is still under way. So a
// late write or rename never overtakes its successor, and a loop that retries holds one thread.
//
// That ends when the path leads to another mount, as after umount -l. The earlier call may then
// still take effect, so write to a temporary file with a unique name, and rename it in a second call.
type Guard struct {
	Limit time.Duration // of each call; zero means DefaultLimit

	mu    sync.Mutex
	calls map[*call]struct{} // those that have not returned, unless their mount is detached

	mounts     atomic.Pointer[mounts]
	readMounts func() string // for tests
}

type call struct {
	path    string
	began   time.Time
	done    chan struct{}
	ended   bool
	givenUp bool

	mounts   *mounts                // when it began
	realPath atomic.Pointer[string] // without symbolic links; set once it is given up
}

// Do calls f, which uses path, and waits for it until the limit or the end of ctx. As f may
// outlive Do, it must share no variable with the caller: use Get for a result.
func (g *Guard) Do(ctx context.Context, path string, f func() error) error {
	_, err := Get(ctx, g, path, func(string) (struct{}, error) { return struct{}{}, f() })
	return err
}

// Get is Do for a function with a result, as in Get(ctx, g, path, os.ReadFile).
func Get[T any](ctx context.Context, g *Guard, path string, f func(path string) (T, error)) (T, error) {
	return run(ctx, g, path, f, func(T) {})
}

// run passes the result of a call that was given up to late.
func run[T any](ctx context.Context, g *Guard, path string, f func(string) (T, error), late func(T)) (T, error) {
	var none T
	c, err := g.begin(ctx, path)
	if err != nil {
		return none, err
	}
	var result T
	var failure error
	go func() {
		result, failure = f(path)
		g.mu.Lock()
		if c.givenUp {
			g.mu.Unlock()
			late(result)
			g.mu.Lock()
		}
		delete(g.calls, c)
		c.ended = true
		close(c.done)
		g.mu.Unlock()
	}()
	err = g.await(ctx, c)
	g.mu.Lock()
	defer g.mu.Unlock()
	if !c.ended {
		c.giveUp()
		return none, err
	}
	return result, failure
}

// begin registers a call, once no call that was given up is in its way.
func (g *Guard) begin(ctx context.Context, path string) (*call, error) {
	for ctx.Err() == nil {
		now := g.presentMounts()
		g.mu.Lock()
		g.forgetDetached(now)
		earlier := g.inTheWay(path)
		if earlier == nil {
			c := &call{path: path, began: time.Now(), done: make(chan struct{}), mounts: now}
			if g.calls == nil {
				g.calls = map[*call]struct{}{}
			}
			g.calls[c] = struct{}{}
			g.mu.Unlock()
			return c, nil
		}
		g.mu.Unlock()
		if err := g.await(ctx, earlier); err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

func (g *Guard) inTheWay(path string) *call {
	hung := 0
	for c := range g.calls {
		if !c.givenUp {
			continue
		}
		hung++
		if c.path == path || hung == mostHung {
			return c
		}
	}
	return nil
}

// await waits for a call to return, for what is left of its limit.
func (g *Guard) await(ctx context.Context, c *call) error {
	limit := time.NewTimer(cmp.Or(g.Limit, DefaultLimit) - time.Since(c.began))
	defer limit.Stop()
	select {
	case <-c.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-limit.C:
		return c.timeout()
	}
}

func (c *call) timeout() error {
	return fmt.Errorf("%s: %w (waited %s)", c.path, ErrTimeout, time.Since(c.began).Round(100*time.Millisecond))
}

// Overdue returns a timeout if a call has been under way for longer than after, and nil
// otherwise. It makes no call itself.
func (g *Guard) Overdue(after time.Duration) error {
	now := g.presentMounts()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.forgetDetached(now)
	for c := range g.calls {
		if time.Since(c.began) > after {
			return c.timeout()
		}
	}
	return nil
}

// Unknown reports whether err leaves open what is at a path: the call was given up, or the file
// system failed. A path that is missing, of the wrong kind or forbidden is known to offer nothing.
func Unknown(err error) bool {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return !slices.Contains([]syscall.Errno{syscall.ENOENT, syscall.ENOTDIR, syscall.EISDIR, syscall.EACCES, syscall.EPERM}, errno)
	}
	return errors.Is(err, ErrTimeout) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// Await is for a call without which a program cannot start. It waits for f until ctx ends, and
// passes a timeout to waiting after three seconds, and then each time that the default limit is over.
func Await[T any](ctx context.Context, path string, waiting func(error), f func() (T, error)) (T, error) {
	c := &call{path: path, began: time.Now(), done: make(chan struct{})}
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
			waiting(c.timeout())
			tick.Reset(DefaultLimit)
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
}
