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

	ForceOverlap bool // the nodes let entries overlap as distant ones do, although no link is delayed

	Release string // the onced that the nodes run at first, and are upgraded from; "": Binary

	// With faults of the archive, the run ends with a disaster.
	Weed       string // the program of SeaweedFS
	SkipImport bool   // the operator leaves out a step of the runbook, so the run must fail

	Rest        time.Duration // of each client between two steps, at most; see pacer
	LinkDelay   time.Duration // of every link between nodes, in each direction; see ValidateLinkDelay
	Surge       Surge
	Plaintext   bool          // no TLS between nodes or with clients
	CheckWithin time.Duration // Limits.Within

	Progress func(format string, args ...any) // gets lines for people
}

// callTimeout is how long the cluster may take to decide a call of the workload.
const callTimeout = 2 * time.Second

// allowedLogTimeSkew is how far log time may be from the true time while one of three wall
// clocks is a day wrong.
const allowedLogTimeSkew = 2 * time.Second

// Run starts a cluster, a workload and faults, and judges the results. If a run
// fails, its Report has no Pass. The error means that the run itself was
// impossible. When Run returns, everything that it has started has ended.
func Run(ctx context.Context, c Config) (*Report, error) {
	if err := c.ValidateLinkDelay(); err != nil {
		return nil, err
	}

	r := &runner{Config: c, report: newReport(c), hashes: newStateHashChecker()}
	defer r.close()
	if err := r.setUp(ctx); err != nil {
		return nil, err
	}
	if err := r.startSurge(ctx); err != nil {
		return nil, err
	}

	began := time.Now()
	r.runLoadAndFaults(ctx)
	r.recordTimeline()
	r.stopSurge(ctx)
	r.report.LoadSeconds = time.Since(began).Seconds()
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}

	if r.disaster == nil {
		r.restartAndAudit(ctx)
	} else if err := r.disaster.restoreAndVerify(ctx); err != nil {
		r.report.addFailure("after the disaster: %v", err)
	}
	r.repeatOldestKeptOrders(ctx)
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}

	// The checks need no node, so end them all first, to have the processors free.
	r.tearDown()
	r.checkResults(ctx)
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}
	return r.report, nil
}

// runner is one run.
type runner struct {
	Config
	report         *Report
	history        *History
	caller         *Caller
	env            *faultEnv
	ledger         *localcluster.Process
	ledgerPath     string // the ledger's file
	load           *loadGenerator
	keepForever    *keepForeverClient // nil unless the workload is Mixed
	admin          *administrator     // the same
	surges         []*surgeLoad       // none without a Surge
	hashes         *stateHashChecker
	overlaps       overlapCounter
	closers        []func() error
	memberChanges  [][2]int64 // see faultEnv
	keylessPeriods [][2]int64
	from           int64 // when the load began, on the history's clock
	to             int64

	disaster     *disasterRecovery // nil: the nodes still have their disks
	afterRestore *Findings         // nil: there was no restore

	beforeFirstStart func(all []*Node, f Network) error // changes the nodes before their first start; may be nil
}

// setUp starts everything. close ends it, also after an error.
func (r *runner) setUp(ctx context.Context) (err error) {
	if r.history, err = NewHistory(filepath.Join(r.Dir, "history.jsonl")); err != nil {
		return err
	}
	if err := writePID(r.Dir); err != nil {
		return err
	}
	r.caller = NewCaller(r.history, callTimeout)

	all, network, err := r.buildNetworkAndDisks()
	if err != nil {
		return err
	}
	if r.beforeFirstStart != nil {
		if err := r.beforeFirstStart(all, network); err != nil {
			return err
		}
	}
	if r.Surge.Rate > 0 {
		if err := r.prepareForSurge(all); err != nil {
			return err
		}
	}

	all[0].addRootCATo(r.caller.http)
	nodes := newNodes(r.Binary, r.Dir, all[:r.Nodes], all[r.Nodes])
	if nn, ok := network.(*netnsNetwork); ok {
		nn.useClientNamespace(nodes.http)
	}
	r.env = &faultEnv{nodes: nodes, network: network, history: r.history, dir: r.Dir}

	if anyFaultNeeds(r.Faults, needsKeyFiles) {
		if err := r.env.createKeyFiles(); err != nil {
			return err
		}
	}
	if anyFaultNeeds(r.Faults, needsArchive) {
		if err := r.startArchive(ctx); err != nil {
			return err
		}
	}
	for _, n := range nodes.All {
		n.releaseBinary = r.Release
	}
	if r.ForceOverlap {
		nodes.feignedRoundTrip = forcedRoundTrip
	}

	exchange, err := r.startLedger(ctx)
	if err != nil {
		return err
	}
	if err := nodes.startAll(ctx); err != nil {
		return err
	}
	for _, p := range policies {
		if err := nodes.httpPut(ctx, nodes.All[0], "/v1/namespaces/"+p.Name, p.json()); err != nil {
			return err
		}
	}

	r.load = &loadGenerator{
		caller: r.caller, nodes: nodes, exchange: exchange,
		seed: r.Seed, keys: newKeyPool(r.Seed), pacer: newPacer(r.Rest),
	}
	r.load.plainKeys = anyFaultNeeds(r.Faults, needsArchive)
	if r.Workload == Mixed {
		if r.keepForever, err = r.newKeepForeverClient(); err != nil {
			return err
		}
	}
	// Even a short run must rotate the key.
	if anyFaultNeeds(r.Faults, needsArchive) && anyFaultNeeds(r.Faults, needsKeyFiles) {
		_, err = r.env.rotateEncryptionKey(ctx, rand.New(rand.NewPCG(r.Seed, 0)))
	}
	return err
}

