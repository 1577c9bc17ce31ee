package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/onced/onced/internal/localcluster"
)

// DamageConfig configures RunOnDamagedData.
type DamageConfig struct {
	Binary   string // the onced to run
	Times    int    // how many data directories to damage; at least 1
	Seed     uint64
	Dir      string // for data and logs; must exist
	Progress func(format string, args ...any)
}

// DamageReport has the results of a RunOnDamagedData.
type DamageReport struct {
	Seed     uint64
	Times    int
	Harmless int      // the node served, with the same answers as before
	Refused  int      // the node ended with a sentence and the right exit code
	Silent   []string // the node neither ended nor served: no wrong answer, but no explanation either
	Wrong    []string
}

// Pass reports whether each node served correctly or refused, and at least one
// refused.
func (r *DamageReport) Pass() bool {
	return len(r.Wrong)+len(r.Silent) == 0 && r.Harmless+r.Refused == r.Times && r.Refused > 0
}

// Verdict returns the last line of a run's output.
func (r *DamageReport) Verdict() string {
	word := "FAIL"
	if r.Pass() {
		word = "PASS"
	}
	return fmt.Sprintf("%s seed=%d damages=%d refused=%d harmless=%d silent=%d wrong=%d",
		word, r.Seed, r.Times, r.Refused, r.Harmless, len(r.Silent), len(r.Wrong))
}

// The keys in a data directory that will be damaged.
const (
	damageKeys        = 48
	damagePendingKeys = 8 // of these, still claimed
)

// RunOnDamagedData creates the data of a cluster of one with acknowledged outcomes, and
// starts a node on damaged copies. Each copy has flipped bits, or one file cut
// short, in one place. The node must refuse to start, or give the same answers as
// before. The error means that the run itself was impossible.
func RunOnDamagedData(ctx context.Context, c DamageConfig) (*DamageReport, error) {
	r := &DamageReport{Seed: c.Seed, Times: c.Times}
	workers := min(c.Times, 2*runtime.GOMAXPROCS(0))
	base, err := localcluster.FreePorts(2 * workers)
	if err != nil {
		return nil, err
	}

	var next, done atomic.Int64
	var reportMu sync.Mutex // guards r
	group, ctx := errgroup.WithContext(ctx)
	for i := range workers {
		group.Go(func() error {
			w, err := newDamageWorker(c, i, base+2*i)
			if err != nil {
				return err
			}
			defer w.close()
			if err := w.createIntactData(ctx); err != nil {
				return err
			}

			for {
				n := next.Add(1)
				if n > int64(c.Times) || ctx.Err() != nil {
					return ctx.Err()
				}
				what, refused, err := w.checkNodeOnDamagedCopy(ctx, rand.New(rand.NewPCG(c.Seed, uint64(n))))
				if ctx.Err() != nil {
					return ctx.Err()
				}

				reportMu.Lock()
				switch {
				case errors.Is(err, errNeitherEndedNorReady):
					r.Silent = append(r.Silent, fmt.Sprintf("damage %d, %s: %v", n, what, err))
				case err != nil:
					r.Wrong = append(r.Wrong, fmt.Sprintf("damage %d, %s: %v", n, what, err))
				case refused:
					r.Refused++
				default:
					r.Harmless++
				}
				if d := done.Add(1); d%100 == 0 {
					c.Progress("%d of %d: %d refused, %d harmless, %d silent, %d wrong",
						d, c.Times, r.Refused, r.Harmless, len(r.Silent), len(r.Wrong))
				}
				reportMu.Unlock()
			}
		})
	}

	if err := group.Wait(); err != nil {
		if ctx.Err() != nil && errors.Is(err, context.Canceled) {
			err = ErrInterrupted
		}
		return nil, err
	}
	return r, nil
}

// errNeitherEndedNorReady means that a damaged node neither ended nor served.
var errNeitherEndedNorReady = errors.New("neither ended nor ready")

