package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"sync/atomic"

	"github.com/onced/onced/internal/bench"
)

const (
	keyBytes    = 40  // of each key
	valueBytes  = 64  // of each recorded response
	duplicates  = 512 // number of committed keys for duplicates
	batch       = 50  // operations in a batch or pipeline
	ttlMillis   = "86400000"
	ttlSeconds  = 24 * 60 * 60
	databaseMax = "8589934592" // quota of etcd, which a long run must not reach
)

// work is a workload.
type work string

const (
	guard        work = "guarded operation"             // reserve a new key, then commit it
	guardHonest  work = "guarded operation, complete"   // with everything that the cheapest way leaves out
	reserve      work = "reserve"                       // its first half
	duplicate    work = "duplicate"                     // read the outcome of a committed key
	duplicateTxn work = "duplicate as a claim"          // the same, with the call that would claim the key
	guardBatch   work = "guarded operations in batches" // or pipelines
	dupBatch     work = "duplicates in batches"         // or pipelines
	guardAny     work = "guarded operation, any node"   // clients are spread over all nodes
	duplicateAny work = "duplicate, any node"           //
)

// load is what the clients do to a system. start returns the operation of one client,
// and close closes the connections at the end. If check is not nil, it returns an error
// if something went wrong during the run.
type load struct {
	start func(client int) (bench.Op, error)
	close func()
	check func() error
}

// system is one of the systems that are compared.
type system interface {
	// begin starts the system with its data in dir, which is empty, and returns when it
	// is ready.
	begin(ctx context.Context, dir string) error
	// end stops all its processes. It may be called more than once.
	end()
	// pids returns the processes whose processor time counts, including their children.
	pids() []int
	// facts returns the version and the relevant settings.
	facts() facts
	// load prepares the workload w, and returns its clients.
	load(ctx context.Context, w work) (load, error)
}

type facts struct{ Name, Version, Settings string }

var (
	keyCount atomic.Uint64
	keyRun   = rand.Text()[:keyBytes-23]
)

// freshKey returns a new key of 40 bytes: "order:", 16 hexadecimal digits, and the name
// of the run. As in package bench, the digits are spread over the whole range, so that
// an index does not grow only at its end.
func freshKey() string {
	// Each step of splitmix64 is reversible, so different numbers stay different.
	x := keyCount.Add(1) + 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	x ^= x >> 31
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], x)
	key := make([]byte, 0, keyBytes)
	key = hex.AppendEncode(append(key, "order:"...), raw[:])
	return string(append(append(key, '-'), keyRun...))
}

// claim returns the value of a reserved key, which says who holds it.
func claim(key string) string { return "pending:" + key[6:22] }

// response is the recorded outcome: 64 bytes of JSON.
const response = `"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcd"`

// kept are the keys that duplicates read.
type kept []string

// commit creates the keys once, with a function that reserves and commits one key.
func (k *kept) commit(ctx context.Context, one func(ctx context.Context, key string) error) error {
	for len(*k) < duplicates {
		key := freshKey()
		if err := one(ctx, key); err != nil {
			return fmt.Errorf("a key for duplicates: %w", err)
		}
		*k = append(*k, key)
	}
	return nil
}

// inTurn returns a function that returns the keys one after the other. Each client
// starts at a different one.
func (k kept) inTurn(client int) func() string {
	at := client * 7
	return func() string {
		at++
		return k[at%len(k)]
	}
}
