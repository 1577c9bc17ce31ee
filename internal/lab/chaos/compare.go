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

// The comparison gives the leaders of onced and of etcd the same sickness under the same
// load. It measures, and does not judge.

const (
	watchFor  = time.Minute
	fastWrite = 350 * time.Millisecond // half of a slow sync
)

// comparedSickness is a row of the comparison.
type comparedSickness struct {
	about, measured string // for the table
	inject          injector
	readsOldKeys    bool // the leader gets duplicates of keys that are in no cache
	// measure returns the figure of one writer, or watchFor or more if it did not recover.
	measure func(w *writer, from, to time.Duration) time.Duration
}

var comparedSicknesses = []comparedSickness{
	{
		about: "has both ports closed", inject: firewallRule("input", "tcp dport { 4747, 4748 } "+refuses),
		measured: "longest time without a write", measure: (*writer).longestGap,
	},
	{
		about: "hangs in a read from its disk", inject: stalledReads, readsOldKeys: true,
		measured: "longest time without a write", measure: (*writer).longestGap,
	},
	{
		about: "takes 700 ms for each sync", inject: traced(syncCalls, "delay_enter=700ms"),
		measured: "time until writes are fast again", measure: untilFast,
	},
}

// untilFast returns how long after from the writes of w were fast again.
func untilFast(w *writer, from, _ time.Duration) time.Duration {
	writes := w.since(from)
	slices.SortFunc(writes, func(a, b write) int { return cmp.Compare(a.began, b.began) })
	at, fast := firstFastWrites(writes, fastWrite)
	if !fast {
		return watchFor
	}
	return at - from
}

