package chaos

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/onced/onced/idem"
)

// The client numbers of the script and of its watch over sweeps, in the history.
const (
	scriptClientID = auditClientID + 1 + iota
	sweepWatchClientID
)

const (
	scriptPause    = 100 * time.Millisecond // between two rounds, and between two reads of a watched key
	maxWatchedKeys = 64
)

// fencedKinds are the calls that need the fencing token of the latest claim.
var fencedKinds = []string{Commit, Fail, Release, Extend, Doubt, Resolve}

// callScript makes every kind of call in each round, which the random clients do only by chance.
// It judges no response: its calls are in the history.
type callScript struct {
	ns   string
	seed uint64
	rng  *rand.Rand
	send func(*Op) // returns when the call is decided, or the load has ended
	wait func(time.Duration)
}

// playRound takes new keys to each of their ends, and returns the one that it has committed.
func (s *callScript) playRound() (committed string) {
	committed = s.newKey()
	former := s.reserve(committed)
	s.sendWithToken(Release, committed, former)
	holder := s.reserve(committed)
	s.sendWrongTokens(committed, former, holder)
	s.sendWithToken(Extend, committed, holder)
	s.sendWithToken(Commit, committed, holder)
	s.reserve(committed)

	failed := s.newKey()
	s.sendWithToken(Fail, failed, s.holdBeyondFirstLease(failed))

	resolved := s.newKey()
	holder = s.reserve(resolved)
	s.sendWithToken(Doubt, resolved, holder)
	s.sendWithToken(Resolve, resolved, holder)

	s.send(s.newOp(Cancel, s.newKey()))
	return committed
}

// holdBeyondFirstLease extends a short lease in time, and sends a duplicate once only the extension holds the key.
func (s *callScript) holdBeyondFirstLease(key string) (token string) {
	const firstLease = 100 * time.Millisecond
	token = s.reserveFor(key, firstLease)
	s.sendWithToken(Extend, key, token)
	s.wait(firstLease)
	s.reserve(key)
	return token
}

// sendWrongTokens makes each fenced call with the former holder's fencing token, and one of them
// with a token above the present holder's.
func (s *callScript) sendWrongTokens(key, former, holder string) {
	for _, kind := range fencedKinds {
		s.sendWithToken(kind, key, former)
	}
	if token, _ := idem.ParseToken(holder); token != 0 {
		s.sendWithToken(fencedKinds[s.rng.IntN(len(fencedKinds))], key, idem.FormatToken(token+1))
	}
}

func (s *callScript) newKey() string { return newKey(s.rng, s.seed, false) }

func (s *callScript) newOp(kind, key string) *Op {
	return &Op{Client: scriptClientID, NS: s.ns, Key: key, Kind: kind}
}

// reserve makes a new attempt. The fencing token is empty unless the key was granted.
func (s *callScript) reserve(key string) (token string) { return s.reserveFor(key, 0) }

func (s *callScript) reserveFor(key string, lease time.Duration) (token string) {
	o := s.newOp(Reserve, key)
	o.Request, o.AttemptID, o.Lease = "script|", newAttemptID(s.rng), lease.Milliseconds()
	s.send(o)
	if !o.wasGranted() {
		return ""
	}
	return o.Answer.Token
}

func (s *callScript) sendWithToken(kind, key, token string) {
	if token == "" {
		return
	}

	o := s.newOp(kind, key)
	o.Token = token
	switch kind {
	case Commit, Resolve:
		o.Verdict, o.Response = "committed", `{"by":"`+token+`"}`
	case Fail:
		o.Verdict, o.ErrorCode = "failed", "refused"
	}
	s.send(o)
}

// runScript plays rounds of the callScript until ctx ends. Each acknowledged write is read at
// once, at one node after the other: a follower has often not applied it by then.
func (lg *loadGenerator) runScript(ctx context.Context, workload string) {
	s := &callScript{ns: lastingNS, seed: lg.seed, rng: rand.New(rand.NewPCG(lg.seed, 1<<46))}
	s.wait = func(d time.Duration) { _ = sleepCtx(ctx, d) }
	reads := 0
	s.send = func(o *Op) {
		if ctx.Err() != nil {
			return
		}
		if o.Answer = lg.callUntilDecided(ctx, s.rng, o.cloneForRetry()); o.Answer != nil {
			o.Fate = FateKnown
		}
		if o.isAcknowledgedWrite() {
			reads++
			_ = lg.caller.Do(ctx, lg.nodes.All[reads%len(lg.nodes.All)], s.newOp(Get, o.Key))
		}
	}

	var watch sync.WaitGroup
	defer watch.Wait()
	committed := make(chan string, maxWatchedKeys)
	defer close(committed)
	if workload == Mixed {
		s.ns = "short"
		watch.Go(func() { lg.readUntilSwept(ctx, s.ns, committed) })
	}

	for ctx.Err() == nil {
		batch := []*Op{s.newOp(Cancel, s.newKey()), s.newOp(Cancel, s.newKey())}
		_ = lg.caller.Batch(ctx, lg.nodes.randomNode(s.rng), "", batch)

		select {
		case committed <- s.playRound():
		default: // enough keys wait for their sweep
		}
		_ = sleepCtx(ctx, scriptPause+2*lg.pacer.rest)
	}
}

// readUntilSwept reads each key until its record is gone. The keys come in the order in which
// they are due, so the history shows a sweep that comes early, and one that does not come.
func (lg *loadGenerator) readUntilSwept(ctx context.Context, ns string, keys <-chan string) {
	rng := rand.New(rand.NewPCG(lg.seed, 1<<47))
	for key := range keys {
		for ctx.Err() == nil {
			read := &Op{Client: sweepWatchClientID, NS: ns, Key: key, Kind: Get}
			_ = lg.caller.Do(ctx, lg.nodes.randomNode(rng), read)
			if read.Fate == FateKnown && (read.Answer.Record == nil || read.Answer.Record.Retained == 0) {
				break // it is gone, or it is a claim that no sweep removes
			}
			_ = sleepCtx(ctx, max(scriptPause, lg.pacer.rest))
		}
	}
}