// buildNetworkAndDisks creates the network and the disks that the faults need. The last node is
// the spare node.
func (r *runner) buildNetworkAndDisks() ([]*Node, Network, error) {
	for _, special := range []faultRequirement{needsMovableClock, needsArchive} {
		if !anyFaultNeeds(r.Faults, special) {
			continue
		}
		if tagged, err := isBuiltWithChaosTag(r.Binary); err != nil || !tagged {
			return nil, nil, errors.Join(err, fmt.Errorf("faults %s need an onced that was built with -tags chaos",
				namesOfFaultsNeeding(r.Faults, special)))
		}
	}
	if r.ForceOverlap {
		if tagged, err := isBuiltWithChaosTag(r.Binary); err != nil || !tagged {
			return nil, nil, errors.Join(err, errors.New("--force-overlap needs an onced that was built with -tags chaos"))
		}
	}
	if anyFaultNeeds(r.Faults, needsTLS) && r.Plaintext {
		return nil, nil, fmt.Errorf("faults %s need TLS: leave out --plaintext", namesOfFaultsNeeding(r.Faults, needsTLS))
	}
	for _, f := range r.Faults {
		if f.Root && os.Geteuid() != 0 {
			return nil, nil, fmt.Errorf("fault %s needs root", f.Name)
		}
	}

	var all []*Node
	var network Network
	var err error
	if anyFaultNeeds(r.Faults, needsNetns) {
		var nn *netnsNetwork
		if nn, err = newNetnsNetwork(r.Nodes + 1); err != nil {
			return nil, nil, err
		}
		nn.useClientNamespace(r.caller.http)
		all, network = nn.newNodes(r.Dir), nn
		r.closers = append(r.closers, nn.Close)
	} else if all, err = newLoopbackNodes(r.Nodes+1, r.Dir); err != nil {
		return nil, nil, err
	}

	if !r.Plaintext {
		if err := issueCertificates(r.Binary, filepath.Join(r.Dir, "cluster"), all); err != nil {
			return nil, nil, err
		}
	}
	if anyFaultNeeds(r.Faults, needsFarNode) {
		if err := r.placeThirdNodeFarAway(all); err != nil {
			return nil, nil, err
		}
	}
	if network == nil {
		if network, err = newProxyNetwork(all, r.LinkDelay); err != nil {
			return nil, nil, err
		}
		r.closers = append(r.closers, network.Close)
	}

	if anyFaultNeeds(r.Faults, needsDisks) {
		for _, n := range all[:r.Nodes] {
			if n.disk, err = newLoopDisk(filepath.Join(r.Dir, n.ID+".img"), n.Dir); err != nil {
				return nil, nil, err
			}
			r.closers = append(r.closers, n.disk.remove)
		}
	}
	return all, network, nil
}

