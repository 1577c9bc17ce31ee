package scale

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/base64"
	endian "encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	mathrand "math/rand/v2"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	onced "github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// The data of a node with many records is prepared in this process, by the state machine
// alone, without calls and log.

const (
	minRecords = 100_000 // records; a node with fewer does not log that its filter is full
	entrySize  = 256     // operations

	defaultTTL       = 24 * time.Hour
	defaultRetention = 7 * 24 * time.Hour
)

// operation is a guarded operation with a key of 40 bytes and a response of 64, both random.
type operation struct {
	request      int
	key, attempt string
	correlation  string // a node gives one to each call that has none
	result       string // the response without its quotes; "": a thin record, which has only its key
}

// operationInKeyRange returns the operation with this request. The first eight bytes of its key are
// a number from a range.
func operationInKeyRange(request int, from, width uint64) operation {
	var random [104]byte
	pcg := mathrand.NewPCG(uint64(request), uint64(request)*0x9e3779b97f4a7c15)
	for i := 0; i < len(random); i += 8 {
		endian.BigEndian.PutUint64(random[i:], pcg.Uint64())
	}
	endian.BigEndian.PutUint64(random[:], from+pcg.Uint64()%width)
	const idLength = 26 // of rand.Text
	ids := base32.StdEncoding.EncodeToString(random[20:55])
	return operation{
		request: request, key: hex.EncodeToString(random[:20]),
		attempt: ids[:idLength], correlation: ids[idLength : 2*idLength],
		result: base64.RawURLEncoding.EncodeToString(random[55:101]),
	}
}

func (o operation) requestDigest() string {
	return digestOf(strconv.AppendInt(nil, int64(o.request), 10))
}

func (o operation) response() []byte { return []byte(`"` + o.result + `"`) }

func freshOperation(int) operation {
	return operationInKeyRange(mathrand.IntN(1<<53), 0, math.MaxUint64)
}

// stateWriter gives a state machine the commands that client.Do causes.
type stateWriter struct {
	m        *fsm.Machine
	commands [2 * entrySize]fsm.Command
}

func (w *stateWriter) apply(at time.Time, commands ...*fsm.Command) error {
	for _, r := range w.m.Apply(w.m.Index()+1, &fsm.Entry{TimeUs: int64(fsm.TimeOf(at)), Commands: commands}) {
		if r.Code != "" {
			return fmt.Errorf("%s: %s", r.Code, r.Detail)
		}
	}
	return nil
}

// commandsFor returns the commands of up to entrySize operations. The commits lack their tokens.
func (w *stateWriter) commandsFor(keys int, next func(i int) operation) (reserves, commits []*fsm.Command) {
	both := make([]*fsm.Command, 2*keys)
	for i := range keys {
		o, reserve, commit := next(i), &w.commands[2*i], &w.commands[2*i+1]
		*reserve = fsm.Command{
			Op:        fsmpb.Op_OP_RESERVE,
			Namespace: fsm.DefaultNamespace,
			Key:       o.key,
			AttemptId: o.attempt,
		}
		*commit = fsm.Command{Op: fsmpb.Op_OP_COMMIT, Namespace: fsm.DefaultNamespace, Key: o.key}
		if o.result != "" {
			reserve.Holder = "payments-7d9f8b6c5-x2x4q payments[1]"
			reserve.CorrelationId = o.correlation
			reserve.RequestDigest = o.requestDigest()
			commit.HasResponse = true
			commit.Response = o.response()
			commit.OutcomeDigest = digestOf(commit.Response)
		}
		both[i], both[keys+i] = reserve, commit
	}
	return both[:keys], both[keys:]
}

// commit reserves and commits up to entrySize keys in one entry.
func (w *stateWriter) commit(at time.Time, keys int, next func(i int) operation) error {
	reserves, commits := w.commandsFor(keys, next)
	token := max(w.m.LastToken()+1, uint64(max(w.m.Now(), fsm.TimeOf(at))))
	for i, commit := range commits {
		commit.Token = token + uint64(i)
	}
	return w.apply(at, append(reserves, commits...)...)
}

// commitByCopying is commit at a fraction of its cost. Only the first operation is decided, and the others
// get copies of its record. The next entry saves those.
func (w *stateWriter) commitByCopying(at time.Time, keys int, next func(i int) operation) error {
	if err := w.commit(at, 1, next); err != nil {
		return err
	}
	first, found := w.m.Record(fsm.DefaultNamespace, next(0).key)
	if !found {
		return errors.New("a record that was just committed is missing")
	}
	r := *first
	for i := 1; i < keys; i++ {
		o := next(i)
		r.Key, r.AttemptID = o.key, o.attempt
		if o.result != "" {
			r.CorrelationID, r.RequestDigest, r.Response = o.correlation, o.requestDigest(), o.response()
			r.OutcomeDigest = digestOf(r.Response)
		}
		w.m.Plant(&r)
	}
	return nil
}

// digestOf returns a digest of the usual size, without the cost of canonical JSON.
func digestOf(b []byte) string {
	sum := sha256.Sum256(b)
	return "sha256-" + hex.EncodeToString(sum[:])
}

// setPolicy sets for how long the records of the default namespace are kept from now on.
func (w *stateWriter) setPolicy(at time.Time, ttl, retention time.Duration) error {
	policy := &fsmpb.PolicyPatch{TtlUs: new(fsm.Micros(ttl)), RetentionUs: new(fsm.Micros(retention))}
	return w.apply(at, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fsm.DefaultNamespace, Policy: policy})
}

// createNodeData gives a node the data of an empty cluster of its own that began at that time.
func createNodeData(n *node, at time.Time) error {
	empty := stateWriter{m: fsm.New(fsm.NewMemory())}
	if err := empty.apply(at, &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: seedClusterID}); err != nil {
		return err
	}
	backup, w := io.Pipe()
	defer backup.Close()
	go func() { _, err := empty.m.View().WriteTo(w); w.CloseWithError(err) }()
	ids := mathrand.NewChaCha8([32]byte{}) // always the same, so the state of one such node fits another
	restore := reseed.Seeder{
		DataDir: n.Data,
		Now:     at,
		NoHold:  seedClusterID,
		Logger:  slog.New(slog.DiscardHandler),
		Rand:    ids,
	}
	_, err := restore.FromBackup(onced.Member{ID: n.ID, Address: n.Peer}, backup)
	return err
}

// changeNodeState lets f change the state of a node that has not run yet, and begins its log anew.
func changeNodeState(n *node, f func(*stateWriter, *storage.States) error) (err error) {
	if err := storage.ForgetLog(n.Data); err != nil {
		return err
	}
	s, err := openOffline(n.Data, func(err error) { panic(err) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	m, err := s.OpenState()
	if err != nil {
		return err
	}
	if err := f(&stateWriter{m: m}, s.States); err != nil {
		return err
	}
	return s.Seed(m.Index(),
		raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(n.ID), Address: raft.ServerAddress(n.Peer)}}})
}

const seedClusterID = "5eed" // id of the cluster that the backup is of

// openOffline opens a data directory that no node uses.
func openOffline(dir string, onDamage func(error)) (*storage.Store, error) {
	return openScaled(dir, 0, onDamage)
}

// openScaled is openOffline for a model whose levels are so many times smaller.
func openScaled(dir string, scale int, onDamage func(error)) (*storage.Store, error) {
	return storage.Open(storage.Options{
		Dir: dir, Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(),
		StallAfter: time.Hour, OnDamage: onDamage,
		StateScale: scale,
	})
}