// damagedStartTimeout is how long a node may do neither.
const damagedStartTimeout = 20 * time.Second

// damageWorker makes damaged copies of one data directory.
type damageWorker struct {
	nodes     *Nodes
	node      *Node
	caller    *Caller
	intactDir string // the undamaged directory
	rng       *rand.Rand

	duplicates []*Op             // a duplicate for each key
	want       map[string]string // the expected answer, by key
}

func newDamageWorker(c DamageConfig, i, port int) (*damageWorker, error) {
	h, err := NewHistory("")
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(c.Dir, "d"+strconv.Itoa(i))
	at := func(p int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(p)) }
	n := &Node{ID: "n1", HTTP: at(port), Peer: at(port + 1), advertise: at(port + 1), Dir: dir}
	if err := issueCertificates(c.Binary, dir+".cluster", []*Node{n}); err != nil {
		return nil, err
	}
	caller := NewCaller(h, 10*time.Second)
	n.addRootCATo(caller.http)
	nodes := newNodes(c.Binary, c.Dir, []*Node{n}, nil)
	n.Log = filepath.Join(c.Dir, "d"+strconv.Itoa(i)+".log")
	n.args = append(n.args, "--snapshot-threshold", "60")
	return &damageWorker{
		nodes: nodes, node: n, caller: caller, intactDir: dir + ".good",
		rng: rand.New(rand.NewPCG(c.Seed, 1<<32+uint64(i))), want: map[string]string{},
	}, nil
}

func (d *damageWorker) close() {
	d.nodes.killAll()
	d.caller.Close()
	_ = os.RemoveAll(d.node.Dir)
	_ = os.RemoveAll(d.intactDir)
}

// createIntactData makes the node acknowledge outcomes until it has taken a snapshot, and some
// more after that. Then it keeps the directory as a kill leaves it.
func (d *damageWorker) createIntactData(ctx context.Context) error {
	if err := d.nodes.startAll(ctx); err != nil {
		return err
	}
	if err := d.nodes.httpPut(ctx, d.node, "/v1/namespaces/orders", policyOf("orders").json()); err != nil {
		return err
	}

	call := func(o *Op) error {
		if err := d.caller.Do(ctx, d.node, o); err != nil {
			return err
		}
		if !o.isAcknowledgedWrite() {
			return fmt.Errorf("%s", o)
		}
		return nil
	}

	for i := range damageKeys {
		key := newKey(d.rng, d.rng.Uint64(), i%2 == 0)
		o := &Op{NS: "orders", Key: key, Kind: Reserve, Request: "a|", AttemptID: newAttemptID(d.rng), Lease: 3600_000}
		if err := call(o); err != nil {
			return err
		}
		if i >= damagePendingKeys {
			settle := &Op{
				NS: "orders", Key: key, Kind: Commit, Token: o.Answer.Token, Verdict: "committed",
				Response: strconv.Quote(strings.Repeat(key, 1+i)),
			}
			if err := call(settle); err != nil {
				return err
			}
		}
		if i == damageKeys*3/4 {
			if err := d.writeUntilSnapshot(ctx, call, o); err != nil {
				return err
			}
		}
		d.duplicates = append(d.duplicates,
			&Op{NS: "orders", Key: key, Kind: Reserve, Request: "a|", AttemptID: newAttemptID(d.rng)})
	}

	responses, err := d.collectResponsesToDuplicates(ctx)
	if err != nil {
		return err
	}
	d.want = responses
	d.node.kill()
	return copyDirOwnerOnly(d.intactDir, d.node.dataDir())
}

// writeUntilSnapshot waits for a snapshot. It repeats a settled call to make log entries.
func (d *damageWorker) writeUntilSnapshot(ctx context.Context, call func(*Op) error, o *Op) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return poll(ctx, func() (bool, error) {
		for range 20 {
			again := &Op{
				NS: "orders", Key: o.Key, Kind: Commit, Token: o.Answer.Token, Verdict: "committed",
				Response: strconv.Quote(strings.Repeat(o.Key, 1+damageKeys*3/4)),
			}
			if err := call(again); err != nil {
				return false, err
			}
		}
		return len(finishedSnapshotStateFiles(d.node.dataDir())) > 0, nil
	})
}

