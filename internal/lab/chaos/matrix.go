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
	modeSlow    = "slow"
	modeHanging = "hanging"
	modeFailing = "failing"
)

// The nodes that a cell makes unhealthy.
const (
	onLeader   = "leader"
	onFollower = "follower"
	onAll      = "all" // the leader must stay, unless the cell kills it
)

// Cell is one run of the matrix.
type Cell struct {
	*matrixFault
	target string
	nodes  int
}

// Name returns the name of the cell, such as syncs/slow/leader.
func (c Cell) Name() string {
	name := c.row + "/" + c.column + "/" + c.target
	if c.nodes != 3 {
		name += fmt.Sprintf("-of-%d", c.nodes)
	}
	return name
}

// fiveNodeFaults are the faults that also hit the leader of five nodes.
var fiveNodeFaults = []string{"reads/hanging", "syncs/slow", "peer-port/hanging", "outwards/hanging"}

// Cells returns all cells of the matrix.
func Cells() (cells []Cell) {
	for _, s := range matrixFaults {
		cells = append(cells, Cell{s, onLeader, 3}, Cell{s, onFollower, 3})
		if slices.Contains(fiveNodeFaults, s.row+"/"+s.column) {
			cells = append(cells, Cell{s, onLeader, 5})
		}
	}
	for _, s := range allNodeMatrixFaults {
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

	ForceOverlap bool // as in Config

	Progress func(format string, args ...any)
}

// CellResult is the verdict on one cell.
type CellResult struct {
	Cell
	LongestGap time.Duration // without a write, through any healthy node or the client
	Notes      []string      // the proof that the fault had an effect, and what else was seen
	Wrong      []string      // why the cell fails
	Successes  Successes

	slowestWriter string // the writer that had LongestGap
}

func (r *CellResult) addNote(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *CellResult) addFailure(format string, args ...any) {
	r.Wrong = append(r.Wrong, fmt.Sprintf(format, args...))
}

// String returns lines for the progress output.
func (r *CellResult) String() string {
	word := "ok"
	if len(r.Wrong) > 0 {
		word = "FAILS"
	}
	line := fmt.Sprintf("%-5s %-32s %4.1f s without a write (%s); %s",
		word, r.Name(), r.LongestGap.Seconds(), r.slowestWriter, strings.Join(r.Notes, "; "))
	if len(r.Successes) > 0 {
		line += "\n      succeeded: " + r.Successes.String()
	}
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
		Faults:   []*Fault{{Needs: needsNetns}, {Needs: cell.needs}},
		Workload: OrderOnce, Clients: 2, Rest: time.Second, CheckWithin: DefaultCheckTimeout, Surge: c.Surge,
		ForceOverlap: c.ForceOverlap, Progress: func(string, ...any) {},
	}
	if c.ForceOverlap {
		config.Clients, config.Rest = 6, 200*time.Millisecond // or calls would seldom meet
	}
	cr := &cellRun{
		runner: &runner{Config: config, report: newReport(config), hashes: newStateHashChecker()},
		result: &CellResult{Cell: cell},
	}
	cr.runner.beforeFirstStart = cr.configureNodes
	err := cr.run(ctx)
	cr.close()
	if err != nil {
		cr.result.addFailure("%v", err)
	}
	if len(cr.result.Wrong) == 0 {
		_ = os.RemoveAll(dir)
	}
	if ctx.Err() == nil {
		c.Progress("%s", cr.result)
	}
	return cr.result
}

// cellRun is the run of one cell.
type cellRun struct {
	*runner
	result *CellResult
	net    *netnsNetwork
	victim *Node // nil: the cell treats all nodes alike

	noFailureWindow [2]time.Time // no call that begins in this span may fail

	nameServers map[*Node]*nameServer
	logReaders  map[*Node]*logPipeReader
	shares      map[*Node]*fileShare
}

// configureNodes prepares the nodes before their first start. They get the timeouts that users get.
func (cr *cellRun) configureNodes(all []*Node, network Network) error {
	cr.net = network.(*netnsNetwork)
	for _, n := range all {
		n.defaultTimeouts = true
	}
	if cr.result.configure == nil {
		return nil
	}
	return cr.result.configure(cr, all[:cr.Nodes])
}

