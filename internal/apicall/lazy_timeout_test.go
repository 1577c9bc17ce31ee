package apicall

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func isChannelClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

type testContextKey struct{}

func TestALazyTimeoutEndsLikeThatOfTheStandardLibrary(t *testing.T) {
	observers := []func(context.Context) string{
		func(ctx context.Context) string { return fmt.Sprint(ctx.Err()) },
		func(ctx context.Context) string { return fmt.Sprint(context.Cause(ctx)) },
		func(ctx context.Context) string { return fmt.Sprint(ctx.Deadline()) },
		func(ctx context.Context) string { return fmt.Sprint(ctx.Value(testContextKey{})) },
		func(ctx context.Context) string { return fmt.Sprint(isChannelClosed(ctx.Done())) },
	}

	for seed := range uint64(1000) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			parent, cancelParent := context.WithCancelCause(context.WithValue(t.Context(), testContextKey{}, "value"))
			defer cancelParent(nil)
			lazy, cancelLazy := WithLazyTimeout(parent, 2*time.Second)
			defer cancelLazy()
			plain, cancelPlain := context.WithTimeout(parent, 2*time.Second)
			defer cancelPlain()

			pairs := [][2]context.Context{{lazy, plain}}
			for step := range 12 {
				switch action := random.IntN(10); {
				case action < 2 && plain.Err() == nil:
					time.Sleep(time.Second)
				case action == 2 && plain.Err() == nil:
					cancelParent(errors.New("the caller has left"))
				case action == 3 && plain.Err() == nil:
					cancelLazy()
					cancelPlain()
				case action == 4:
					lazyChild, cancelFirst := context.WithTimeout(lazy, time.Hour)
					defer cancelFirst()
					plainChild, cancelSecond := context.WithTimeout(plain, time.Hour)
					defer cancelSecond()
					pairs = append(pairs, [2]context.Context{lazyChild, plainChild})
				}
				synctest.Wait()

				observe, pair := observers[random.IntN(len(observers))], pairs[random.IntN(len(pairs))]
				if got, want := observe(pair[0]), observe(pair[1]); got != want {
					t.Fatalf("seed %d, step %d: the lazy timeout reports %s, want %s as context.WithTimeout does",
						seed, step, got, want)
				}
			}
		})
	}
}

func TestLazyTimeoutWaitEndsAtItsDeadlineOrWithItsParent(t *testing.T) {
	for name, c := range map[string]struct{ timeout, parentEnds, want time.Duration }{
		"with a deadline within the wait": {timeout: time.Second, parentEnds: time.Hour, want: time.Second},
		"with its parent":                 {timeout: time.Hour, parentEnds: time.Second, want: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			parent, cancelParent := context.WithCancel(t.Context())
			defer cancelParent()
			defer time.AfterFunc(c.parentEnds, cancelParent).Stop()
			ctx, cancel := WithLazyTimeout(parent, c.timeout)
			defer cancel()
			began := time.Now()
			<-doneUntil(ctx, began.Add(time.Minute))
			if took := time.Since(began); took != c.want || ctx.Err() == nil {
				t.Errorf("%s: the wait ended after %v with %v, want an error after %v", name, took, ctx.Err(), c.want)
			}
		})
	}
}

// lateNotifyingContext tells its children a second late that it has ended.
type lateNotifyingContext struct{ context.Context }

func (lateNotifyingContext) Value(any) any { return nil }

func (c lateNotifyingContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(c.Context, func() {
		time.Sleep(time.Second)
		f()
	})
}

func TestLazyTimeoutHasACauseOnceItsParentIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, cancelParent := context.WithCancel(t.Context())
		ctx, cancel := WithLazyTimeout(lateNotifyingContext{parent}, time.Hour)
		defer cancel()
		ctx.Done() // an earlier try has started the timer
		cancelParent()
		<-doneUntil(ctx, time.Now())
		if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
			t.Errorf("after its parent was cancelled, the lazy timeout has the cause %v, want context.Canceled",
				cause)
		}
		time.Sleep(time.Second)
	})
}

// contextWithoutDone hides the end of a context from Done, but not from Err.
type contextWithoutDone struct{ context.Context }

func (contextWithoutDone) Done() <-chan struct{} { return nil }

func TestLazyTimeoutIgnoresParentErrUntilDoneCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		request, endRequest := context.WithCancel(t.Context())
		endRequest()
		ctx, cancel := WithLazyTimeout(contextWithoutDone{request}, time.Hour)
		defer cancel()
		began := time.Now()
		if err := ctx.Err(); err != nil {
			t.Errorf("the lazy timeout ended after %v with %v, although its parent's Done is not closed",
				time.Since(began), err)
		}
	})
}
