// Package randomlog makes random commands for tests that compare replicas. They use every
// operation and field of fsm.proto, on so few keys that they collide, and with times so short
// that leases, outcomes and records end. Coverage finds what a test has never sent.
package randomlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// Generator makes the commands of one log. It leaves the namespace "default" alone, and
// names only nodes that do not exist.
type Generator struct {
	// Level is the highest feature level that it activates.
	Level uint32
	// Joins lets nodes join. Leave it off in a running cluster, which would wait for them.
	Joins bool
	// Encrypts makes encryption keys current. Leave it off in a running cluster, whose nodes
	// would lack them.
	Encrypts bool

	rnd         *rand.Rand
	derivedKeys []string // the latest keys that were derived from a fingerprint or the time
}

// New returns a generator whose commands follow from the seed and the states that it sees.
func New(seed uint64) *Generator {
	return &Generator{Level: fsm.Level, rnd: rand.New(rand.NewPCG(seed, 1))}
}

// commandFiller fills in a command of one operation. c has a namespace and a key.
type commandFiller func(g *Generator, m *fsm.Machine, c *fsm.Command)

var weightedOperations = []struct {
	op     fsmpb.Op
	weight int
	fill   commandFiller
}{
	{fsmpb.Op_OP_RESERVE, 60, (*Generator).fillReserve},
	{fsmpb.Op_OP_COMMIT, 20, (*Generator).fillSettlement},
	{fsmpb.Op_OP_FAIL, 5, (*Generator).fillSettlement},
	{fsmpb.Op_OP_RELEASE, 20, (*Generator).fillHolderCall},
	{fsmpb.Op_OP_EXTEND, 4, (*Generator).fillHolderCall},
	{fsmpb.Op_OP_DOUBT, 6, (*Generator).fillHolderCall},
	{fsmpb.Op_OP_ABANDON, 6, (*Generator).fillAbandon},
	{fsmpb.Op_OP_RESOLVE, 10, (*Generator).fillSettlement},
	{fsmpb.Op_OP_CANCEL, 3, nil},
	{fsmpb.Op_OP_REDACT, 5, nil},
	{fsmpb.Op_OP_SWEEP, 20, func(g *Generator, _ *fsm.Machine, c *fsm.Command) { c.Limit = g.rnd.Uint32N(4) }},
	{fsmpb.Op_OP_FORGET, 6, (*Generator).fillForget},
	{fsmpb.Op_OP_REPLAYS, 4, (*Generator).fillReplayCounts},
	{fsmpb.Op_OP_SETTLE, 4, (*Generator).fillImport},
	{fsmpb.Op_OP_NAMESPACE_PUT, 14, (*Generator).fillPutNamespace},
	{fsmpb.Op_OP_NAMESPACE_DELETE, 1, (*Generator).fillDeleteNamespace},
	{fsmpb.Op_OP_NAMESPACE_HOLD, 2, nil},
	{fsmpb.Op_OP_NAMESPACE_OPEN, 8, nil},
	{fsmpb.Op_OP_TICK, 2, func(_ *Generator, m *fsm.Machine, c *fsm.Command) { c.CheckIndex, c.CheckHash = m.LastTick() }},
	{fsmpb.Op_OP_INIT, 1, func(g *Generator, _ *fsm.Machine, c *fsm.Command) {
		c.ClusterId, c.Policy = "random", &fsmpb.PolicyPatch{}
		fsm.AddNewNamespaceDefaults(c.Policy, g.Level)
	}},
	{fsmpb.Op_OP_LEVEL, 3, (*Generator).fillFeatureLevel},
	{fsmpb.Op_OP_TOKEN_PUT, 1, (*Generator).fillCredential},
	{fsmpb.Op_OP_TOKEN_DELETE, 1, (*Generator).fillCredential},
	{fsmpb.Op_OP_NODE_INFO, 1, (*Generator).fillNodeCommand},
	{fsmpb.Op_OP_NODE_WISH, 2, (*Generator).fillNodeCommand},
	{fsmpb.Op_OP_NODE_JOIN, 1, (*Generator).fillNodeCommand},
	{fsmpb.Op_OP_NODE_DRAIN, 1, (*Generator).fillNodeCommand},
	{fsmpb.Op_OP_ENCRYPTION_KEY, 2, (*Generator).fillEncryptionKey},
}

// Keys are the keys that most commands name. One is the beginning of another.
var Keys = []string{"key-0001", "key-00011", "key-0002", "key-0003"}

// Namespaces returns the namespaces that commands name in the state m. One name is the
// beginning of the other. Only the second is ever deleted, and then has a successor.
func Namespaces(m *fsm.Machine) []string {
	for n := 0; ; n++ {
		name := fmt.Sprint("random", n)
		if ns, ok := m.Namespace(name); !ok || !ns.Retired {
			return []string{"random", name}
		}
	}
}

