package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sort"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// CheckLimits limits the time of a check.
type CheckLimits struct {
	// Within is how long the search for orders may take for all keys together; 0:
	// DefaultCheckTimeout. If a key is still undecided then, the check fails.
	Within time.Duration
	// Progress gets lines for people; may be nil.
	Progress func(format string, args ...any)
}

// DefaultCheckTimeout is far more than the history of a run of some minutes needs.
const DefaultCheckTimeout = 3 * time.Minute

// progressInterval is how often a long check reports its progress.
const progressInterval = 5 * time.Second

// ErrInterrupted means that a run or a check was ended before it had a verdict.
var ErrInterrupted = errors.New("interrupted")

// linearizeResult is a key for whose calls no order was found.
type linearizeResult struct {
	ops    []*Op
	result porcupine.CheckResult // Illegal, or Unknown: not decided
	stuck  *Op                   // the call that did not fit, if one can be named
}

// linearizeKey looks for an order of a key's calls. If there is none, it tries again
// with what the cluster may do by itself: a node repeats a call after a lost reply,
// and so the call can be in the log more than once.
func linearizeKey(ctx context.Context, part []*Op, within time.Duration) (res linearizeResult) {
	res = linearizeResult{ops: part}
	until := time.Now().Add(within)
	for _, copies := range []repeatedCallPlacement{noCopies, earlyCopies, anyCopies} {
		left := time.Until(until)
		if left <= 0 || ctx.Err() != nil {
			res.result = porcupine.Unknown
			break
		}
		l := newLinearizer(ctx, part, copies)
		res.result = porcupine.CheckOperationsTimeout(l.porcupineModel(), l.porcupineOperations(), left)
		if res.result == porcupine.Illegal && (ctx.Err() != nil || l.tooManyStates.Load()) {
			res.result = porcupine.Unknown
		}
		if stuck := l.stuck.Load(); stuck != nil && stuck.Kind != kindEndOfHistory {
			res.stuck = stuck.Op
		}
		if res.result == porcupine.Ok {
			break
		}
	}
	return res
}

// porcupineOperations returns the known calls in porcupine's format.
func (l *linearizer) porcupineOperations() []porcupine.Operation {
	out := make([]porcupine.Operation, len(l.known))
	for i, o := range l.known {
		out[i] = porcupine.Operation{ClientId: o.Client, Input: o, Call: o.Call, Output: o, Return: o.Return}
	}
	return out
}

// linearizeAllKeys explains every key, easy keys first. Each key gets little time at
// first. The undecided ones get more, until all time is used. It returns the keys
// for which it found no order.
func linearizeAllKeys(ctx context.Context, parts [][]*Op, l CheckLimits) (none []linearizeResult) {
	if l.Within <= 0 {
		l.Within = DefaultCheckTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, l.Within)
	defer cancel()

	began := time.Now()
	for _, within := range []time.Duration{l.Within / 100, l.Within / 6, l.Within} {
		var open []linearizeResult
		linearizeInParallel(ctx, parts, within, func(done int, res linearizeResult) {
			switch res.result {
			case porcupine.Illegal:
				none = append(none, res)
			case porcupine.Unknown:
				open = append(open, res)
			}
		}, func(done int) {
			if l.Progress != nil {
				l.Progress("checking: %d of %d keys after %.0f s of at most %.0f s, %d not explained, %d put off",
					done, len(parts), time.Since(began).Seconds(), l.Within.Seconds(), len(none), len(open))
			}
		})

		parts = nil
		for _, res := range open {
			parts = append(parts, res.ops)
		}
		if within == l.Within || ctx.Err() != nil {
			none = append(none, open...)
			break
		}
	}

	sort.Slice(none, func(i, j int) bool { return none[i].ops[0].ID < none[j].ops[0].ID })
	return none
}

// linearizeInParallel explains parts on all processors. It calls take for one part at a
// time, and progress now and then.
func linearizeInParallel(
	ctx context.Context, parts [][]*Op, within time.Duration,
	take func(done int, res linearizeResult), progress func(done int),
) {
	work, found := make(chan []*Op), make(chan linearizeResult)
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for part := range work {
				found <- linearizeKey(ctx, part, within)
			}
		})
	}

	go func() {
		for _, part := range parts {
			work <- part
		}
		close(work)
		all.Wait()
		close(found)
	}()

	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for done := 0; ; {
		select {
		case res, ok := <-found:
			if !ok {
				return
			}
			done++
			take(done, res)
		case <-tick.C:
			progress(done)
		}
	}
}

// checkLinearizable looks for an order of each key's calls that the contract allows.
func (f *Findings) checkLinearizable(ctx context.Context, parts [][]*Op, l CheckLimits) {
	for _, res := range linearizeAllKeys(ctx, parts, l) {
		f.Unexplained = append(f.Unexplained, res.ops)
		ns, key, calls := res.ops[0].NS, res.ops[0].Key, len(res.ops)
		if res.result == porcupine.Unknown {
			f.Undecided++
			f.addViolation(nil, "%s/%s: not decided: the time for the check was over before an order of its %d calls was found or ruled out; `onced-chaos check DIRECTORY --within 1h` goes on",
				ns, key, calls)
			continue
		}
		f.Linearizable = false
		stuck := ""
		if res.stuck != nil {
			stuck = fmt.Sprintf("; the first that fits nowhere: call %d, %s", res.stuck.ID, res.stuck)
		}
		f.addViolation(nil, "%s/%s: no order of its %d calls is explained by the contract%s", ns, key, calls, stuck)
	}
}

// drawTimeout limits the search for a picture.
const drawTimeout = 20 * time.Second

// drawKeyHistory writes the picture of a key's calls, as far as the model can explain them.
func drawKeyHistory(ctx context.Context, path string, part []*Op) error {
	l := newLinearizer(ctx, part, anyCopies)
	ops := l.porcupineOperations()
	clients := map[int]int{} // porcupine draws a row for each number up to the highest
	for i := range ops {
		n, ok := clients[ops[i].ClientId]
		if !ok {
			n = len(clients)
			clients[ops[i].ClientId] = n
		}
		ops[i].ClientId = n
	}
	_, info := porcupine.CheckOperationsVerbose(l.porcupineModel(), ops, drawTimeout)
	info.AddAnnotations(l.unknownCallAnnotations())
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(porcupine.Visualize(l.porcupineModel(), info, f), f.Close())
}

// unknownCallAnnotations returns the calls with an unknown result. They may have been applied
// at any time after they were sent.
func (l *linearizer) unknownCallAnnotations() (list []porcupine.Annotation) {
	for _, o := range l.unknown {
		if o.Fate == FateUnknown {
			list = append(list, porcupine.Annotation{
				Tag: "fate unknown", Start: o.Call, End: o.Return, Description: o.String(), Details: o.Cause,
			})
		}
	}
	return list
}