// collectResponsesToDuplicates returns the present answer to a duplicate of every key.
func (d *damageWorker) collectResponsesToDuplicates(ctx context.Context) (map[string]string, error) {
	ops := make([]*Op, len(d.duplicates))
	for i, o := range d.duplicates {
		ops[i] = o.cloneForRetry()
	}
	if err := d.caller.Batch(ctx, d.node, "", ops); err != nil {
		return nil, err
	}
	responses := map[string]string{}
	for _, o := range ops {
		if o.Fate != FateKnown {
			return nil, errors.New(o.Cause)
		}
		responses[o.Key] = o.Answer.Says
		if r := o.Answer.Record; r != nil {
			responses[o.Key] += fmt.Sprintf(" a%d v%d %s", r.Attempt, r.Version, r.Text)
		}
	}
	return responses, nil
}

// checkNodeOnDamagedCopy damages a copy and starts the node on it.
func (d *damageWorker) checkNodeOnDamagedCopy(ctx context.Context, rng *rand.Rand) (what string, refused bool, err error) {
	if err := errors.Join(os.RemoveAll(d.node.dataDir()), os.RemoveAll(d.node.Log),
		copyDirOwnerOnly(d.node.dataDir(), d.intactDir)); err != nil {
		return "", false, err
	}

	damage := flipBits
	if rng.IntN(4) == 0 {
		damage = truncateFile
	}
	if what, err = damageRandomFile(d.node.dataDir(), damage, rng); err != nil {
		return what, false, err
	}

	defer d.node.kill()
	if err := d.nodes.start(d.node); err != nil {
		return what, false, err
	}

	within, cancel := context.WithTimeout(ctx, damagedStartTimeout)
	defer cancel()
	err = poll(within, func() (bool, error) {
		if !d.node.running() {
			return true, nil
		}
		_, err := d.nodes.httpGet(within, d.node, "/readyz")
		return err == nil, nil
	})
	if err != nil {
		return what, false, fmt.Errorf("%w after %v: %s", errNeitherEndedNorReady, damagedStartTimeout, d.node.lastLogMessage())
	}

	responses, err := d.collectResponsesToDuplicates(ctx)
	if d.node.running() {
		// It answers, but may be about to end because of damage that it has just
		// found.
		if err != nil {
			if _, ended := d.node.process().Wait(10 * time.Second); !ended {
				return what, false, fmt.Errorf("it serves, but not all: %w", err)
			}
		}
	}
	if !d.node.running() {
		return what, true, d.checkExitCodeAndLog()
	}

	for key, want := range d.want {
		if responses[key] != want {
			return what, false, fmt.Errorf("%s: told %q, and before the damage %q", key, responses[key], want)
		}
	}
	return what, false, nil
}

// checkExitCodeAndLog checks how the node ended.
func (d *damageWorker) checkExitCodeAndLog() error {
	code := d.node.process().Cmd.ProcessState.ExitCode()
	log, err := os.ReadFile(d.node.Log)
	switch {
	case err != nil:
		return err
	case code != 70 && code != 71 && code != 78:
		return fmt.Errorf("it ended with %d: %s", code, d.node.lastLogMessage())
	case strings.Contains(string(log), "goroutine "):
		return fmt.Errorf("it ended with %d, but a stack trace: %s", code, d.node.lastLogMessage())
	}
	return nil
}

// copyDirOwnerOnly copies a directory so that only the owner can read the copy.
func copyDirOwnerOnly(to, from string) error {
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return err
	}
	return filepath.WalkDir(to, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return os.Chmod(path, 0o600)
	})
}
