package chaos

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// The comparison gives the leaders of onced and of etcd the same fault under the same
// load. It measures, and does not judge.

const (
	comparisonDuration = time.Minute
	fastWriteLimit     = 350 * time.Millisecond // half of a slow sync
)

// comparedFault is a row of the comparison.
type comparedFault struct {
	about, measured string // for the table
	inject          matrixInjector
	readsOldKeys    bool // the leader gets duplicates of keys that are in no cache
	// measure returns the figure of one writer, or comparisonDuration or more if it did not recover.
	measure func(w *availabilityWriter, from, to time.Duration) time.Duration
}

var comparedFaults = []comparedFault{
	{
		about: "has both ports closed", inject: firewallRuleFault("input", "tcp dport { 4747, 4748 } "+nftReset),
		measured: "longest time without a write", measure: (*availabilityWriter).longestGap,
	},
	{
		about: "hangs in a read from its disk", inject: stallDiskReads, readsOldKeys: true,
		measured: "longest time without a write", measure: (*availabilityWriter).longestGap,
	},
	{
		about: "takes 700 ms for each sync", inject: syscallFault(syncSyscalls, "delay_enter=700ms"),
		measured: "time until writes are fast again", measure: timeUntilFastWrites,
	},
}

// timeUntilFastWrites returns how long after from the writes of w were fast again.
func timeUntilFastWrites(w *availabilityWriter, from, _ time.Duration) time.Duration {
	writes := w.writesSince(from)
	slices.SortFunc(writes, func(a, b timedWrite) int { return cmp.Compare(a.began, b.began) })
	at, fast := startOfFirstFastStreak(writes, fastWriteLimit)
	if !fast {
		return comparisonDuration
	}
	return at - from
}

// formatRoundTimes returns a cell of the table, with the figure of each round.
func formatRoundTimes(rounds []time.Duration) string {
	var texts []string
	for _, d := range slices.Sorted(slices.Values(rounds)) {
		if d < comparisonDuration {
			texts = append(texts, fmt.Sprintf("%.1f s", d.Seconds()))
		} else {
			texts = append(texts, fmt.Sprintf("not within %.0f s", comparisonDuration.Seconds()))
		}
	}
	return strings.Join(texts, ", ")
}

// CompareConfig configures Compare.
type CompareConfig struct {
	Onced, Etcd string // the programs
	Rounds      int
	Progress    func(format string, args ...any)
}

// comparisonCell is a cell of the table: one system with one fault.
type comparisonCell struct {
	comparedFault
	comparedSystem
	name, program string
	rounds        []time.Duration
}

// CompareWithEtcd returns the table of the comparison, and the number of its faults. It needs root.
func CompareWithEtcd(ctx context.Context, c CompareConfig) (table string, faults int, err error) {
	if os.Geteuid() != 0 {
		return "", 0, errors.New("the comparison needs root, for its network namespaces and disks")
	}
	version, err := etcdVersion(ctx, c.Etcd)
	if err != nil {
		return "", 0, err
	}

	var cells []*comparisonCell
	for _, s := range comparedFaults {
		cells = append(cells,
			&comparisonCell{comparedFault: s, comparedSystem: oncedSystem{}, name: "onced", program: c.Onced},
			&comparisonCell{comparedFault: s, comparedSystem: etcdSystem{}, name: "etcd", program: c.Etcd})
	}

	for range c.Rounds {
		var running sync.WaitGroup
		errs := make([]error, len(cells))
		for i, cell := range cells { // at once, so that both systems meet the same machine
			running.Go(func() { errs[i] = cell.runRound(ctx, c.Progress) })
		}
		running.Wait()
		if ctx.Err() != nil {
			return "", 0, ErrInterrupted
		}
		if err := errors.Join(errs...); err != nil {
			return "", 0, err
		}
	}

	table = fmt.Sprintf("| the leader | measured | onced | etcd %s |\n|---|---|---|---|\n", version)
	for row := range slices.Chunk(cells, 2) {
		table += fmt.Sprintf("| %s | %s | %s | %s |\n",
			row[0].about, row[0].measured, formatRoundTimes(row[0].rounds), formatRoundTimes(row[1].rounds))
	}
	return table, c.Rounds * len(cells), nil
}

// runRound measures once, on a new cluster. After an error its directory stays.
func (c *comparisonCell) runRound(ctx context.Context, progress func(string, ...any)) error {
	dir, err := os.MkdirTemp("", "onced-chaos-")
	if err != nil {
		return err
	}
	config := Config{Nodes: 3, Dir: dir, Plaintext: true, Faults: []*Fault{{Needs: needsNetns}}, Progress: progress}
	if c.readsOldKeys {
		config.Faults = append(config.Faults, &Fault{Needs: needsDisks})
	}
	cr := &cellRun{runner: &runner{Config: config}, result: &CellResult{Cell: Cell{&matrixFault{}, onLeader, 3}}}
	err = c.startClusterAndPickVictim(ctx, cr)
	if err == nil {
		err = c.measureUnderFault(ctx, cr)
	}
	cr.close()
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s, whose leader %s: %w (kept: %s)", c.name, c.about, err, dir)
	}
	return os.RemoveAll(dir)
}

