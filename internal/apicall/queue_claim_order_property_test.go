package apicall

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var claimOrderSeeds = flag.Uint64("order.seeds", 8, "how many loads the tests of the claim order draw")

// roundTrip is how long the simulated node takes for a request.
const roundTrip = 100 * time.Millisecond

func TestClaimOrder_NoCallerStarvesForAConnection(t *testing.T) {
	const connections = 4
	for seed := range *claimOrderSeeds {
		synctest.Test(t, func(t *testing.T) {
			l, e := drawLoad(seed, connections), &endpoint{}
			l.run(func(ctx context.Context) error {
				if _, err := e.acquireConnectionSlot(ctx, &Request{Claims: true}, connections, time.Hour); err != nil {
					return err
				}
				defer e.slots[kindClaim].release()
				l.awaitDecision()
				return ctx.Err()
			})
			l.check(t)
		})
	}
}

func TestClaimOrder_NoCallerStarvesForABatch(t *testing.T) {
	// The largest claims fill the batches with the fewest callers.
	const claimsInFlight = maxFullBatchesInFlight * maxBatchBytes / maxItemBytes
	body := []byte(`{"key":"` + strings.Repeat("k", maxItemBytes-itemOverhead) + `"}`)
	for seed := range *claimOrderSeeds / 4 {
		synctest.Test(t, func(t *testing.T) {
			l := drawLoad(seed, claimsInFlight)
			c, err := New([]string{"http://127.0.0.1:1"}, Config{
				Transport: l, Token: &Token{}, Batch: true, ShowSpan: func(context.Context, http.Header) {},
				TryTimeout: 5 * time.Second, FirstPause: roundTrip, LongestPause: roundTrip, Log: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatalf("New failed: %v", err)
			}
			defer c.Close()
			l.run(func(ctx context.Context) error {
				r := &Request{Method: http.MethodPost, Path: "/v1/namespaces/default/reserve", Op: "reserve", Body: body, Claims: true}
				return c.Call(ctx, r, func(*Response) error { return nil })
			})
			l.check(t)
		})
	}
}

// callerGroup is the callers that have one timeout.
type callerGroup struct {
	timeout time.Duration
	workers int     // each calls again when it has its result
	rate    float64 // of the calls that wait for no other, as a share of the node's capacity
	heavy   bool

	// Of the calls that began after the recovery.
	calls, decided int
	slowest        time.Duration
}

// mixedLoad is three groups of callers at a node that stalls once.
type mixedLoad struct {
	seed       uint64
	capacity   int            // claims in each roundTrip
	groups     [3]callerGroup // the shortest timeout first
	overloaded bool

	stalls, resumes, recovered, ends time.Time

	mu      sync.Mutex // guards decided, and the counts of the groups
	decided int        // in time, between recovered and ends
}

// drawLoad makes one or two groups heavy. For odd seeds they ask for more than the node can decide.
func drawLoad(seed uint64, capacity int) *mixedLoad {
	random := rand.New(rand.NewPCG(seed, 0))
	between := func(least, most float64) float64 { return least + random.Float64()*(most-least) }
	l := &mixedLoad{seed: seed, capacity: capacity, overloaded: seed%2 == 1}
	heavy := [][]int{{2}, {0}, {1}, {0, 2}, {0, 1}, {1, 2}}[seed/2%6]

	timeout := between(5, 8) * float64(roundTrip)
	for i := range l.groups {
		l.groups[i] = callerGroup{timeout: time.Duration(timeout), rate: 0.08}
		timeout *= between(1.5, 3.5)
	}
	longest := l.groups[2].timeout

	for _, i := range heavy {
		g := &l.groups[i]
		g.heavy, g.rate = true, 0
		servedBeforeOverdue := float64(capacity) * float64(g.timeout/2) / float64(roundTrip)
		switch {
		case !l.overloaded:
			g.workers = int(servedBeforeOverdue * between(0.6, 0.7) / float64(len(heavy)))
		case random.IntN(2) == 0:
			g.workers = int(servedBeforeOverdue * between(2, 3))
		default:
			g.rate = between(1.2, 2)
		}
	}
	if !l.groups[2].heavy && random.IntN(2) == 0 {
		l.groups[2].timeout = time.Hour
	}

	l.stalls = time.Now().Add(longest / 2)
	l.resumes = l.stalls.Add(time.Duration(max(0, between(-0.5, 1.5)) * float64(longest)))
	l.recovered = l.resumes.Add(longest)
	l.ends = l.recovered.Add(max(longest, 1000*roundTrip/time.Duration(capacity)))
	return l
}

func (l *mixedLoad) awaitDecision() {
	if time.Now().After(l.stalls) {
		time.Sleep(time.Until(l.resumes))
	}
	time.Sleep(roundTrip)
}

// RoundTrip grants every claim.
func (l *mixedLoad) RoundTrip(r *http.Request) (*http.Response, error) {
	l.awaitDecision()
	status, body := http.StatusCreated, []byte(`{}`)
	if strings.HasSuffix(r.URL.Path, "/batch") {
		results := strings.Repeat(`,{"status":201,"body":{}}`, int(r.ContentLength/(maxItemBytes-itemOverhead)))
		status, body = http.StatusOK, []byte(`{"results":[`+results[1:]+`]}`)
	}
	if err := context.Cause(r.Context()); err != nil {
		return nil, err
	}
	header := http.Header{"Onced-Node": {"n1"}, "Onced-Leader": {"n1"}}
	return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(bytes.NewReader(body))}, nil
}

