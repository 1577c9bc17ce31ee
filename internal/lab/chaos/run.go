// Package chaos tests real onced processes under a workload and faults. It records
// every call, and compares the answers with a model of the contract, with a ledger
// of effects and with a replay of every acknowledged outcome.
//
// These are the parts, in the order of a run. Nodes are the processes, behind a
// Network that can cut them from each other, and on disks that can fail. A workload
// makes calls through a Caller, which writes a History. A faultScheduler injects Faults,
// and each must prove that it had an effect. A ledger, in a process of its own, is
// the exchange that fills orders. Check makes the verdict.
//
// A seed controls workload and faults. Two runs with one seed make the same
// requests in the same order for each client. The cluster's answers, and their
// timing, can differ.
package chaos

import (
	"bufio"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// Config configures a run.
type Config struct {
	Binary   string        // the onced to test: a node is `Binary server`
	Program  string        // this onced-chaos: the exchange is `Program ledger`
	Nodes    int           // 1 to 9
	For      time.Duration // time of load and faults; starting, auditing and checking take longer
	AtLeast  int           // the fewest faults, however long that takes
	Faults   []*Fault
	Workload string
	Clients  int
	Seed     uint64
	Dir      string // for data, logs and history; must exist
	Command  string // the command that repeats this run, for the report

	KillBothRoles bool // the leader and a follower are killed among the first faults, however long that takes

	Release string // the onced that the nodes run at first, and are upgraded from; "": Binary

	// With faults of the archive, the run ends with a disaster.
	Weed       string // the program of SeaweedFS
	SkipImport bool   // the operator leaves out a step of the runbook, so the run must fail

	Rest        time.Duration // of each client between two steps, at most; see pacer
	Surge       Surge
	Plaintext   bool          // no TLS between nodes or with clients
	CheckWithin time.Duration // Limits.Within

	Progress func(format string, args ...any) // gets lines for people
}

// callTime is how long the cluster may take to decide a call of the workload.
const callTime = 2 * time.Second

// mostSkew is how far log time may be from the true time while one of three wall
// clocks is a day wrong.
const mostSkew = 2 * time.Second

// Run starts a cluster, a workload and faults, and judges the results. If a run
// fails, its Report has no Pass. The error means that the run itself was
// impossible. When Run returns, everything that it has started has ended.
func Run(ctx context.Context, c Config) (*Report, error) {
	r := &runner{Config: c, report: newReport(c), hashes: newHashes()}
	defer r.close()
	if err := r.open(ctx); err != nil {
		return nil, err
	}
	if err := r.startSurge(ctx); err != nil {
		return nil, err
	}

	began := time.Now()
	r.work(ctx)
	r.recordTimeline()
	r.stopSurge(ctx)
	r.report.LoadSeconds = time.Since(began).Seconds()
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}

	if r.disaster == nil {
		r.audit(ctx)
	} else if err := r.disaster.recover(ctx); err != nil {
		r.report.wrong("after the disaster: %v", err)
	}
	r.closeShop(ctx)
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}

	// The checks need no node, so end them all first, to have the processors free.
	r.end()
	r.judge(ctx)
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}
	return r.report, nil
}

// runner is one run.
type runner struct {
	Config
	report  *Report
	history *History
	caller  *Caller
	rig     *rig
	ledger  *localcluster.Process
	fills   string // the ledger's file
	load    *load
	shop    *shop      // nil unless the workload is Mixed
	surges  []*surging // none without a Surge
	hashes  *hashes
	closers []func() error
	changes [][2]int64 // see rig
	keyless [][2]int64
	from    int64 // when the load began, on the history's clock
	to      int64

	disaster     *disaster // nil: the nodes still have their disks
	afterRestore *Findings // nil: there was no restore

	adapt func(all []*Node, f Fabric) error // changes the nodes before their first start; may be nil
}