// startClusterAndPickVictim starts the cluster, and chooses its leader to get unhealthy.
func (c *comparisonCell) startClusterAndPickVictim(ctx context.Context, cr *cellRun) error {
	cr.history, _ = NewHistory("") // only its clock is used
	cr.caller = NewCaller(cr.history, writeTimeout)
	if err := writePID(cr.Dir); err != nil {
		return err
	}

	all, network, err := cr.buildNetworkAndDisks()
	if err != nil {
		return err
	}
	if err := cr.configureNodes(all, network); err != nil {
		return err
	}

	nodes := newNodes(c.program, cr.Dir, all[:cr.Nodes], nil)
	nodes.http.Transport = cr.caller.http.Transport // it keeps its connections, as clients do
	cr.env = &faultEnv{nodes: nodes, network: network, history: cr.history, dir: cr.Dir}
	if err := c.start(ctx, nodes); err != nil {
		return err
	}

	err = awaitCondition(ctx, "nobody leads", func() bool {
		i := slices.IndexFunc(nodes.All, func(n *Node) bool { return c.leads(ctx, nodes, n) })
		if i >= 0 {
			cr.victim = nodes.All[i]
		}
		return i >= 0
	})
	if err != nil || !c.readsOldKeys {
		return err
	}

	if err := c.storeOldKeys(ctx, cr); err != nil {
		return err
	}
	// The load brings back what new keys need. The Raft log stays in the cache: otherwise an
	// append would have to read its page, and the fault would be a hanging write.
	return dropPageCache(cr.victim, filepath.Join(cr.victim.dataDir(), c.stateDir()))
}

// awaitCondition waits until holds returns true. wrong says what it means if it never does.
func awaitCondition(ctx context.Context, wrong string, holds func() bool) error {
	for end := time.Now().Add(comparisonDuration); !holds(); {
		if time.Now().After(end) {
			return errors.New(wrong)
		}
		if err := sleepCtx(ctx, writeEvery); err != nil {
			return err
		}
	}
	return nil
}

// measureUnderFault makes the leader unhealthy under load, and adds the figure of the worse healthy node.
func (c *comparisonCell) measureUnderFault(ctx context.Context, cr *cellRun) error {
	load, stop := context.WithCancel(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer stop()

	nodes := cr.env.nodes
	writers := c.startWriters(load, cr, &calls)
	err := awaitCondition(ctx, "writes are slow without any fault: the machine may be too busy", func() bool {
		return !slices.ContainsFunc(writers, func(w *availabilityWriter) bool {
			return timeUntilFastWrites(w, cr.now()-3*time.Second, 0) >= comparisonDuration
		})
	})
	if err != nil {
		return err
	}
	if !c.leads(ctx, nodes, cr.victim) {
		return errors.New("the leader changed without any fault")
	}

	heal, err := c.inject(load, cr)
	if err != nil {
		return fmt.Errorf("the sickness could not be injected: %w", err)
	}
	from := cr.now()
	if c.readsOldKeys {
		calls.Go(func() {
			for i := 1; load.Err() == nil; i += 7 {
				_ = c.claim(load, nodes, cr.victim, oldKey(i))
				_ = sleepCtx(load, time.Second)
			}
		})
	}

	_ = sleepCtx(ctx, comparisonDuration)
	figure := c.worstMeasurement(ctx, cr,
		slices.DeleteFunc(writers, func(w *availabilityWriter) bool { return w.node == cr.victim }), from)
	replaced := slices.ContainsFunc(cr.healthyNodes(), func(n *Node) bool { return c.leads(ctx, nodes, n) })

	proof, err := heal()
	if err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	if proof == "" {
		return errors.New("the sickness had no effect")
	}

	c.rounds = append(c.rounds, figure)
	cr.Progress("%-5s %-30s %s; %s; another node leads: %t",
		c.name, c.about, formatRoundTimes([]time.Duration{figure}), proof, replaced)
	return nil
}

// worstMeasurement first waits for the end of an outage that is under way, so that a late one
// does not look short.
func (c *comparisonCell) worstMeasurement(
	ctx context.Context, cr *cellRun, writers []*availabilityWriter, from time.Duration,
) (worst time.Duration) {
	end := cr.now()
	for _, w := range writers {
		_ = poll(ctx, func() (bool, error) {
			return w.succeededSince(end) || w.longestGap(from, cr.now()) >= comparisonDuration, nil
		})
		worst = max(worst, c.measure(w, from, cr.now()))
	}
	return worst
}

// startWriters claims new keys through each node. Unlike in the matrix, no claim waits for
// the one before it: otherwise a figure would show how long a system takes to give up a call.
func (c *comparisonCell) startWriters(ctx context.Context, cr *cellRun, calls *sync.WaitGroup) (writers []*availabilityWriter) {
	for _, n := range cr.env.nodes.All {
		w := &availabilityWriter{name: n.ID, node: n}
		writers = append(writers, w)
		calls.Go(func() {
			for sleepCtx(ctx, writeEvery) == nil {
				calls.Go(func() {
					w.writeAndRecord(cr.history, func() error { return c.claim(ctx, cr.env.nodes, n, rand.Text()) })
				})
			}
		})
	}
	return writers
}
