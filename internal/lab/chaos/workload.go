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

// The workloads. A callScript runs beside each.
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

// firstTradingClient is the first client of Mixed that reserves by fingerprint.
const firstTradingClient = 4

// loadGenerator is a running workload.
type loadGenerator struct {
	caller   *Caller
	nodes    *Nodes
	exchange *exchangeClient
	seed     uint64
	pacer    *pacer
	onlyNode *Node // gets all calls; nil: each goes to a random node

	// plainKeys gives half of the orders a key without a creation time. Only such a key can run
	// again after a restore.
	plainKeys bool

	ordersMu sync.Mutex // guards recent
	recent   []*order

	keys *keyPool
}

// run runs clients until ctx ends, and returns when all their calls have ended.
func (lg *loadGenerator) run(ctx context.Context, workload string, clients int) {
	var all sync.WaitGroup
	for i := range clients {
		rng := rand.New(rand.NewPCG(lg.seed, uint64(i)+1))
		all.Add(1)
		go func() {
			defer all.Done()
			for ctx.Err() == nil {
				switch {
				case workload == Mixed && i%8 == firstTradingClient:
					lg.tradeByFingerprint(ctx, i, rng)
				case workload == Mixed && i%4 != 0:
					lg.sendRandomCall(ctx, i, rng)
				default:
					lg.placeOrder(ctx, i, rng)
				}
				lg.pacer.wait(ctx)
			}
		}()
	}
	all.Wait()
}