// Entry returns the next log entry for m: a few commands, up to some seconds later.
func (g *Generator) Entry(m *fsm.Machine) *fsm.Entry {
	now := m.Moment()
	step := pickOne(g, 0, 100*time.Microsecond, 2*time.Millisecond, 400*time.Millisecond, 2*time.Second, 11*time.Second)
	e := &fsm.Entry{TimeUs: int64(max(now.Time, firstEntryTime).Add(step)), LeaseTimeUs: int64(now.Lease.Add(step))}
	if g.oneIn(20) { // all nodes stood still
		e.LeaseTimeUs = int64(now.Lease)
	}
	for range 1 + g.rnd.IntN(5) {
		e.Commands = append(e.Commands, g.Command(m))
	}
	return e
}

const firstEntryTime fsm.Time = 1_800_000_000_000_000

// Command returns a command that is likely to be accepted in the state m.
func (g *Generator) Command(m *fsm.Machine) *fsm.Command {
	names := Namespaces(m)
	c := &fsm.Command{
		Namespace: pickOne(g, names[0], names[0], names[1]), Key: g.randomKey(),
		Reason: pickOne(g, "", "why"), Actor: pickOne(g, "", "operator"),
		Credential: pickOne(g, "", "ops"), CorrelationId: pickOne(g, "", "trace"),
	}

	if _, ok := m.Namespace(c.Namespace); !ok && !g.oneIn(4) {
		c.Op = fsmpb.Op_OP_NAMESPACE_PUT
		g.fillPutNamespace(m, c)
		return c
	}

	total := 0
	for _, o := range weightedOperations {
		total += o.weight
	}
	roll := g.rnd.IntN(total)
	for _, o := range weightedOperations {
		if roll -= o.weight; roll < 0 {
			if c.Op = o.op; o.fill != nil {
				o.fill(g, m, c)
			}
			break
		}
	}

	if fsm.Tokenless(c) && g.oneIn(10) {
		c.NotAfterUs = int64(m.Now()) + g.randomMicros()
	}
	return c
}

// ObserveResult tells the generator a result, so that it learns the keys of fingerprints.
func (g *Generator) ObserveResult(res fsm.Result) {
	if res.Changed && res.Record != nil && res.Record.Fingerprint != "" {
		g.rememberFingerprintKey(res.Record.Key)
	}
}

func (g *Generator) rememberFingerprintKey(key string) {
	g.derivedKeys = append(g.derivedKeys[max(0, len(g.derivedKeys)-2):], key)
}

func (g *Generator) randomKey() string {
	if len(g.derivedKeys) > 0 && g.oneIn(6) {
		return pickOne(g, g.derivedKeys...)
	}
	return pickOne(g, Keys...)
}

