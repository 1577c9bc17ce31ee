package bench

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/onced/onced/internal/pki"

	"github.com/onced/onced/idem"
)

// Spread says how clients are spread over the endpoints.
type Spread string

// The spreads. With all of them, a client whose connection breaks continues at the
// next endpoint.
const (
	SpreadLeader Spread = "leader" // all use the first endpoint, which must be the leader's (see Leader)
	SpreadAny    Spread = "any"    // each stays at one endpoint; clients alternate between the endpoints
	SpreadAll    Spread = "all"    // each uses all endpoints in turn, call by call
)

// Spreads lists all spreads, the default first.
var Spreads = []Spread{SpreadAny, SpreadLeader, SpreadAll}

// The limits of the settings.
const (
	MinValueSize = 2 // a response is a JSON string
	MaxValueSize = idem.MaxResponseBytes
	MaxBatchSize = 1000
)

// PreparedKeys is how many keys Prepare commits by default.
const PreparedKeys = 10_000

// Onced makes the calls of the workloads over the HTTP API. Set the exported
// fields, then call Start. One Onced can serve several loads, and each gets its own
// keys.
type Onced struct {
	Endpoints []string // base URLs, all with http:// or all with https://
	Namespace string   // "": default
	Token     string   // "": the cluster has no credentials
	ValueSize int      // bytes of a response, MinValueSize to MaxValueSize; 0: 64
	Spread    Spread   // "": any
	BatchSize int      // operations of a batch, 1 to MaxBatchSize; 0: 50
	Replay    bool     // the batches have duplicates of committed keys
	Mix       Mix      // for the mixed workload; zero: DefaultMix

	Certificates *pki.Source // for https://; nil: the system's

	keys         *keyGenerator
	value        []byte
	prepared     []benchKey
	storm        contendedKeyState
	clients      atomic.Int64 // client numbers that are in use, over all loads
	doubleGrants atomic.Int64
	wantValue    []byte
}

// Codes for responses that are a success in HTTP, but not for the workload.
const (
	codeReplayed      = "replayed"       // a new key should have been granted
	codeGrantedAgain  = "granted_again"  // the key had been granted or committed before
	codeOtherResponse = "other_response" // the replay differs from what was committed
)

// Mix has the share of each kind of call in the mixed workload. The shares are
// weights, with any sum.
type Mix struct {
	Fresh      int // as in lifecycle
	Duplicates int // as in replay
	Storm      int // as in storm
}

// DefaultMix is that of a service whose callers repeat about one call in four.
var DefaultMix = Mix{Fresh: 70, Duplicates: 25, Storm: 5}

// Workloads lists the names for Start.
var Workloads = []string{"lifecycle", "reserve", "replay", "storm", "batch", "mixed"}

// Lifecycle returns the Start of a Load in which each call is one guarded
// operation: the reserve of a new key of 40 bytes, and its commit with a response
// of valueSize bytes. endpoints are base URLs. Each client stays at one of them;
// successive clients alternate between them.
func Lifecycle(endpoints []string, namespace string, valueSize int) func(client int) (Op, error) {
	o := &Onced{Endpoints: endpoints, Namespace: namespace, ValueSize: valueSize}
	start, err := o.Start("lifecycle")
	if err != nil {
		return func(int) (Op, error) { return nil, err }
	}
	return start
}

// applyDefaultsAndValidate sets the defaults and checks the settings.
func (o *Onced) applyDefaultsAndValidate() error {
	if o.keys != nil {
		return nil
	}

	if o.Namespace == "" {
		o.Namespace = "default"
	}
	if o.ValueSize == 0 {
		o.ValueSize = 64
	}
	if o.BatchSize == 0 {
		o.BatchSize = 50
	}
	if o.Spread == "" {
		o.Spread = SpreadAny
	}
	if o.Mix == (Mix{}) {
		o.Mix = DefaultMix
	}

	switch {
	case len(o.Endpoints) == 0:
		return errors.New("bench: no endpoint")
	case o.ValueSize < MinValueSize || o.ValueSize > MaxValueSize:
		return errors.New("bench: a response has 2 to 1048576 bytes")
	case o.BatchSize < 1 || o.BatchSize > MaxBatchSize:
		return errors.New("bench: a batch has 1 to 1000 operations")
	case !slices.Contains(Spreads, o.Spread):
		return errors.New("bench: the spread is leader, any or all")
	case o.Mix.Fresh < 0 || o.Mix.Duplicates < 0 || o.Mix.Storm < 0:
		return errors.New("bench: a weight of the mix is below zero")
	}

	o.value = []byte(`"` + strings.Repeat("x", o.ValueSize-2) + `"`)
	o.wantValue = slices.Concat([]byte(`"response":`), o.value)
	o.keys = newKeyGenerator()
	o.storm.o = o
	o.storm.startFirstRound()
	return nil
}