// call makes the call o at a node that listens. The error is ctx's.
func (lg *loadGenerator) call(ctx context.Context, rng *rand.Rand, o *Op) error {
	for {
		n := cmp.Or(lg.onlyNode, lg.nodes.randomNode(rng))
		// Do not cancel a call at the end of the run: the caller is still there.
		err := lg.caller.Do(context.WithoutCancel(ctx), n, o)
		if !errors.Is(err, errNotSent) {
			return ctx.Err()
		}
		if err := sleepCtx(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// callUntilDecided repeats a call until it is decided. It returns nil if ctx ends first.
func (lg *loadGenerator) callUntilDecided(ctx context.Context, rng *rand.Rand, o *Op) *Answer {
	for ; lg.call(ctx, rng, o) == nil; o = o.cloneForRetry() {
		if o.Fate == FateKnown {
			return o.Answer
		}
		_ = sleepCtx(ctx, 10*time.Millisecond)
	}
	return nil
}

// newKey returns a key that carries its creation time (a UUIDv7) if uuidV7 is true,
// and another key otherwise.
func newKey(rng *rand.Rand, seed uint64, uuidV7 bool) string {
	return newKeyAt(time.Now(), rng, seed, uuidV7)
}

func newKeyAt(now time.Time, rng *rand.Rand, seed uint64, uuidV7 bool) string {
	if !uuidV7 {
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

// newAttemptID returns a new attemptId.
func newAttemptID(rng *rand.Rand) string {
	return fmt.Sprintf("%016x%016x", rng.Uint64(), rng.Uint64())
}

// keyPool has the keys that the mixed workload uses at the moment.
type keyPool struct {
	seed uint64
	now  func() time.Time

	poolMu sync.Mutex // guards hot and cold
	hot    map[string][]*pooledKey
	cold   map[string][]*pooledKey
}

// pooledKey is one key, and what its clients know about it: tokens and attempts,
// including old ones, so that they can also try wrong ones.
type pooledKey struct {
	ns, key string

	keyMu    sync.Mutex // guards all below
	used     int
	tokens   []string
	attempts []string
	version  uint64
}

const (
	hotKeys             = 4   // of a namespace
	coldKeys            = 300 // of a namespace; used again later
	maxHotKeyUses       = 80  // calls on a hot key before another one replaces it
	maxColdKeyUses      = 30
	maxRememberedGrants = 4 // how many tokens and attempts to remember
)

var mixedNamespaces = []string{"short", "rerun", "mixed", redriveNS}

func newKeyPool(seed uint64) *keyPool {
	return &keyPool{seed: seed, now: time.Now, hot: map[string][]*pooledKey{}, cold: map[string][]*pooledKey{}}
}

// pick returns a key of ns: hot or cold, new or known.
func (p *keyPool) pick(rng *rand.Rand, ns string) *pooledKey {
	p.poolMu.Lock()
	defer p.poolMu.Unlock()
	pool, size, uses := p.hot, hotKeys, maxHotKeyUses
	if rng.IntN(2) == 0 {
		pool, size, uses = p.cold, coldKeys, maxColdKeyUses
	}
	fresh := func() *pooledKey { return &pooledKey{ns: ns, key: newKeyAt(p.now(), rng, p.seed, rng.IntN(2) == 0)} }
	if len(pool[ns]) < size {
		k := fresh()
		pool[ns] = append(pool[ns], k)
		return k
	}
	i := rng.IntN(size)
	k := pool[ns][i]
	k.keyMu.Lock()
	defer k.keyMu.Unlock()
	if k.used++; k.used > uses {
		k = fresh()
		pool[ns][i] = k
	}
	return k
}

// rememberResult remembers what an answer says about the key.
func (k *pooledKey) rememberResult(o *Op) {
	if o.Fate != FateKnown {
		return
	}
	k.keyMu.Lock()
	defer k.keyMu.Unlock()
	if r := o.Answer.Record; r != nil {
		k.version = r.Version
	}
	if o.wasGranted() && !o.Answer.Resumed {
		k.tokens = append(k.tokens, o.Answer.Token)
		k.attempts = append(k.attempts, o.AttemptID)
		if len(k.tokens) > maxRememberedGrants {
			k.tokens, k.attempts = k.tokens[1:], k.attempts[1:]
		}
	}
}

// pickMostlyLatest usually returns the last element of list, and sometimes an older one.
func pickMostlyLatest(rng *rand.Rand, list []string) string {
	if len(list) == 0 {
		return ""
	}
	if rng.IntN(5) > 0 {
		return list[len(list)-1]
	}
	return list[rng.IntN(len(list))]
}

// sendRandomCall makes one random call, or a batch of them.
func (lg *loadGenerator) sendRandomCall(ctx context.Context, client int, rng *rand.Rand) {
	ns := mixedNamespaces[rng.IntN(len(mixedNamespaces))]
	if rng.IntN(20) == 0 {
		lg.sendRandomBatch(ctx, client, rng, ns)
		return
	}
	k := lg.keys.pick(rng, ns)
	o := k.randomOp(client, rng)
	if o.Kind == Reserve && rng.IntN(10) == 0 {
		o.Wait = 50 + rng.Int64N(500)
	}
	if lg.call(ctx, rng, o) == nil {
		k.rememberResult(o)
	}
	// After an unknown result, the attempt asks again with the same attemptId.
	for o.Fate == FateUnknown && rng.IntN(3) > 0 && ctx.Err() == nil {
		again := o.cloneForRetry()
		if lg.call(ctx, rng, again) == nil {
			k.rememberResult(again)
		}
		o = again
	}
}

func (o *Op) cloneForRetry() *Op {
	n := *o
	n.Fate, n.Answer, n.Cause = "", nil, ""
	return &n
}

func (lg *loadGenerator) sendRandomBatch(ctx context.Context, client int, rng *rand.Rand, ns string) {
	var ops []*Op
	var on []*pooledKey
	for range 2 + rng.IntN(6) {
		k := lg.keys.pick(rng, ns)
		o := k.randomOp(client, rng)
		if o.Kind == Get {
			continue
		}
		ops, on = append(ops, o), append(on, k)
	}
	if len(ops) == 0 {
		return
	}

	query := []string{"", "?joined=replays-first", "?joined=all"}[rng.IntN(3)]
	for {
		err := lg.caller.Batch(context.WithoutCancel(ctx), lg.nodes.randomNode(rng), query, ops)
		if !errors.Is(err, errNotSent) {
			break
		}
		if sleepCtx(ctx, 10*time.Millisecond) != nil {
			return
		}
	}

	for i, k := range on {
		k.rememberResult(ops[i])
	}
}

// randomOp returns a random call on k.
func (k *pooledKey) randomOp(client int, rng *rand.Rand) *Op {
	k.keyMu.Lock()
	defer k.keyMu.Unlock()

	o := &Op{Client: client, NS: k.ns, Key: k.key}
	token := pickMostlyLatest(rng, k.tokens)
	roll := rng.IntN(100)
	if token == "" && roll >= 45 && roll < 90 {
		roll = 0 // there is nothing to settle yet
	}
	if commit := roll >= 45 && roll < 58 || roll >= 83 && roll < 90; commit && k.ns == redriveNS && rng.IntN(8) > 0 {
		roll = []int{0, 0, 0, 71, 74, 74}[rng.IntN(6)] // reserve, doubt or extend: only an open key is redriven
	}

	switch {
	case roll < 45:
		o.Kind = Reserve
		o.Request = "r" + strconv.Itoa(rng.IntN(12)/11) + "|" + []string{"", "op"}[rng.IntN(25)/24]
		if o.AttemptID = newAttemptID(rng); len(k.attempts) > 0 && rng.IntN(4) == 0 {
			o.AttemptID = pickMostlyLatest(rng, k.attempts)
		}
		if rng.IntN(2) == 0 {
			o.Lease = 50 + rng.Int64N(700)
		}
		if rng.IntN(2) == 0 {
			o.TTL = 200 + rng.Int64N(2000)
		}
	case roll < 58:
		o.Kind, o.Token, o.Verdict = Commit, token, "committed"
		o.Response = sampleResponses[rng.IntN(len(sampleResponses))]
	case roll < 63:
		o.Kind, o.Token, o.Verdict, o.ErrorCode = Fail, token, "failed", "refused"
		o.Response = sampleResponses[rng.IntN(len(sampleResponses))]
	case roll < 71:
		o.Kind, o.Token, o.Unbound = Release, token, rng.IntN(4) == 0
	case roll < 74:
		o.Kind, o.Token = Doubt, token
	case roll < 78:
		o.Kind, o.Token, o.Lease = Extend, token, 100+rng.Int64N(800)
	case roll < 83:
		o.Kind, o.Token = Resolve, token
		if o.Verdict = []string{"committed", "failed", "not_applied"}[rng.IntN(3)]; o.Verdict != "not_applied" {
			o.ErrorCode, o.Response = "judged", sampleResponses[rng.IntN(len(sampleResponses))]
			if o.Verdict == "committed" {
				o.ErrorCode = ""
			}
		} else {
			o.Sure = rng.IntN(2) == 0
		}
	case roll < 90:
		o.Kind, o.Token, o.Verdict = Commit, token, "committed"
		o.Response = fmt.Sprintf(`{"n":%d%s}`, rng.IntN(1000), randomPaddingJSONField(rng))
		if rng.IntN(2) == 0 {
			o.ExpectedVersion = max(1, k.version-min(k.version, uint64(rng.IntN(3)/2)))
		}
	case roll < 92:
		o.Kind = Cancel
	default:
		o.Kind = Get
	}

	if k.ns == redriveNS {
		o.randomizeRedriveFields(rng)
	}
	return o
}

// randomPaddingJSONField returns a member that makes one response in eight larger, up to nearly the
// default maxResponseBytes.
func randomPaddingJSONField(rng *rand.Rand) string {
	if rng.IntN(8) > 0 {
		return ""
	}
	return `,"ballast":"` + strings.Repeat("x", 60<<rng.IntN(11)) + `"`
}

// sampleResponses are responses that must be returned byte for byte: digits, escapes and
// the order of members.
var sampleResponses = []string{``, `{"price":1.10,"qty":1e2}`, `{"b":1,"a":"\u00e9\/"}`, `null`, `[1,2,{"x":"é"}]`}
