package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// The matrix makes one node unhealthy in every possible way: each thing that a node needs
// is slow, hangs or fails, on the leader and on a follower. Unlike a Fault, a matrixFault stays
// while the cluster is checked.

// The columns of the matrix.
const (
	slow    = "slow"
	hanging = "hanging"
	failing = "failing"
)

// The nodes that a cell makes unhealthy.
const (
	onLeader   = "leader"
	onFollower = "follower"
	onAll      = "all" // the leader must stay, unless the cell kills it
)

// Cell is one run of the matrix.
type Cell struct {
	*sickness
	on    string
	nodes int
}

// Name returns the name of the cell, such as syncs/slow/leader.
func (c Cell) Name() string {
	name := c.row + "/" + c.column + "/" + c.on
	if c.nodes != 3 {
		name += fmt.Sprintf("-of-%d", c.nodes)
	}
	return name
}

// withFiveNodes are the sicknesses that also strike the leader of five nodes.
var withFiveNodes = []string{"reads/hanging", "syncs/slow", "peer-port/hanging", "outwards/hanging"}

// Cells returns all cells of the matrix.
func Cells() (cells []Cell) {
	for _, s := range sicknesses {
		cells = append(cells, Cell{s, onLeader, 3}, Cell{s, onFollower, 3})
		if slices.Contains(withFiveNodes, s.row+"/"+s.column) {
			cells = append(cells, Cell{s, onLeader, 5})
		}
	}
	for _, s := range sharedSicknesses {
		cells = append(cells, Cell{s, onAll, 3})
	}
	return cells
}

// SelectCells returns the cells whose names match one of the patterns, such as syncs/*/leader.
// A pattern may leave out its last parts. Without patterns it returns all cells.
func SelectCells(patterns []string) ([]Cell, error) {
	matches := func(pattern string, c Cell) bool {
		missing := max(0, 2-strings.Count(pattern, "/"))
		ok, _ := path.Match(pattern+strings.Repeat("/*", missing), c.Name())
		return ok
	}
	for _, pattern := range patterns {
		if !slices.ContainsFunc(Cells(), func(c Cell) bool { return matches(pattern, c) }) {
			return nil, fmt.Errorf("no cell matches %q: see onced-chaos matrix --list", pattern)
		}
	}
	return slices.DeleteFunc(Cells(), func(c Cell) bool {
		return len(patterns) > 0 && !slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, c) })
	}), nil
}

// SampleCells returns n of the cells, chosen by the seed.
func SampleCells(cells []Cell, n int, seed uint64) []Cell {
	cells = slices.Clone(cells)
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(cells), func(i, j int) { cells[i], cells[j] = cells[j], cells[i] })
	return cells[:min(n, len(cells))]
}

// MatrixConfig configures a run of cells.
type MatrixConfig struct {
	Binary   string // as in Config
	Program  string
	Cells    []Cell
	Parallel int // cells that run at once
	Surge    Surge
	Seed     uint64
	Dir      string // gets a directory for each cell, which stays if the cell fails

	Progress func(format string, args ...any)
}

// CellResult is the verdict on one cell.
type CellResult struct {
	Cell
	LongestGap time.Duration // without a write, through any healthy node or the client
	Notes      []string      // the proof that the sickness had an effect, and what else was seen
	Wrong      []string      // why the cell fails

	slowest string // the writer that had LongestGap
}

func (r *CellResult) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *CellResult) wrong(format string, args ...any) {
	r.Wrong = append(r.Wrong, fmt.Sprintf(format, args...))
}

// String returns lines for the progress output.
func (r *CellResult) String() string {
	word := "ok"
	if len(r.Wrong) > 0 {
		word = "FAILS"
	}
	line := fmt.Sprintf("%-5s %-32s %4.1f s without a write (%s); %s",
		word, r.Name(), r.LongestGap.Seconds(), r.slowest, strings.Join(r.Notes, "; "))
	return strings.Join(append([]string{line}, r.Wrong...), "\n      wrong: ")
}

// RunMatrix runs each cell on a cluster of its own. It needs root.
func RunMatrix(ctx context.Context, c MatrixConfig) (*MatrixReport, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("the matrix needs root, for its network namespaces and disks")
	}
	report := &MatrixReport{Seed: c.Seed, Results: make([]*CellResult, len(c.Cells))}
	var cells errgroup.Group
	cells.SetLimit(c.Parallel)
	for i, cell := range c.Cells {
		cells.Go(func() error {
			if ctx.Err() == nil {
				report.Results[i] = c.runCell(ctx, cell)
			}
			return nil
		})
	}
	_ = cells.Wait()
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}
	return report, nil
}