func (g *Generator) fillReserve(m *fsm.Machine, c *fsm.Command) {
	c.AttemptId = fmt.Sprint("attempt-", g.rnd.IntN(30))
	c.RequestDigest, c.Operation = pickRarely(g, 12, "other", "request"), pickRarely(g, 20, "refund", "pay")
	c.LeaseUs, c.TtlUs = pickRarely(g, 4, 0, g.randomMicros()), pickRarely(g, 3, g.randomMicros(), 0)
	c.RedriveForUs = pickRarely(g, 3, 4*g.randomMicros(), 0)
	c.Holder, c.CredentialDigest = pickOne(g, "", "worker"), pickRarely(g, 8, "account", "")
	c.Probe = pickRarely(g, 4, "http://127.0.0.1/orders", "")
	c.LacksEncryptionKey = g.oneIn(20)
	c.SentKey = pickRarely(g, 3, "order 7", "")
	if g.Level >= fsm.DigestVersionLevel {
		c.DigestVersion = pickRarely[uint32](g, 3, 2, 0)
	}
	c.Traceparent = pickRarely(g, 4, "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "")
	if ns, ok := m.Namespace(c.Namespace); ok && g.oneIn(3) {
		c.CallerEpoch = pickRarely(g, 8, ns.CallerEpoch+1, ns.CallerEpoch)
	}

	ahead, back := g.randomMicros(), g.randomMicros()
	born := m.Now().Add(fsm.Duration(ahead - back))
	switch g.rnd.IntN(20) {
	case 0, 1, 2:
		c.Key, c.Fingerprint = "", pickOne(g, "trade:x", "trade:y")
		c.FormerKeys = pickRarely(g, 3, []string{pickOne(g, "trade:x", "trade:y")}, nil)
	case 3, 4, 5:
		c.FormerKeys = []string{g.randomKey()}
	case 6:
		c.KeyBornUs = max(0, int64(born))
	case 7:
		ms := max(0, int64(born)/1000)
		c.Key = fmt.Sprintf("%08x-%04x-7000-8000-000000000000", ms>>16, ms&0xffff)
		g.rememberFingerprintKey(c.Key)
	}
}

func (g *Generator) fillAbandon(m *fsm.Machine, c *fsm.Command) {
	c.AttemptId = fmt.Sprint("attempt-", g.rnd.IntN(30))
	if r, ok := m.Record(c.Namespace, c.Key); ok && !g.oneIn(4) {
		c.AttemptId = r.AttemptID
	}
	c.Generation = pickRarely(g, 4, m.Generation()+1, m.Generation())
	if m.Generation() > 0 && g.oneIn(3) {
		c.Generation = 0 // as from a new client
	}
	if g.oneIn(4) {
		c.Key, c.FormerKeys = g.randomKey(), []string{c.Key}
	}
}

// fillHolderCall fills in what calls with a fencing token have.
func (g *Generator) fillHolderCall(m *fsm.Machine, c *fsm.Command) {
	c.Token = m.LastToken() + 1 // perhaps that of a claim in the same entry
	if r, ok := m.Record(c.Namespace, c.Key); ok && !g.oneIn(8) {
		c.Token, c.ExpectedVersion = r.Token, pickRarely(g, 8, r.Version, 0)
	}
	c.Unbound = (c.Op == fsmpb.Op_OP_RELEASE || c.Op == fsmpb.Op_OP_DOUBT && g.Level >= fsm.UnboundDoubtLevel) && g.oneIn(3)
	if c.Op == fsmpb.Op_OP_EXTEND {
		c.LeaseUs = g.randomMicros()
	}
}

func (g *Generator) fillSettlement(m *fsm.Machine, c *fsm.Command) {
	g.fillHolderCall(m, c)
	s := g.randomSettlement()
	c.Response, c.HasResponse, c.ResponseOmitted = s.Response, s.HasResponse, s.ResponseOmitted
	c.OutcomeDigest, c.Redacted, c.ErrorCode = s.OutcomeDigest, s.Redacted, s.ErrorCode
	c.EncryptionKey, c.ClearSize = s.EncryptionKey, s.ClearSize
	c.TtlUs, c.AllAttempts = pickRarely(g, 3, g.randomMicros(), 0), g.oneIn(2)
	if c.Op == fsmpb.Op_OP_RESOLVE {
		c.Verdict, c.Sure = pickOne(g, s.Verdict, fsmpb.Verdict_VERDICT_NOT_APPLIED), g.oneIn(2)
		c.Unbound = g.Level >= 7 && c.Verdict == fsmpb.Verdict_VERDICT_NOT_APPLIED && g.oneIn(2)
	}
}

func (g *Generator) randomSettlement() *fsmpb.Settlement {
	s := &fsmpb.Settlement{
		Key: g.randomKey(), Verdict: pickOne(g, fsmpb.Verdict_VERDICT_COMMITTED, fsmpb.Verdict_VERDICT_FAILED),
		OutcomeDigest: pickOne(g, "o1", "o2"), ErrorCode: pickOne(g, "", "declined"),
		HasResponse: !g.oneIn(5), ResponseOmitted: g.oneIn(8),
	}
	if s.HasResponse {
		s.Redacted = pickRarely(g, 3, []string{"/password", ""}, nil)
		s.Response = bytes.Repeat([]byte{pickOne[byte](g, '1', '2', '3')}, pickOne(g, 1, 20, 300, 5000))
	}
	if s.HasResponse && g.oneIn(4) {
		s.EncryptionKey, s.ClearSize, s.Redacted = pickOne(g, encryptionKeys...), int64(len(s.Response)+1)/2, nil
	}
	return s
}

func (g *Generator) fillImport(_ *fsm.Machine, c *fsm.Command) {
	for range 1 + g.rnd.IntN(3) {
		c.Settlements = append(c.Settlements, g.randomSettlement())
	}
}

func (g *Generator) fillReplayCounts(m *fsm.Machine, c *fsm.Command) {
	g.fillHolderCall(m, c)
	c.Replays = &fsmpb.ReplayBatch{
		NodeId: spareNodes[0], Sequence: m.ReplaySequence(spareNodes[0]) + pickRarely[uint64](g, 4, 0, 1),
		Counts: []*fsmpb.ReplayCount{{Namespace: c.Namespace, Key: c.Key, Token: c.Token, Count: 2, LastUs: int64(m.Now())}},
	}
}

// randomMicros returns microseconds, from less than the time between two entries to that of
// dozens.
func (g *Generator) randomMicros() int64 {
	return fsm.Micros(pickOne(g, time.Millisecond, 500*time.Millisecond, 3*time.Second, 12*time.Second, 70*time.Second))
}

func (g *Generator) oneIn(n int) bool { return g.rnd.IntN(n) == 0 }

func pickOne[T any](g *Generator, of ...T) T { return of[g.rnd.IntN(len(of))] }

// pickRarely returns rare one time in n.
func pickRarely[T any](g *Generator, n int, rare, usual T) T {
	if g.oneIn(n) {
		return rare
	}
	return usual
}
