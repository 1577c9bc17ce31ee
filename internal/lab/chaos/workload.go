package chaos

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"
)

// The workloads.
const (
	// OrderOnce: gateways compete to place orders, and each order may be filled
	// once. Some gateways die before they place the order, and some after it. A
	// judge settles what they leave.
	OrderOnce = "order-once"
	// Mixed: every operation, in any order, with right and wrong tokens, requests
	// and versions. It uses hot and cold keys in namespaces with short leases and
	// ttls. It also places orders, and an administrator changes policies, redacts, holds
	// and opens. One client repeats its orders in a namespace that keeps its keys for ever.
	Mixed = "mixed"
)

// Workloads lists the names of the workloads.
var Workloads = []string{OrderOnce, Mixed}

// load is a running workload.
type load struct {
	caller   *Caller
	nodes    *Nodes
	exchange *exchange
	seed     uint64
	pace     *pace
	onlyNode *Node // gets all calls; nil: each goes to a random node

	// plainKeys gives half of the orders a key without a creation time. Only such a key can run
	// again after a restore.
	plainKeys bool

	ordersMu sync.Mutex // guards recent
	recent   []*order

	slots *slots
}

// run runs clients until ctx ends, and returns when all their calls have ended.
func (w *load) run(ctx context.Context, workload string, clients int) {
	var all sync.WaitGroup
	for i := range clients {
		rng := rand.New(rand.NewPCG(w.seed, uint64(i)+1))
		all.Add(1)
		go func() {
			defer all.Done()
			for ctx.Err() == nil {
				switch {
				case workload == Mixed && i%8 == 4:
					w.trade(ctx, i, rng)
				case workload == Mixed && i%4 != 0:
					w.anything(ctx, i, rng)
				default:
					w.orders(ctx, i, rng)
				}
				w.pace.wait(ctx)
			}
		}()
	}
	all.Wait()
}