// run makes a node unhealthy and judges the cluster. Then it heals the node, and makes the checks
// of every run.
func (cr *cellRun) run(ctx context.Context) error {
	if err := os.MkdirAll(cr.Dir, 0o700); err != nil {
		return err
	}
	if err := cr.setUp(ctx); err != nil {
		return fmt.Errorf("the cluster did not start: %w", err)
	}
	if err := cr.chooseAndPrepareVictim(ctx); err != nil {
		return fmt.Errorf("the cell could not be set up: %w", err)
	}
	if err := cr.startSurge(ctx); err != nil {
		return fmt.Errorf("the surge did not start: %w", err)
	}

	if err := cr.injectCheckAndHealUnderLoad(ctx); err != nil {
		return err
	}

	cr.stopSurge(ctx)
	cr.restartAndAudit(ctx)
	if len(cr.surges) > 0 {
		cr.checkSurgeCalls(cr.noFailureWindow[0], cr.noFailureWindow[1])
	}

	cr.tearDown()
	cr.Faults = nil // injectCheckAndHealUnderLoad has checked that the fault had an effect
	cr.checkResults(ctx)
	if cr.ForceOverlap {
		cr.result.addNote("%d entries overlapped", cr.report.OverlappingEntries)
	}
	cr.result.Wrong = append(cr.result.Wrong, cr.report.Reasons...)
	if !cr.report.Pass && len(cr.report.Reasons) == 0 {
		cr.result.addFailure("%s", cr.report.Verdict())
	}
	return nil
}

// chooseAndPrepareVictim picks the node that gets unhealthy.
func (cr *cellRun) chooseAndPrepareVictim(ctx context.Context) error {
	leader, err := cr.env.nodes.awaitLeader(ctx)
	if err != nil {
		return err
	}
	switch cr.result.target {
	case onLeader:
		cr.victim = leader
	case onFollower:
		cr.victim = cr.healthyFollower(leader)
	}
	if cr.result.prepare == nil {
		return nil
	}
	return cr.result.prepare(ctx, cr)
}

// healthyNodes returns the nodes that the fault does not hit.
func (cr *cellRun) healthyNodes() []*Node {
	return slices.DeleteFunc(slices.Clone(cr.env.nodes.All), func(n *Node) bool { return n == cr.victim })
}

func (cr *cellRun) healthyFollower(leader *Node) *Node {
	return slices.DeleteFunc(cr.healthyNodes(), func(n *Node) bool { return n == leader })[0]
}

// injectCheckAndHealUnderLoad injects the fault, judges the cluster and heals it, while orders are placed.
func (cr *cellRun) injectCheckAndHealUnderLoad(ctx context.Context) error {
	load, stop := context.WithCancel(ctx)
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	callers.Go(func() { cr.load.run(load, cr.Workload, cr.Clients) })
	callers.Go(func() { cr.countOverlappingEntries(load) })
	w, err := cr.startWriters(load, &callers)
	if err != nil {
		return err
	}

	cr.from = cr.history.now()
	_ = sleepCtx(ctx, time.Second) // the fault meets open connections
	before, err := cr.status(ctx)
	if err != nil {
		return err
	}

	heal, err := cr.result.inject(load, cr)
	if err != nil {
		return fmt.Errorf("the sickness could not be injected: %w", err)
	}
	checkErr := cr.checkAvailability(ctx, w, before)
	proof, err := heal()
	switch {
	case checkErr != nil || err != nil:
		return errors.Join(checkErr, err)
	case proof == "":
		cr.result.addFailure("the sickness had no effect")
	}

	cr.result.Notes = slices.Insert(cr.result.Notes, 0, proof)
	cr.to = cr.history.now()
	if err := cr.restartEndedNodes(ctx); err != nil {
		return err
	}

	// The script begins only now: more calls could help the nodes to notice the fault.
	callers.Go(func() { cr.load.runScript(load, cr.Workload) })
	cr.awaitSuccesses(ctx)
	cr.result.Successes = cr.report.Successes
	return nil
}

// restartEndedNodes starts the nodes that have ended, as a service manager would. One may still be
// shutting down.
func (cr *cellRun) restartEndedNodes(ctx context.Context) error {
	if cr.victim != nil {
		cr.victim.process().Wait(time.Second)
	}
	err := cr.env.nodes.startAll(ctx)
	if err != nil && cr.victim != nil && !cr.victim.running() {
		err = cr.env.nodes.startAll(ctx)
	}
	if err != nil {
		return fmt.Errorf("after the cure: %w", err)
	}
	return nil
}
