package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// generateAndApplyRandomLog returns a log with that many commands, at most perEntry in an entry,
// and the machine that has applied it. Every op is in it, accepted and refused.
func generateAndApplyRandomLog(tb testing.TB, seed uint64, commands, perEntry int) ([]*Entry, *Machine) {
	tb.Helper()
	rnd := rand.New(rand.NewPCG(seed, uint64(perEntry)))
	tm := newTestMachine(tb)
	var log []*Entry
	done, refused := map[fsmpb.Op]int{}, map[fsmpb.Op]int{}
	for left := commands; left > 0; {
		e := advanceClockAndDrawEntry(rnd, tm)
		e.Commands = e.Commands[:min(len(e.Commands), perEntry, left)]
		left -= len(e.Commands)
		log = append(log, e)
		for i, res := range tm.m.Apply(uint64(len(log)), e) {
			if op := e.Commands[i].Op; res.Code == "" {
				done[op]++
			} else {
				refused[op]++
			}
		}
	}
	assertIndexesAndCountsConsistent(tb, tm.m)

	for number := range fsmpb.Op_name {
		op := fsmpb.Op(number)
		if op == fsmpb.Op_OP_UNSPECIFIED {
			continue
		}
		if done[op] == 0 {
			tb.Errorf("the log has no %v that was done", op)
		}
		switch op {
		case fsmpb.Op_OP_NODE_INFO, fsmpb.Op_OP_SWEEP, fsmpb.Op_OP_TICK, fsmpb.Op_OP_REPLAYS:
			continue // the state never makes it fail
		}
		if refused[op] == 0 {
			tb.Errorf("the log has no %v that was refused", op)
		}
	}
	return log, tm.m
}

// weightedOps has each op as often as a useful log needs it.
var weightedOps = func() (ops []fsmpb.Op) {
	for op, weight := range map[fsmpb.Op]int{
		fsmpb.Op_OP_RESERVE: 12, fsmpb.Op_OP_COMMIT: 4, fsmpb.Op_OP_FAIL: 2, fsmpb.Op_OP_RELEASE: 3, fsmpb.Op_OP_EXTEND: 3,
		fsmpb.Op_OP_CANCEL: 1, fsmpb.Op_OP_RESOLVE: 3, fsmpb.Op_OP_NAMESPACE_PUT: 2, fsmpb.Op_OP_NAMESPACE_DELETE: 2,
		fsmpb.Op_OP_NODE_INFO: 1, fsmpb.Op_OP_SWEEP: 2, fsmpb.Op_OP_TICK: 1, fsmpb.Op_OP_REPLAYS: 2,
		fsmpb.Op_OP_INIT: 1, fsmpb.Op_OP_DOUBT: 2, fsmpb.Op_OP_LEVEL: 1,
		fsmpb.Op_OP_TOKEN_PUT: 1, fsmpb.Op_OP_TOKEN_DELETE: 1,
		fsmpb.Op_OP_NODE_WISH: 3, fsmpb.Op_OP_NODE_JOIN: 3, fsmpb.Op_OP_NODE_DRAIN: 1,
		fsmpb.Op_OP_NAMESPACE_HOLD: 1, fsmpb.Op_OP_NAMESPACE_OPEN: 2, fsmpb.Op_OP_SETTLE: 2, fsmpb.Op_OP_REDACT: 2,
		fsmpb.Op_OP_ENCRYPTION_KEY: 1, fsmpb.Op_OP_ABANDON: 2, fsmpb.Op_OP_FORGET: 1,
	} {
		ops = append(ops, slices.Repeat([]fsmpb.Op{op}, weight)...)
	}
	slices.Sort(ops)
	return ops
}()

