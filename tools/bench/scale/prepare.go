package scale

import (
	"context"
	"crypto/rand"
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

	"github.com/hashicorp/raft"

	onced "github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// The data of a node with many records is prepared in this process, by the state machine
// alone, without calls and log.

const (
	leastPrepared = 100_000 // records; a node with fewer does not log that its filter is full
	entrySize     = 256     // operations
)

// operation is a guarded operation with a key of 40 bytes and a response of 64, both random.
type operation struct {
	request      int
	key, attempt string
	result       string // the response without its quotes
}

// operationIn returns the operation with this request. The first eight bytes of its key are
// a number from a range.
func operationIn(request int, from, width uint64) operation {
	var random [88]byte
	pcg := mathrand.NewPCG(uint64(request), uint64(request)*0x9e3779b97f4a7c15)
	for i := 0; i < len(random); i += 8 {
		endian.BigEndian.PutUint64(random[i:], pcg.Uint64())
	}
	endian.BigEndian.PutUint64(random[:], from+pcg.Uint64()%width)
	return operation{
		request, hex.EncodeToString(random[:20]), base32.StdEncoding.EncodeToString(random[20:37])[:26],
		base64.RawURLEncoding.EncodeToString(random[40:86]),
	}
}

func freshOperation(int) operation { return operationIn(mathrand.IntN(1<<53), 0, math.MaxUint64) }

// writer gives a state machine the commands that client.Do causes.
type writer struct {
	m        *fsm.Machine
	commands [2 * entrySize]fsm.Command
}

func (w *writer) apply(at time.Time, commands ...*fsm.Command) error {
	for _, r := range w.m.Apply(w.m.Index()+1, &fsm.Entry{TimeUs: int64(fsm.TimeOf(at)), Commands: commands}) {
		if r.Code != "" {
			return fmt.Errorf("%s: %s", r.Code, r.Detail)
		}
	}
	return nil
}

// commit reserves and commits up to entrySize keys in one entry.
func (w *writer) commit(at time.Time, keys int, next func(i int) operation) error {
	token := max(w.m.LastToken()+1, uint64(max(w.m.Now(), fsm.TimeOf(at))))
	entry := make([]*fsm.Command, 0, 2*keys)
	for i := range keys {
		o, reserve, commit := next(i), &w.commands[2*i], &w.commands[2*i+1]
		response := []byte(`"` + o.result + `"`)
		request, _ := idem.Digest(strconv.AppendInt(nil, int64(o.request), 10)) // both are valid JSON
		outcome, _ := idem.OutcomeDigest("committed", "", response, true)
		*reserve = fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: fsm.DefaultNamespace, Key: o.key, AttemptId: o.attempt, RequestDigest: request,
			Holder: "payments-7d9f8b6c5-x2x4q payments[1]",
		}
		*commit = fsm.Command{
			Op: fsmpb.Op_OP_COMMIT, Namespace: fsm.DefaultNamespace, Key: o.key, Token: token + uint64(i),
			HasResponse: true, Response: response, OutcomeDigest: outcome,
		}
		entry = append(entry, reserve, commit)
	}
	return w.apply(at, entry...)
}

// createNode gives a node the data of an empty cluster of its own that began at that time.
func createNode(n *node, at time.Time) error {
	empty := writer{m: fsm.New(fsm.NewMemory())}
	if err := empty.apply(at, &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: seedCluster}); err != nil {
		return err
	}
	backup, w := io.Pipe()
	defer backup.Close()
	go func() { _, err := empty.m.View().WriteTo(w); w.CloseWithError(err) }()
	restore := onced.Reseed{DataDir: n.Data, Now: at, NoHold: seedCluster, Logger: slog.New(slog.DiscardHandler), Rand: rand.Reader}
	_, err := restore.FromBackup(onced.Member{ID: n.ID, Address: n.Peer}, backup)
	return err
}

// changeNode lets f change the state of a node that has not run yet, and begins its log anew.
func changeNode(ctx context.Context, n *node, f func(*writer, *storage.States) error) (err error) {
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
	filling := m.Fill()
	if whole, err := filling.Run(func() bool { return ctx.Err() != nil }); !whole || err != nil {
		return errors.Join(err, ctx.Err())
	}
	m.Filled(filling)
	if err := f(&writer{m: m}, s.States); err != nil {
		return err
	}
	return s.Seed(m.Index(), raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(n.ID), Address: raft.ServerAddress(n.Peer)}}})
}