// call makes the call o at a node that listens. The error is ctx's.
func (w *load) call(ctx context.Context, rng *rand.Rand, o *Op) error {
	for {
		n := cmp.Or(w.onlyNode, w.nodes.any(rng))
		// Do not cancel a call at the end of the run: the caller is still there.
		err := w.caller.Do(context.WithoutCancel(ctx), n, o)
		if !errors.Is(err, errNotSent) {
			return ctx.Err()
		}
		if err := pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// newKey returns a key that carries its creation time (a UUIDv7) if born is true,
// and another key otherwise.
func newKey(rng *rand.Rand, seed uint64, born bool) string {
	return newKeyAt(time.Now(), rng, seed, born)
}

func newKeyAt(now time.Time, rng *rand.Rand, seed uint64, born bool) string {
	if !born {
		return fmt.Sprintf("key:%d:%016x", seed, rng.Uint64())
	}
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], uint64(now.UnixMilli())<<16|rng.Uint64()&0xffff)
	binary.BigEndian.PutUint64(b[8:], rng.Uint64())
	b[6] = b[6]&0x0f | 0x70
	b[8] = b[8]&0x3f | 0x80
	h := hex.EncodeToString(b[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// newAttempt returns a new attemptId.
func newAttempt(rng *rand.Rand) string {
	return fmt.Sprintf("%016x%016x", rng.Uint64(), rng.Uint64())
}

// slots has the keys that the mixed workload uses at the moment.
type slots struct {
	seed uint64
	now  func() time.Time

	slotsMu sync.Mutex // guards hot and cold
	hot     map[string][]*slot
	cold    map[string][]*slot
}

// slot is one key, and what its clients know about it: tokens and attempts,
// including old ones, so that they can also try wrong ones.
type slot struct {
	ns, key string

	slotMu   sync.Mutex // guards all below
	used     int
	tokens   []string
	attempts []string
	version  uint64
}

const (
	hotKeys   = 4   // of a namespace
	coldKeys  = 300 // of a namespace; used again later
	hotUses   = 80  // calls on a hot key before another one replaces it
	coldUses  = 30
	knowledge = 4 // how many tokens and attempts to remember
)

var mixedNamespaces = []string{"short", "rerun", "mixed", redriveNS}

func newSlots(seed uint64) *slots {
	return &slots{seed: seed, now: time.Now, hot: map[string][]*slot{}, cold: map[string][]*slot{}}
}

// pick returns a key of ns: hot or cold, new or known.
func (s *slots) pick(rng *rand.Rand, ns string) *slot {
	s.slotsMu.Lock()
	defer s.slotsMu.Unlock()
	pool, size, uses := s.hot, hotKeys, hotUses
	if rng.IntN(2) == 0 {
		pool, size, uses = s.cold, coldKeys, coldUses
	}
	fresh := func() *slot { return &slot{ns: ns, key: newKeyAt(s.now(), rng, s.seed, rng.IntN(2) == 0)} }
	if len(pool[ns]) < size {
		x := fresh()
		pool[ns] = append(pool[ns], x)
		return x
	}
	i := rng.IntN(size)
	x := pool[ns][i]
	x.slotMu.Lock()
	defer x.slotMu.Unlock()
	if x.used++; x.used > uses {
		x = fresh()
		pool[ns][i] = x
	}
	return x
}

// learn remembers what an answer says about the key.
func (x *slot) learn(o *Op) {
	if o.Fate != Known {
		return
	}
	x.slotMu.Lock()
	defer x.slotMu.Unlock()
	if r := o.Answer.Record; r != nil {
		x.version = r.Version
	}
	if o.grants() && !o.Answer.Resumed {
		x.tokens = append(x.tokens, o.Answer.Token)
		x.attempts = append(x.attempts, o.AttemptID)
		if len(x.tokens) > knowledge {
			x.tokens, x.attempts = x.tokens[1:], x.attempts[1:]
		}
	}
}

// latest usually returns the last element of list, and sometimes an older one.
func latest(rng *rand.Rand, list []string) string {
	if len(list) == 0 {
		return ""
	}
	if rng.IntN(5) > 0 {
		return list[len(list)-1]
	}
	return list[rng.IntN(len(list))]
}

// anything makes one random call, or a batch of them.
func (w *load) anything(ctx context.Context, client int, rng *rand.Rand) {
	ns := mixedNamespaces[rng.IntN(len(mixedNamespaces))]
	if rng.IntN(20) == 0 {
		w.batch(ctx, client, rng, ns)
		return
	}
	x := w.slots.pick(rng, ns)
	o := x.op(client, rng)
	if o.Kind == Reserve && rng.IntN(10) == 0 {
		o.Wait = 50 + rng.Int64N(500)
	}
	if w.call(ctx, rng, o) == nil {
		x.learn(o)
	}
	// After an unknown result, the attempt asks again with the same attemptId.
	for o.Fate == Unknown && rng.IntN(3) > 0 && ctx.Err() == nil {
		again := o.again()
		if w.call(ctx, rng, again) == nil {
			x.learn(again)
		}
		o = again
	}
}

func (o *Op) again() *Op {
	n := *o
	n.Fate, n.Answer, n.Cause = "", nil, ""
	return &n
}

func (w *load) batch(ctx context.Context, client int, rng *rand.Rand, ns string) {
	var ops []*Op
	var on []*slot
	for range 2 + rng.IntN(6) {
		x := w.slots.pick(rng, ns)
		o := x.op(client, rng)
		if o.Kind == Get {
			continue
		}
		ops, on = append(ops, o), append(on, x)
	}
	if len(ops) == 0 {
		return
	}

	query := []string{"", "?joined=replays-first", "?joined=all"}[rng.IntN(3)]
	for {
		err := w.caller.Batch(context.WithoutCancel(ctx), w.nodes.any(rng), query, ops)
		if !errors.Is(err, errNotSent) {
			break
		}
		if pause(ctx, 10*time.Millisecond) != nil {
			return
		}
	}

	for i, x := range on {
		x.learn(ops[i])
	}
}

// op returns a random call on k.
func (x *slot) op(client int, rng *rand.Rand) *Op {
	x.slotMu.Lock()
	defer x.slotMu.Unlock()

	o := &Op{Client: client, NS: x.ns, Key: x.key}
	token := latest(rng, x.tokens)
	roll := rng.IntN(100)
	if token == "" && roll >= 45 && roll < 90 {
		roll = 0 // there is nothing to settle yet
	}
	if commit := roll >= 45 && roll < 58 || roll >= 83 && roll < 90; commit && x.ns == redriveNS && rng.IntN(8) > 0 {
		roll = []int{0, 0, 0, 71, 74, 74}[rng.IntN(6)] // reserve, doubt or extend: only an open key is redriven
	}

	switch {
	case roll < 45:
		o.Kind = Reserve
		o.Request = "r" + strconv.Itoa(rng.IntN(12)/11) + "|" + []string{"", "op"}[rng.IntN(25)/24]
		if o.AttemptID = newAttempt(rng); len(x.attempts) > 0 && rng.IntN(4) == 0 {
			o.AttemptID = latest(rng, x.attempts)
		}
		if rng.IntN(2) == 0 {
			o.Lease = 50 + rng.Int64N(700)
		}
		if rng.IntN(2) == 0 {
			o.TTL = 200 + rng.Int64N(2000)
		}
	case roll < 58:
		o.Kind, o.Token, o.Verdict = Commit, token, "committed"
		o.Response = answers[rng.IntN(len(answers))]
	case roll < 63:
		o.Kind, o.Token, o.Verdict, o.ErrorCode = Fail, token, "failed", "refused"
		o.Response = answers[rng.IntN(len(answers))]
	case roll < 71:
		o.Kind, o.Token, o.Unbound = Release, token, rng.IntN(4) == 0
	case roll < 74:
		o.Kind, o.Token = Doubt, token
	case roll < 78:
		o.Kind, o.Token, o.Lease = Extend, token, 100+rng.Int64N(800)
	case roll < 83:
		o.Kind, o.Token = Resolve, token
		if o.Verdict = []string{"committed", "failed", "not_applied"}[rng.IntN(3)]; o.Verdict != "not_applied" {
			o.ErrorCode, o.Response = "judged", answers[rng.IntN(len(answers))]
			if o.Verdict == "committed" {
				o.ErrorCode = ""
			}
		} else {
			o.Sure = rng.IntN(2) == 0
		}
	case roll < 90:
		o.Kind, o.Token, o.Verdict = Commit, token, "committed"
		o.Response = fmt.Sprintf(`{"n":%d%s}`, rng.IntN(1000), ballast(rng))
		if rng.IntN(2) == 0 {
			o.ExpectedVersion = max(1, x.version-min(x.version, uint64(rng.IntN(3)/2)))
		}
	case roll < 92:
		o.Kind = Cancel
	default:
		o.Kind = Get
	}

	if x.ns == redriveNS {
		o.askForRedrives(rng)
	}
	return o
}

// ballast returns a member that makes one response in eight larger, up to nearly the
// default maxResponseBytes.
func ballast(rng *rand.Rand) string {
	if rng.IntN(8) > 0 {
		return ""
	}
	return `,"ballast":"` + strings.Repeat("x", 60<<rng.IntN(11)) + `"`
}

// answers are responses that must be returned byte for byte: digits, escapes and
// the order of members.
var answers = []string{``, `{"price":1.10,"qty":1e2}`, `{"b":1,"a":"\u00e9\/"}`, `null`, `[1,2,{"x":"é"}]`}
