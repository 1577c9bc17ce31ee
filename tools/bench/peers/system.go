package peers

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"sync/atomic"
	"time"
)

const (
	keyBytes       = 40 // of each key
	valueBytes     = 64 // of each recorded response, as JSON
	replayedKeys   = 8  // that each caller replays in turn
	ttl            = 24 * time.Hour
	etcdQuotaBytes = "8589934592" // quota of etcd, which a long run must not reach
)

// workload is a workload.
type workload string

const (
	guard                workload = "guarded operation"         // reserve a new key, then commit it
	guardBatched         workload = "guarded operation, joined" // concurrent callers share pipelines
	guardSeparateClients workload = "guarded operation, a client each"
	guardUnbatched       workload = "guarded operation, no batches" // of callers that share a client
	guardThreads         workload = "guarded operation, threads"
	firstRequest         workload = "first request" // to a proxy
	replay               workload = "replay"        // get the outcome of a committed key
)

func (w workload) replays() bool { return w == replay }

// callerJob says what callers are to do.
type callerJob struct {
	work    workload
	callers int
}

// callers are connected to a system, and call it only in their turns.
type callers interface {
	// callFor lets each caller make one call after the other. It returns when the last call that began
	// within length has ended. A wrong response is an error.
	callFor(ctx context.Context, length time.Duration) (callStats, error)
	// verify checks what the calls have left in the system. No turn may follow.
	verify(ctx context.Context) error
	disconnect()
}

// system is one of the systems that are compared.
type system interface {
	// start starts the system with its data in dir, which is empty, and returns when it
	// is ready.
	start(ctx context.Context, dir string) error
	// stop stops all its processes. It may be called more than once.
	stop()
	// pids returns the processes whose processor time counts, including their children.
	pids() []int
	// info returns the version and the relevant settings.
	info() systemInfo
	// connect returns callers that wait for their first turn.
	connect(ctx context.Context, j callerJob) (callers, error)
}

// jitCompiled is a system that needs a longer warm-up.
type jitCompiled interface {
	// nextWarmupFactor returns how many times the usual length the next warm-up must have.
	nextWarmupFactor() time.Duration
}

type systemInfo struct{ Name, Version, Settings string }

var (
	keyCount     atomic.Uint64
	runKeySuffix = rand.Text()[:keyBytes-23]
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
	return string(append(append(key, '-'), runKeySuffix...))
}

// claimValue returns the value of a reserved key, which says who holds it.
func claimValue(key string) string { return "pending:" + key[6:22] }

func freshKeys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = freshKey()
	}
	return keys
}

const padding = "0123456789abcdef012345"

// responseTo returns the recorded outcome. Each key has its own, so that a response to the
// wrong caller is noticed.
func responseTo(key string) string { return key + padding }