// open starts everything. close ends it, also after an error.
func (r *runner) open(ctx context.Context) (err error) {
	if r.history, err = NewHistory(filepath.Join(r.Dir, "history.jsonl")); err != nil {
		return err
	}
	if err := writePID(r.Dir); err != nil {
		return err
	}
	r.caller = NewCaller(r.history, callTime)

	all, fabric, err := r.build()
	if err != nil {
		return err
	}
	if r.adapt != nil {
		if err := r.adapt(all, fabric); err != nil {
			return err
		}
	}
	if r.Surge.Rate > 0 {
		if err := r.prepareForSurge(all); err != nil {
			return err
		}
	}

	all[0].trustedBy(r.caller.http)
	nodes := newNodes(r.Binary, r.Dir, all[:r.Nodes], all[r.Nodes])
	if f, ok := fabric.(*netns); ok {
		f.enter(nodes.http)
	}
	r.rig = &rig{nodes: nodes, fabric: fabric, history: r.history, dir: r.Dir}

	if has(r.Faults, keyFiles) {
		if err := r.rig.giveKeyFiles(); err != nil {
			return err
		}
	}
	if has(r.Faults, archive) {
		if err := r.startArchive(ctx); err != nil {
			return err
		}
	}
	for _, n := range nodes.All {
		n.release = r.Release
	}

	exchange, err := r.startLedger(ctx)
	if err != nil {
		return err
	}
	if err := nodes.startAll(ctx); err != nil {
		return err
	}
	for _, p := range policies {
		if err := nodes.put(ctx, nodes.All[0], "/v1/namespaces/"+p.Name, p.json()); err != nil {
			return err
		}
	}

	r.load = &load{
		caller: r.caller, nodes: nodes, exchange: exchange,
		seed: r.Seed, slots: newSlots(r.Seed), pace: newPace(r.Rest),
	}
	r.load.plainKeys = has(r.Faults, archive)
	if r.Workload == Mixed {
		if r.shop, err = r.newShop(); err != nil {
			return err
		}
	}
	if has(r.Faults, archive) && has(r.Faults, keyFiles) { // so that even a short run rotates the key
		_, err = r.rig.rotate(ctx, rand.New(rand.NewPCG(r.Seed, 0)))
	}
	return err
}

// build creates the network and the disks that the faults need. The last node is
// the guest.
func (r *runner) build() ([]*Node, Fabric, error) {
	for _, special := range []need{clocks, archive} {
		if !has(r.Faults, special) {
			continue
		}
		if tagged, err := hasMovableClock(r.Binary); err != nil || !tagged {
			return nil, nil, errors.Join(err, fmt.Errorf("faults %s need an onced that was built with -tags chaos",
				namesWith(r.Faults, special)))
		}
	}
	if has(r.Faults, certificates) && r.Plaintext {
		return nil, nil, fmt.Errorf("faults %s need TLS: leave out --plaintext", namesWith(r.Faults, certificates))
	}
	for _, f := range r.Faults {
		if f.Root && os.Geteuid() != 0 {
			return nil, nil, fmt.Errorf("fault %s needs root", f.Name)
		}
	}

	var all []*Node
	var fabric Fabric
	var err error
	if has(r.Faults, namespaces) {
		var f *netns
		if f, err = newNetns(r.Nodes + 1); err != nil {
			return nil, nil, err
		}
		f.enter(r.caller.http)
		all, fabric = f.members(r.Dir), f
		r.closers = append(r.closers, f.Close)
	} else if all, err = loopback(r.Nodes+1, r.Dir); err != nil {
		return nil, nil, err
	}

	if !r.Plaintext {
		if err := certify(r.Binary, filepath.Join(r.Dir, "cluster"), all); err != nil {
			return nil, nil, err
		}
	}
	if fabric == nil {
		if fabric, err = newProxies(all); err != nil {
			return nil, nil, err
		}
		r.closers = append(r.closers, fabric.Close)
	}

	if has(r.Faults, disks) {
		for _, n := range all[:r.Nodes] {
			if n.disk, err = newDisk(filepath.Join(r.Dir, n.ID+".img"), n.Dir); err != nil {
				return nil, nil, err
			}
			r.closers = append(r.closers, n.disk.remove)
		}
	}
	return all, fabric, nil
}

// startLedger starts the exchange and waits until it has printed its address.
func (r *runner) startLedger(ctx context.Context) (*exchange, error) {
	r.fills = filepath.Join(r.Dir, "ledger.jsonl")
	log := filepath.Join(r.Dir, "ledger.log")
	var err error
	if r.ledger, err = startProcess(log, nil, r.Program, "ledger", "--file", r.fills); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	address := ""
	err = poll(ctx, func() (bool, error) {
		if !r.ledger.Running() {
			return false, errors.New("the exchange ended: see " + log)
		}
		f, err := os.Open(log)
		if err != nil {
			return false, err
		}
		defer f.Close()
		line, err := bufio.NewReader(f).ReadString('\n')
		address = strings.TrimSpace(strings.TrimPrefix(line, "listening on "))
		return err == nil, nil
	})
	return newExchange(address), err
}