// advanceClockAndDrawEntry makes calls that are likely to affect the same keys.
func advanceClockAndDrawEntry(rnd *rand.Rand, tm *testMachine) *Entry {
	pick := func(s ...string) string { return s[rnd.IntN(len(s))] }
	e := &Entry{}
	tm.advanceClock(time.Duration(rnd.Int64N(int64(20 * time.Second))))
	if rnd.IntN(25) == 0 {
		tm.advanceClock(time.Duration(rnd.Int64N(int64(4 * 24 * time.Hour))))
	}
	e.TimeUs, e.LeaseTimeUs = int64(tm.now), int64(tm.leaseTime())

	for range 1 + rnd.IntN(6) {
		ns, key := pick("default", "default", "team", "lax"), fmt.Sprintf("order-%08d", rnd.IntN(8))
		if rnd.IntN(4) == 0 {
			key = uuidV7At(tm.now-tm.now%minute, rnd.IntN(2))
		}
		token := tm.m.LastToken() - uint64(rnd.IntN(2))
		if r, ok := tm.m.Record(ns, key); ok && rnd.IntN(4) > 0 {
			token = r.Token
		}

		c := &Command{
			Op: weightedOps[rnd.IntN(len(weightedOps))], Namespace: ns, Key: key, Token: token,
			AttemptId: pick("a", "b", "c", fmt.Sprint(rnd.Uint32())), RequestDigest: pick(digestA, digestA, digestA, digestB),
			OutcomeDigest: pick("o1", "o2"), HasResponse: true, Response: []byte(pick("1", "22")),
			Verdict: fsmpb.Verdict(1 + rnd.IntN(3)), Limit: uint32(rnd.IntN(4)), CorrelationId: pick("", "corr"),
		}
		c.EncryptionKey = []uint64{0, encKeyA, encKeyB}[rnd.IntN(3)]

		switch c.Op {
		case fsmpb.Op_OP_RESERVE:
			if rnd.IntN(3) == 0 {
				c.Key, c.Fingerprint = "", pick("trade:x", "trade:y")
			}
			c.SentKey = pick("", "order 7")
		case fsmpb.Op_OP_FORGET:
			if rnd.IntN(2) == 0 {
				c.Key, c.FromKey, c.BeforeUs = "", pick("", key), int64(tm.now)
			}
		case fsmpb.Op_OP_ABANDON:
			c.Generation = uint64(rnd.IntN(2))
		case fsmpb.Op_OP_NAMESPACE_PUT:
			c.Policy = noRerunPolicy()
			if ns == "lax" {
				c.Policy = rerunPolicy()
			}
			if rnd.IntN(3) == 0 {
				c.Policy = &fsmpb.PolicyPatch{Preset: proto.String(pick("strict", "gateway"))}
			}

		case fsmpb.Op_OP_NAMESPACE_DELETE:
			c.Force = true
			if rnd.IntN(7) > 0 { // a successful one ends the namespace for ever
				c.Namespace = pick("default", "nowhere")
			}
		case fsmpb.Op_OP_NODE_INFO:
			c.Node = &fsmpb.Node{Id: pick("n1", "n2"), Version: pick("1", "2")}
		case fsmpb.Op_OP_REPLAYS:
			c.Replays = &fsmpb.ReplayBatch{NodeId: "n1", Sequence: tm.m.ReplaySequence("n1") + uint64(rnd.IntN(2)), Counts: []*fsmpb.ReplayCount{
				{Namespace: ns, Key: key, Token: token, Count: 2, LastUs: int64(tm.now)},
			}}
		case fsmpb.Op_OP_SETTLE:
			for _, key := range []string{key, fmt.Sprintf("order-%08d", rnd.IntN(8))} {
				c.Settlements = append(c.Settlements, importedOutcome(key, c.Verdict, pick("o1", "o2")))
			}

		case fsmpb.Op_OP_INIT:
			c.ClusterId = pick("one", "two")
		case fsmpb.Op_OP_LEVEL:
			c.Hold, c.Force, c.Level = rnd.IntN(3) == 0, rnd.IntN(3) == 0, uint32(rnd.IntN(Level+1))
		case fsmpb.Op_OP_TOKEN_PUT, fsmpb.Op_OP_TOKEN_DELETE:
			name := pick("admin", "gateway", "on-call")
			c.Grant = newTestCredential(name, Role(1+rnd.IntN(4)), pick("secret 1", "secret 2", "secret 3"), pick(AllNamespaces, "team"))
			if old := tm.m.Credentials().ByName(name); old != nil && rnd.IntN(4) > 0 {
				c.ExpectedVersion = old.Version
			}

		case fsmpb.Op_OP_NODE_WISH, fsmpb.Op_OP_NODE_JOIN, fsmpb.Op_OP_NODE_DRAIN:
			id := pick("", "n1", "n2", "n3", "n4")
			c.Node = &fsmpb.Node{Id: id, PeerAddress: id + ":1", Instance: pick("i1", "i2")}
			c.Wish, c.Hold = fsmpb.NodeWish(rnd.IntN(5)), rnd.IntN(2) == 0
			c.Join = &fsmpb.Secret{Sha256: hashJoinToken(pick("t1", "t2")), EndsAtUs: int64(tm.now.Add(30 * 24 * time.Hour))}
			for _, n := range tm.m.Nodes() {
				if c.Op == fsmpb.Op_OP_NODE_JOIN && n.Join != nil && n.Joined == 0 && rnd.IntN(4) > 0 {
					c.Node.Id, c.Join = n.Node.Id, n.Join
				}
			}
		}
		e.Commands = append(e.Commands, c)
	}
	return e
}