// commitPayload returns the response that keys are committed with.
func (o *Onced) commitPayload() []byte { return o.value }

// replayHasCommittedPayload reports whether a replay has that response, or says that the
// namespace does not keep one of that size.
func (o *Onced) replayHasCommittedPayload(body []byte) bool {
	return bytes.Contains(body, o.wantValue) || bytes.Contains(body, []byte(`"responseOmitted":true`))
}

// NeedsPrepared reports whether the workload uses the keys that Prepare commits.
func (o *Onced) NeedsPrepared(workload string) bool {
	return workload == "replay" ||
		workload == "mixed" && (o.Mix == (Mix{}) || o.Mix.Duplicates > 0) ||
		workload == "batch" && o.Replay
}

// Start returns the Start of a Load for a workload:
//
//	lifecycle  reserve of a new key, then its commit: one operation
//	reserve    reserve of a new key, nothing after it
//	replay     reserve of a key that Prepare has committed
//	storm      all clients reserve the same key. The one that is granted it
//	           commits it, and then the next key follows. Each response that
//	           shows the state of the key is one operation
//	batch      a batch of reserves of new keys, then a batch of their commits;
//	           with Replay, one batch of reserves of committed keys. A call is
//	           one or two batches, and as many operations as it has keys
//	mixed      lifecycle, replay and storm, by Mix
func (o *Onced) Start(workload string) (func(client int) (Op, error), error) {
	if err := o.applyDefaultsAndValidate(); err != nil {
		return nil, err
	}

	var op func(c *loadClient) Op
	switch workload {
	case "lifecycle":
		op = func(c *loadClient) Op { return c.reserveAndCommitNewKey }
	case "reserve":
		op = func(c *loadClient) Op { return c.reserveNewKey }
	case "replay":
		op = (*loadClient).newDuplicateReserveOp
	case "storm":
		op = func(c *loadClient) Op { return c.reserveContendedKey }
	case "batch":
		op = (*loadClient).newBatchWorkloadOp
	case "mixed":
		op = (*loadClient).newMixedOp
	default:
		return nil, errors.New("bench: no workload is named " + workload)
	}
	if o.NeedsPrepared(workload) && len(o.prepared) == 0 {
		return nil, errors.New("bench: " + workload + " needs keys: call Prepare first")
	}

	return func(client int) (Op, error) {
		// The keys use the client's number over all loads of this Onced. The
		// endpoint depends on client, its number in this load.
		c, err := newLoadClient(o, client)
		if err != nil {
			return nil, err
		}
		c.client = int(o.clients.Add(1))
		return op(c), nil
	}, nil
}

// DoubleGrants returns how often a key was granted that had been granted or
// committed before, over all loads. onced must never do that.
func (o *Onced) DoubleGrants() int64 { return o.doubleGrants.Load() }

func (c *loadClient) reserveAndCommitNewKey(ctx context.Context) (int, error) {
	key := c.nextNewKey()
	what, token, err := c.reserve(ctx, key)
	switch {
	case err != nil:
		return 0, err
	case what != granted:
		return 0, responseCodeError(codeReplayed)
	}
	if err := c.commit(ctx, key, token); err != nil {
		return 0, err
	}
	return 1, nil
}

func (c *loadClient) reserveNewKey(ctx context.Context) (int, error) {
	what, _, err := c.reserve(ctx, c.nextNewKey())
	switch {
	case err != nil:
		return 0, err
	case what != granted:
		return 0, responseCodeError(codeReplayed)
	}
	return 1, nil
}

// newDuplicateReserveOp returns an Op that reserves the prepared keys one after the other. Each client starts
// at a random one.
func (c *loadClient) newDuplicateReserveOp() Op {
	at := rand.IntN(len(c.workload.prepared))
	return func(ctx context.Context) (int, error) {
		at = (at + 1) % len(c.workload.prepared)
		what, _, err := c.reserve(ctx, &c.workload.prepared[at])
		switch {
		case err != nil:
			return 0, err
		case what != replayed:
			c.workload.doubleGrants.Add(1)
			return 0, responseCodeError(codeGrantedAgain)
		}
		return 1, nil
	}
}

func (c *loadClient) newMixedOp() Op {
	m := c.workload.Mix
	var replay Op
	if m.Duplicates > 0 {
		replay = c.newDuplicateReserveOp()
	}
	return func(ctx context.Context) (int, error) {
		switch n := rand.IntN(m.Fresh + m.Duplicates + m.Storm); {
		case n < m.Fresh:
			return c.reserveAndCommitNewKey(ctx)
		case n < m.Fresh+m.Duplicates:
			return replay(ctx)
		}
		return c.reserveContendedKey(ctx)
	}
}