// work runs clients and faults for the time of the run.
func (r *runner) work(ctx context.Context) {
	load, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	all.Add(2)
	go func() { defer all.Done(); r.load.run(load, r.Workload, r.Clients) }()
	go func() { defer all.Done(); r.hashes.watch(load, r.rig.nodes, max(r.Rest, 100*time.Millisecond)) }()
	for i, n := range r.rig.nodes.All {
		all.Go(func() { r.load.placeOrdersAt(load, n, r.Clients+i) })
	}

	admin := &administrator{
		nodes: r.rig.nodes,
		rng:   rand.New(rand.NewPCG(r.Seed, 1<<41)),
		rest:  max(r.Rest/8, 20*time.Millisecond),
	}
	if r.Workload == Mixed {
		all.Go(func() { admin.run(load) })
		all.Go(func() { r.shop.run(load, max(r.Rest/8, 20*time.Millisecond)) })
	}

	rng := rand.New(rand.NewPCG(r.Seed, 0))
	m := &nemesis{
		rig: r.rig, faults: r.Faults, rng: rng, progress: r.Progress, pace: r.load.pace,
		after: func(ctx context.Context) error {
			slow := r.awaitSurgeRecovery(ctx)
			_, err := audit(ctx, r.caller, r.rig.nodes.All, rng, 20)
			return errors.Join(slow, err, r.drill(ctx))
		},
	}
	if r.Release != "" {
		m.steps = upgradeSteps(r.rig.nodes.All)
	}
	if r.KillBothRoles {
		m.steps = slices.Concat(killsOfBothRoles, m.steps)
	}

	r.from = r.history.now()
	r.report.Faults = m.run(ctx, r.For, r.AtLeast)
	r.changes, r.keyless = r.rig.changes, r.rig.keyless
	// Calls that are under way after the last fault may still get an answer.
	_ = pause(ctx, time.Second)
	r.to = r.history.now()

	// After a fault that has failed the run, the disks stay as evidence.
	troubled := slices.ContainsFunc(r.report.Faults, func(i *Injected) bool { return i.Trouble != "" })
	if has(r.Faults, archive) && !troubled {
		var err error
		if r.disaster, err = r.loseEverything(ctx); err != nil {
			r.report.wrong("the disaster: %v", err)
		}
	}

	stop()
	all.Wait()
	if r.report.AdminRounds = admin.rounds; r.Workload == Mixed {
		r.Progress("policies were changed, a response redacted, and a namespace held and opened in %d rounds", admin.rounds)
	}
	for _, why := range admin.wrong {
		r.report.wrong("administration: %s", why)
	}

	for _, i := range r.report.Faults {
		if w := r.history.firstAckAfter(i.struck); w > 0 && i.struck > 0 {
			i.WriteMs = (w - i.struck) / int64(time.Millisecond)
		}
	}
}

// recordTimeline adds to the report what happened when, and which faults did not happen.
func (r *runner) recordTimeline() {
	var members []string
	for _, n := range r.rig.nodes.All {
		members = append(members, n.ID)
	}
	r.report.timeline = newTimeline(period{r.from, r.to}, members, r.report.Faults, r.history.Ops())
	r.report.NotReached = kindsNotReached(r.Faults, r.report.Faults)

	if r.Nodes >= 3 { // with fewer, any fault may take the majority away
		with, without := r.report.timeline.longestPauses()
		r.report.MajorityGapMs, r.report.NoMajorityGapMs = with.Milliseconds(), without.Milliseconds()
	}
}

// audit asks every node for every outcome, before and after a restart of all nodes,
// and compares their states.
func (r *runner) audit(ctx context.Context) {
	trouble := func(err error) bool {
		if err != nil {
			r.report.wrong("%v", err)
		}
		return err != nil
	}
	if trouble(r.rig.nodes.checkAllRunning()) {
		return
	}

	rng := rand.New(rand.NewPCG(r.Seed, 1<<40))
	r.Progress("load is over after %d calls: all nodes are stopped and started, and every acknowledged outcome asked of each",
		len(r.history.Ops()))
	if trouble(r.hashes.converge(ctx, r.rig.nodes)) {
		return
	}

	for _, n := range r.rig.nodes.All {
		if trouble(n.stop(ctx)) {
			return
		}
	}
	if trouble(r.rig.nodes.startAll(ctx)) {
		return
	}

	began := time.Now()
	n, err := audit(ctx, r.caller, r.rig.nodes.All, rng, 0)
	trouble(err)
	r.report.Audited, r.report.AuditSeconds = n, time.Since(began).Seconds()
	trouble(r.hashes.converge(ctx, r.rig.nodes))
	trouble(r.auditSurge(ctx))
	if n == 0 && r.Workload != "" {
		r.report.wrong("no outcome was acknowledged in the whole run")
	}
}