// figures returns a cell of the table, with the figure of each round.
func figures(rounds []time.Duration) string {
	var texts []string
	for _, d := range slices.Sorted(slices.Values(rounds)) {
		if d < watchFor {
			texts = append(texts, fmt.Sprintf("%.1f s", d.Seconds()))
		} else {
			texts = append(texts, fmt.Sprintf("not within %.0f s", watchFor.Seconds()))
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

// comparison is a cell of the table: one system with one sickness.
type comparison struct {
	comparedSickness
	contender
	name, program string
	rounds        []time.Duration
}

// Compare returns the table of the comparison, and the number of its faults. It needs root.
func Compare(ctx context.Context, c CompareConfig) (table string, faults int, err error) {
	if os.Geteuid() != 0 {
		return "", 0, errors.New("the comparison needs root, for its network namespaces and disks")
	}
	version, err := etcdVersion(ctx, c.Etcd)
	if err != nil {
		return "", 0, err
	}

	var cells []*comparison
	for _, s := range comparedSicknesses {
		cells = append(cells,
			&comparison{comparedSickness: s, contender: oncedContender{}, name: "onced", program: c.Onced},
			&comparison{comparedSickness: s, contender: etcdContender{}, name: "etcd", program: c.Etcd})
	}

	for range c.Rounds {
		var running sync.WaitGroup
		errs := make([]error, len(cells))
		for i, cell := range cells { // at once, so that both systems meet the same machine
			running.Go(func() { errs[i] = cell.round(ctx, c.Progress) })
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
			row[0].about, row[0].measured, figures(row[0].rounds), figures(row[1].rounds))
	}
	return table, c.Rounds * len(cells), nil
}

// round measures once, on a new cluster. After an error its directory stays.
func (c *comparison) round(ctx context.Context, progress func(string, ...any)) error {
	dir, err := os.MkdirTemp("", "onced-chaos-")
	if err != nil {
		return err
	}
	config := Config{Nodes: 3, Dir: dir, Plaintext: true, Faults: []*Fault{{Needs: namespaces}}, Progress: progress}
	if c.readsOldKeys {
		config.Faults = append(config.Faults, &Fault{Needs: disks})
	}
	t := &trial{runner: &runner{Config: config}, result: &CellResult{Cell: Cell{&sickness{}, onLeader, 3}}}
	err = c.open(ctx, t)
	if err == nil {
		err = c.watch(ctx, t)
	}
	t.close()
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s, whose leader %s: %w (kept: %s)", c.name, c.about, err, dir)
	}
	return os.RemoveAll(dir)
}

// open starts the cluster, and chooses its leader to get sick.
func (c *comparison) open(ctx context.Context, t *trial) error {
	t.history, _ = NewHistory("") // only its clock is used
	t.caller = NewCaller(t.history, writeTime)
	if err := writePID(t.Dir); err != nil {
		return err
	}

	all, fabric, err := t.build()
	if err != nil {
		return err
	}
	if err := t.equip(all, fabric); err != nil {
		return err
	}

	nodes := newNodes(c.program, t.Dir, all[:t.Nodes], nil)
	nodes.http.Transport = t.caller.http.Transport // it keeps its connections, as clients do
	t.rig = &rig{nodes: nodes, fabric: fabric, history: t.history, dir: t.Dir}
	if err := c.start(ctx, nodes); err != nil {
		return err
	}

	err = awaitThat(ctx, "nobody leads", func() bool {
		i := slices.IndexFunc(nodes.All, func(n *Node) bool { return c.leads(ctx, nodes, n) })
		if i >= 0 {
			t.sick = nodes.All[i]
		}
		return i >= 0
	})
	if err != nil || !c.readsOldKeys {
		return err
	}

	if err := c.storeOldKeys(ctx, t); err != nil {
		return err
	}
	// The load brings back what new keys need. The Raft log stays in the cache: otherwise an
	// append would have to read its page, and the fault would be a hanging write.
	return dropPageCache(t.sick, filepath.Join(t.sick.data(), c.stateDir()))
}

// awaitThat waits until holds returns true. wrong says what it means if it never does.
func awaitThat(ctx context.Context, wrong string, holds func() bool) error {
	for end := time.Now().Add(watchFor); !holds(); {
		if time.Now().After(end) {
			return errors.New(wrong)
		}
		if err := pause(ctx, writeEvery); err != nil {
			return err
		}
	}
	return nil
}

// watch makes the leader sick under load, and adds the figure of the worse healthy node.
func (c *comparison) watch(ctx context.Context, t *trial) error {
	load, stop := context.WithCancel(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer stop()

	nodes := t.rig.nodes
	writers := c.startWriters(load, t, &calls)
	err := awaitThat(ctx, "writes are slow without any fault: the machine may be too busy", func() bool {
		return !slices.ContainsFunc(writers, func(w *writer) bool { return untilFast(w, t.now()-3*time.Second, 0) >= watchFor })
	})
	if err != nil {
		return err
	}
	if !c.leads(ctx, nodes, t.sick) {
		return errors.New("the leader changed without any fault")
	}

	cure, err := c.inject(load, t)
	if err != nil {
		return fmt.Errorf("the sickness could not be injected: %w", err)
	}
	from := t.now()
	if c.readsOldKeys {
		calls.Go(func() {
			for i := 1; load.Err() == nil; i += 7 {
				_ = c.claim(load, nodes, t.sick, oldKey(i))
				_ = pause(load, time.Second)
			}
		})
	}

	_ = pause(ctx, watchFor)
	figure := c.worstFigure(ctx, t, slices.DeleteFunc(writers, func(w *writer) bool { return w.node == t.sick }), from)
	replaced := slices.ContainsFunc(t.healthy(), func(n *Node) bool { return c.leads(ctx, nodes, n) })

	proof, err := cure()
	if err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	if proof == "" {
		return errors.New("the sickness had no effect")
	}

	c.rounds = append(c.rounds, figure)
	t.Progress("%-5s %-30s %s; %s; another node leads: %t", c.name, c.about, figures([]time.Duration{figure}), proof, replaced)
	return nil
}

// worstFigure first waits for the end of an outage that is under way, so that a late one
// does not look short.
func (c *comparison) worstFigure(ctx context.Context, t *trial, writers []*writer, from time.Duration) (worst time.Duration) {
	end := t.now()
	for _, w := range writers {
		_ = poll(ctx, func() (bool, error) { return w.succeededSince(end) || w.longestGap(from, t.now()) >= watchFor, nil })
		worst = max(worst, c.measure(w, from, t.now()))
	}
	return worst
}

// startWriters claims new keys through each node. Unlike in the matrix, no claim waits for
// the one before it: otherwise a figure would show how long a system takes to give up a call.
func (c *comparison) startWriters(ctx context.Context, t *trial, calls *sync.WaitGroup) (writers []*writer) {
	for _, n := range t.rig.nodes.All {
		w := &writer{name: n.ID, node: n}
		writers = append(writers, w)
		calls.Go(func() {
			for pause(ctx, writeEvery) == nil {
				calls.Go(func() { w.record(t.history, func() error { return c.claim(ctx, t.rig.nodes, n, rand.Text()) }) })
			}
		})
	}
	return writers
}