func (c MatrixConfig) runCell(ctx context.Context, cell Cell) *CellResult {
	dir := filepath.Join(c.Dir, strings.ReplaceAll(cell.Name(), "/", "_"))
	config := Config{
		Binary: c.Binary, Program: c.Program, Nodes: cell.nodes, Seed: c.Seed, Dir: dir,
		Faults:   []*Fault{{Needs: namespaces}, {Needs: cell.needs}},
		Workload: OrderOnce, Clients: 2, Rest: time.Second, CheckWithin: CheckTime, Surge: c.Surge,
		Progress: func(string, ...any) {},
	}
	t := &trial{runner: &runner{Config: config, report: newReport(config), hashes: newHashes()}, result: &CellResult{Cell: cell}}
	t.runner.adapt = t.equip
	err := t.run(ctx)
	t.close()
	if err != nil {
		t.result.wrong("%v", err)
	}
	if len(t.result.Wrong) == 0 {
		_ = os.RemoveAll(dir)
	}
	if ctx.Err() == nil {
		c.Progress("%s", t.result)
	}
	return t.result
}

// trial is the run of one cell.
type trial struct {
	*runner
	result *CellResult
	net    *netns
	sick   *Node // nil: the cell treats all nodes alike

	steady [2]time.Time // no call that begins in this span may fail

	nameServers map[*Node]*nameServer
	logReaders  map[*Node]*logReader
	shares      map[*Node]*share
}

// equip prepares the nodes before their first start. They get the timeouts that users get.
func (t *trial) equip(all []*Node, f Fabric) error {
	t.net = f.(*netns)
	for _, n := range all {
		n.usualTimeouts = true
	}
	if t.result.equip == nil {
		return nil
	}
	return t.result.equip(t, all[:t.Nodes])
}

// run makes a node sick and judges the cluster. Then it cures the node, and makes the checks
// of every run.
func (t *trial) run(ctx context.Context) error {
	if err := os.MkdirAll(t.Dir, 0o700); err != nil {
		return err
	}
	if err := t.open(ctx); err != nil {
		return fmt.Errorf("the cluster did not start: %w", err)
	}
	if err := t.choose(ctx); err != nil {
		return fmt.Errorf("the cell could not be set up: %w", err)
	}
	if err := t.startSurge(ctx); err != nil {
		return fmt.Errorf("the surge did not start: %w", err)
	}

	if err := t.underLoad(ctx); err != nil {
		return err
	}

	t.stopSurge(ctx)
	t.audit(ctx)
	if len(t.surges) > 0 {
		t.judgeSurge(t.steady[0], t.steady[1])
	}

	t.end()
	t.Faults = nil // underLoad has checked that the sickness had an effect
	t.judge(ctx)
	t.result.Wrong = append(t.result.Wrong, t.report.Reasons...)
	if !t.report.Pass && len(t.report.Reasons) == 0 {
		t.result.wrong("%s", t.report.Verdict())
	}
	return nil
}

// choose picks the node that gets sick.
func (t *trial) choose(ctx context.Context) error {
	leader, err := t.rig.nodes.awaitLeader(ctx)
	if err != nil {
		return err
	}
	switch t.result.on {
	case onLeader:
		t.sick = leader
	case onFollower:
		t.sick = t.healthyFollower(leader)
	}
	if t.result.prepare == nil {
		return nil
	}
	return t.result.prepare(ctx, t)
}

// healthy returns the nodes that the fault does not hit.
func (t *trial) healthy() []*Node {
	return slices.DeleteFunc(slices.Clone(t.rig.nodes.All), func(n *Node) bool { return n == t.sick })
}

func (t *trial) healthyFollower(leader *Node) *Node {
	return slices.DeleteFunc(t.healthy(), func(n *Node) bool { return n == leader })[0]
}

// underLoad injects the sickness, judges the cluster and cures it, while orders are placed.
func (t *trial) underLoad(ctx context.Context) error {
	load, stop := context.WithCancel(ctx)
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	callers.Go(func() { t.load.run(load, t.Workload, t.Clients) })
	w, err := t.startWriters(load, &callers)
	if err != nil {
		return err
	}

	t.from = t.history.now()
	_ = pause(ctx, time.Second) // the sickness meets open connections
	before, err := t.status(ctx)
	if err != nil {
		return err
	}

	cure, err := t.result.inject(load, t)
	if err != nil {
		return fmt.Errorf("the sickness could not be injected: %w", err)
	}
	judged := t.judgeAvailability(ctx, w, before)
	proof, err := cure()
	switch {
	case judged != nil || err != nil:
		return errors.Join(judged, err)
	case proof == "":
		t.result.wrong("the sickness had no effect")
	}

	t.result.Notes = slices.Insert(t.result.Notes, 0, proof)
	t.to = t.history.now()
	return t.recover(ctx)
}

// recover starts the nodes that have ended, as a service manager would. One may still be
// shutting down.
func (t *trial) recover(ctx context.Context) error {
	if t.sick != nil {
		t.sick.process().Wait(time.Second)
	}
	err := t.rig.nodes.startAll(ctx)
	if err != nil && t.sick != nil && !t.sick.running() {
		err = t.rig.nodes.startAll(ctx)
	}
	if err != nil {
		return fmt.Errorf("after the cure: %w", err)
	}
	return nil
}