// startLedger starts the exchange and waits until it has printed its address.
func (r *runner) startLedger(ctx context.Context) (*exchangeClient, error) {
	r.ledgerPath = filepath.Join(r.Dir, "ledger.jsonl")
	log := filepath.Join(r.Dir, "ledger.log")
	var err error
	if r.ledger, err = startProcess(log, nil, r.Program, "ledger", "--file", r.ledgerPath); err != nil {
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
	return newExchangeClient(address), err
}

// runLoadAndFaults runs clients and faults for the time of the run.
func (r *runner) runLoadAndFaults(ctx context.Context) {
	load, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	all.Add(2)
	go func() { defer all.Done(); r.load.run(load, r.Workload, r.Clients) }()
	go func() { defer all.Done(); r.hashes.watch(load, r.env.nodes, max(r.Rest, 100*time.Millisecond)) }()
	for i, n := range r.env.nodes.All {
		all.Go(func() { r.load.placeOrdersThroughNode(load, n, r.Clients+i) })
	}
	if anyFaultNeeds(r.Faults, needsFarNode) {
		all.Go(func() { r.load.placeOrdersAtSteadyRate(load, r.env.nodes.All[0], r.Clients+r.Nodes) })
	}
	all.Go(func() { r.load.runScript(load, r.Workload) })
	all.Go(func() { r.countOverlappingEntries(load) })

	if r.Workload == Mixed {
		r.admin = &administrator{
			nodes:        r.env.nodes,
			rng:          rand.New(rand.NewPCG(r.Seed, 1<<41)),
			callInterval: max(r.Rest/8, 20*time.Millisecond),
		}
		all.Go(func() { r.admin.run(load) })
		all.Go(func() { r.keepForever.run(load, max(r.Rest/8, 20*time.Millisecond)) })
	}

	rng := rand.New(rand.NewPCG(r.Seed, 0))
	s := &faultScheduler{
		faultEnv: r.env, faults: r.Faults, rng: rng, progress: r.Progress, pacer: r.load.pacer,
		afterFault: func(ctx context.Context) error {
			slow := r.awaitSurgeRecovery(ctx)
			_, err := replayOutcomesAtAllNodes(ctx, r.caller, r.env.nodes.All, rng, 20)
			return errors.Join(slow, err, r.rehearseRestore(ctx))
		},
	}
	if r.Release != "" {
		s.fixedSteps = upgradeSteps(r.env.nodes.All)
	}
	if r.KillBothRoles {
		s.fixedSteps = slices.Concat(followerAndLeaderKills, s.fixedSteps)
	}

	r.from = r.history.now()
	r.report.Faults = s.run(ctx, r.For, r.AtLeast)
	r.memberChanges, r.keylessPeriods = r.env.memberChanges, r.env.keylessPeriods
	// Calls that are under way after the last fault may still get an answer.
	_ = sleepCtx(ctx, time.Second)
	troubled := slices.ContainsFunc(r.report.Faults, func(i *InjectedFault) bool { return i.Trouble != "" })
	if !troubled {
		r.awaitSuccesses(ctx)
	}
	r.to = r.history.now()

	// After a fault that has failed the run, the disks stay as evidence.
	if anyFaultNeeds(r.Faults, needsArchive) && !troubled {
		var err error
		if r.disaster, err = r.destroyAllNodes(ctx); err != nil {
			r.report.addFailure("the disaster: %v", err)
		}
	}

	stop()
	all.Wait()
	if r.admin != nil {
		r.report.AdminRounds = int(r.admin.rounds.Load())
		r.Progress("policies were changed, a response redacted, and a namespace held and opened in %d rounds", r.report.AdminRounds)
		for _, why := range r.admin.violations {
			r.report.addFailure("administration: %s", why)
		}
	}

	for _, i := range r.report.Faults {
		if w := r.history.firstAckAfter(i.effectiveAt); w > 0 && i.effectiveAt > 0 {
			i.WriteMs = (w - i.effectiveAt) / int64(time.Millisecond)
		}
	}
}

// recordTimeline adds to the report what happened when, and which faults did not happen.
func (r *runner) recordTimeline() {
	var members []string
	for _, n := range r.env.nodes.All {
		members = append(members, n.ID)
	}
	r.report.timeline = newTimeline(period{r.from, r.to}, members, r.report.Faults, r.history.Ops())
	r.report.NotReached = faultKindsNotInjected(r.Faults, r.report.Faults)

	if r.Nodes >= 3 { // with fewer, any fault may take the majority away
		with, without := r.report.timeline.longestPauseWithoutAndWithOutage()
		r.report.MajorityGapMs, r.report.NoMajorityGapMs = with.Milliseconds(), without.Milliseconds()
	}
}

// restartAndAudit asks every node for every outcome, before and after a restart of all nodes,
// and compares their states.
func (r *runner) restartAndAudit(ctx context.Context) {
	trouble := func(err error) bool {
		if err != nil {
			r.report.addFailure("%v", err)
		}
		return err != nil
	}
	if trouble(r.env.nodes.checkAllRunning()) {
		return
	}

	rng := rand.New(rand.NewPCG(r.Seed, 1<<40))
	r.Progress("load is over after %d calls: all nodes are stopped and started, and every acknowledged outcome asked of each",
		len(r.history.Ops()))
	if trouble(r.hashes.awaitSameIndex(ctx, r.env.nodes, recoveryTimeout)) {
		return
	}

	for _, n := range r.env.nodes.All {
		if trouble(n.stop(ctx)) {
			return
		}
	}
	if trouble(r.env.nodes.startAll(ctx)) {
		return
	}

	began := time.Now()
	n, err := replayOutcomesAtAllNodes(ctx, r.caller, r.env.nodes.All, rng, 0)
	trouble(err)
	r.report.Audited, r.report.AuditSeconds = n, time.Since(began).Seconds()
	trouble(r.hashes.awaitSameIndex(ctx, r.env.nodes, recoveryTimeout+r.timeToCountReplaysFromAfar(n)))
	trouble(r.auditSurge(ctx))
	if n == 0 && r.Workload != "" {
		r.report.addFailure("no outcome was acknowledged in the whole run")
	}
}

// checkResults compares all results with the contract.
func (r *runner) checkResults(ctx context.Context) {
	began := time.Now()
	r.Progress("checking %d calls", len(r.history.Ops()))
	fills, err := ReadLedger(r.ledgerPath)
	if err != nil {
		r.report.addFailure("the exchange's book: %v", err)
	}
	f := Check(ctx, r.history.Ops(), fills, CheckLimits{Within: r.CheckWithin, Progress: r.Progress})
	r.report.addFindings(f)

	if after := r.afterRestore; after != nil {
		r.report.LostOutcomes += after.LostOutcomes
		r.report.DifferingReplays += after.DifferingReplays
		r.report.Reasons = append(r.report.Reasons, after.Reasons...)
	}
	if err := checkUnreadableOnlyWhileKeyless(r.history.Ops(), r.keylessPeriods); err != nil {
		r.report.addFailure("%v", err)
	}
	r.checkLinkDelay()
	r.checkOverlap()

	r.report.Fills = len(fills)
	r.report.CheckSeconds = time.Since(began).Seconds()
	r.report.LongestGapMs = r.history.longestTimeWithoutAck(r.from, r.to).Milliseconds()
	for _, c := range r.memberChanges {
		r.report.ChangeGapMs = max(r.report.ChangeGapMs, r.history.longestTimeWithoutAck(c[0], c[1]).Milliseconds())
	}
	if r.report.Changes = len(r.memberChanges); len(r.memberChanges) > 0 {
		r.Progress("while members came and went, %d times, no more than %d ms passed without an acknowledged write",
			r.report.Changes, r.report.ChangeGapMs)
	}

	r.report.WorstSkewMs = r.history.maxLogTimeSkew().Milliseconds()
	if r.report.WorstSkewMs > allowedLogTimeSkew.Milliseconds() {
		r.report.addFailure("log time was %d ms from the true time, more than %v", r.report.WorstSkewMs, allowedLogTimeSkew)
	}

	compared, differ := r.hashes.countAndMismatches()
	r.report.Hashes = compared
	for _, d := range differ {
		r.report.addFailure("diverged: %s", d)
	}

	for _, i := range r.report.Faults {
		if i.Trouble != "" {
			r.report.addFailure("fault %s on %s at %.1f s: %s", i.Name, i.Target, i.At, i.Trouble)
		}
	}
	if n := len(r.report.Faults); len(r.Faults) > 0 && n < max(1, r.AtLeast) {
		r.report.addFailure("%d faults were injected, and at least %d wanted", n, max(1, r.AtLeast))
	}

	r.report.decidePass()
	if len(f.Unexplained) > 0 {
		if err := drawKeyHistory(ctx, filepath.Join(r.Dir, "linearizability.html"), f.Unexplained[0]); err != nil {
			r.report.Reasons = append(r.report.Reasons, "no picture: "+err.Error())
		}
	}
}

// close ends everything that setUp has started.
func (r *runner) close() {
	r.tearDown()
	if r.history != nil {
		if err := r.history.Close(); err != nil {
			r.Progress("%s", fmt.Sprintf("history: %v", err))
		}
	}
}

// tearDown ends all processes, and removes networks and disks.
func (r *runner) tearDown() {
	for _, s := range r.surges {
		s.Close()
	}
	if r.env != nil {
		_ = r.env.network.Heal()
		r.env.nodes.killAll()
		r.env = nil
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

// buildSettingOf returns a build setting of a Go program, such as "vcs.revision" or
// "-tags", or "".
func buildSettingOf(program, name string) (string, error) {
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

// isBuiltWithChaosTag reports whether a program was built with the tag chaos. Such
// nodes read their wall clock from a file, and can trace their state hashes.
func isBuiltWithChaosTag(program string) (bool, error) {
	tags, err := buildSettingOf(program, "-tags")
	return slices.Contains(strings.Split(tags, ","), "chaos"), err
}

// buildCommitOf returns the commit that a program was built from.
func buildCommitOf(program string) string {
	commit, err := buildSettingOf(program, "vcs.revision")
	if err != nil || len(commit) < 12 {
		return "unknown"
	}
	return commit[:12]
}