// judge compares all results with the contract.
func (r *runner) judge(ctx context.Context) {
	began := time.Now()
	r.Progress("checking %d calls", len(r.history.Ops()))
	fills, err := ReadLedger(r.fills)
	if err != nil {
		r.report.wrong("the exchange's book: %v", err)
	}
	f := Check(ctx, r.history.Ops(), fills, Limits{Within: r.CheckWithin, Progress: r.Progress})
	r.report.take(f)

	if after := r.afterRestore; after != nil {
		r.report.LostOutcomes += after.LostOutcomes
		r.report.DifferingReplays += after.DifferingReplays
		r.report.Reasons = append(r.report.Reasons, after.Reasons...)
	}
	if err := checkUnreadable(r.history.Ops(), r.keyless); err != nil {
		r.report.wrong("%v", err)
	}

	r.report.Fills = len(fills)
	r.report.CheckSeconds = time.Since(began).Seconds()
	r.report.LongestGapMs = r.history.longestGap(r.from, r.to).Milliseconds()
	for _, c := range r.changes {
		r.report.ChangeGapMs = max(r.report.ChangeGapMs, r.history.longestGap(c[0], c[1]).Milliseconds())
	}
	if r.report.Changes = len(r.changes); len(r.changes) > 0 {
		r.Progress("while members came and went, %d times, no more than %d ms passed without an acknowledged write",
			r.report.Changes, r.report.ChangeGapMs)
	}

	r.report.WorstSkewMs = r.history.worstSkew().Milliseconds()
	if r.report.WorstSkewMs > mostSkew.Milliseconds() {
		r.report.wrong("log time was %d ms from the true time, more than %v", r.report.WorstSkewMs, mostSkew)
	}

	compared, differ := r.hashes.compared()
	r.report.Hashes = compared
	for _, d := range differ {
		r.report.wrong("diverged: %s", d)
	}

	for _, i := range r.report.Faults {
		if i.Trouble != "" {
			r.report.wrong("fault %s on %s at %.1f s: %s", i.Name, i.Target, i.At, i.Trouble)
		}
	}
	if n := len(r.report.Faults); len(r.Faults) > 0 && n < max(1, r.AtLeast) {
		r.report.wrong("%d faults were injected, and at least %d wanted", n, max(1, r.AtLeast))
	}

	r.report.conclude()
	if len(f.Unexplained) > 0 {
		if err := draw(ctx, filepath.Join(r.Dir, "linearizability.html"), f.Unexplained[0]); err != nil {
			r.report.Reasons = append(r.report.Reasons, "no picture: "+err.Error())
		}
	}
}

// close ends everything that open has started.
func (r *runner) close() {
	r.end()
	if r.history != nil {
		if err := r.history.Close(); err != nil {
			r.Progress("%s", fmt.Sprintf("history: %v", err))
		}
	}
}

// end ends all processes, and removes networks and disks.
func (r *runner) end() {
	for _, s := range r.surges {
		s.Close()
	}
	if r.rig != nil {
		_ = r.rig.fabric.Heal()
		r.rig.nodes.killAll()
		r.rig = nil
	}
	if r.ledger != nil {
		r.ledger.Kill()
		r.ledger = nil
	}
	if r.caller != nil {
		r.caller.Close()
	}
	for i := len(r.closers) - 1; i >= 0; i-- {
		if err := r.closers[i](); err != nil {
			r.Progress("cleaning up: %v", err)
		}
	}
	r.closers = nil
}

// settingOf returns a build setting of a Go program, such as "vcs.revision" or
// "-tags", or "".
func settingOf(program, name string) (string, error) {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(info.Settings, func(s debug.BuildSetting) bool { return s.Key == name })
	if i < 0 {
		return "", nil
	}
	return info.Settings[i].Value, nil
}

// hasMovableClock reports whether a program was built with the tag chaos. Such
// nodes read their wall clock from a file, and can trace their state hashes.
func hasMovableClock(program string) (bool, error) {
	tags, err := settingOf(program, "-tags")
	return slices.Contains(strings.Split(tags, ","), "chaos"), err
}

// commitOf returns the commit that a program was built from.
func commitOf(program string) string {
	commit, err := settingOf(program, "vcs.revision")
	if err != nil || len(commit) < 12 {
		return "unknown"
	}
	return commit[:12]
}