// run lets all groups call claim until the load ends.
func (l *mixedLoad) run(claim func(context.Context) error) {
	var all sync.WaitGroup
	for i := range l.groups {
		g, random := &l.groups[i], rand.New(rand.NewPCG(l.seed, uint64(i+1)))
		for range g.workers {
			start := time.Duration(random.Int64N(int64(g.timeout / 2)))
			all.Go(func() {
				for time.Sleep(start); time.Now().Before(l.ends); {
					l.callAndCount(g, claim)
				}
			})
		}
		all.Go(func() {
			for g.rate > 0 && time.Now().Before(l.ends) {
				all.Go(func() { l.callAndCount(g, claim) })
				time.Sleep(time.Duration((0.5 + random.Float64()) * float64(roundTrip) / g.rate / float64(l.capacity)))
			}
		})
	}
	all.Wait()
	time.Sleep(roundTrip) // for the batches whose callers have left
}

func (l *mixedLoad) callAndCount(g *callerGroup, claim func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), g.timeout)
	defer cancel()
	began := time.Now()
	err := claim(ctx)

	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); err == nil && now.After(l.recovered) && now.Before(l.ends) {
		l.decided++
	}
	if began.After(l.recovered) {
		g.calls++
		g.slowest = max(g.slowest, time.Since(began))
		if err == nil {
			g.decided++
		}
	}
}

func (l *mixedLoad) check(t *testing.T) {
	t.Helper()
	for i, g := range l.groups {
		shorterIsHeavy, longerIsHeavy := false, false
		for j, other := range l.groups {
			shorterIsHeavy = shorterIsHeavy || other.heavy && j <= i
			longerIsHeavy = longerIsHeavy || other.heavy && j >= i
		}

		// An overload fails only the calls of those who cause it, and of those with a timeout between theirs.
		want := g.calls
		if l.overloaded && shorterIsHeavy && longerIsHeavy {
			want = g.calls / 25
		}
		if want = max(want, 1); g.decided < want {
			t.Errorf("%v: %d of %d calls with %s were decided, want at least %d", l, g.decided, g.calls, g.timeout, want)
		}
	}

	if patient, others := l.groups[2], l.groups[1].timeout; !patient.heavy && patient.slowest > others {
		t.Errorf("%v: a call with %s took %s, want at most the others' timeout", l, patient.timeout, patient.slowest)
	}
	if want := l.capacity * int(l.ends.Sub(l.recovered)/roundTrip) * 9 / 10; l.overloaded && l.decided < want {
		t.Errorf("%v: %d calls were decided in time, want at least %d", l, l.decided, want)
	}
}

func (l *mixedLoad) String() string {
	s := fmt.Sprintf("seed %d, a stall of %s", l.seed, l.resumes.Sub(l.stalls).Round(time.Millisecond))
	for _, g := range l.groups {
		s += fmt.Sprintf(", (%s: %d workers, rate %.2f)", g.timeout.Round(time.Millisecond), g.workers, g.rate)
	}
	return s
}
