package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// unarchivedOrders is how many new orders are committed after the archive has taken its last
// object. Without them, the runbook might have nothing to do.
const unarchivedOrders = 20

// disasterRecovery is the end of a run with an archive: all nodes and disks are lost under load, and an
// operator follows the runbook of docs/repair/restore.md.
type disasterRecovery struct {
	*runner
	promisedIndex uint64 // by the nodes' status, just before
	restored      restoreOutput
	load          *loadGenerator // of the restored cluster. It has a history of its own, because the model knows no restore
}

// destroyAllNodes kills all nodes and deletes their disks. It must be called under load.
func (r *runner) destroyAllNodes(ctx context.Context) (*disasterRecovery, error) {
	nodes := r.env.nodes
	if err := r.awaitArchivePruning(ctx); err != nil {
		return nil, err
	}
	promised, err := nodes.awaitRestorableIndex(ctx)
	if err != nil {
		return nil, err
	}

	nodes.archive.proxy.setFault(func(*http.Request, *rand.Rand) s3Handler { return neverRespond })
	defer nodes.archive.proxy.setFault(nil)
	if err := r.awaitUnarchivedOrders(ctx); err != nil {
		return nil, err
	}

	r.load.pacer.startBurst(ctx)
	r.to = r.history.now()
	if _, err := killAllNodes(ctx, r.env, rand.New(rand.NewPCG(r.Seed, 0))); err != nil {
		return nil, err
	}

	for _, n := range nodes.allWithSpare() {
		// A node that has joined keeps its backups and its witness beside its settings.
		err = errors.Join(err, os.RemoveAll(n.dataDir()), os.RemoveAll(filepath.Join(nodes.clusterDir, n.ID, "backups")))
	}
	r.Progress("all nodes were killed under load, and their disks deleted")
	return &disasterRecovery{runner: r, promisedIndex: promised}, err
}

// awaitArchivePruning waits until the nodes have removed objects of every kind.
func (r *runner) awaitArchivePruning(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, archiveKeep+recoveryTimeout)
	defer cancel()
	var deleted map[string]int
	err := poll(ctx, func() (bool, error) {
		deleted = r.env.nodes.archive.proxy.deletionsByFolder()
		return min(deleted["bases"], deleted["files"], deleted["segments"]) > 0, nil
	})
	r.report.Archive.Removed = deleted["bases"] + deleted["files"] + deleted["segments"]
	if err != nil {
		return fmt.Errorf("the nodes have not removed old objects of every kind: %v", deleted)
	}
	return nil
}

// awaitUnarchivedOrders waits until unarchivedOrders were granted and committed. Only keys without a
// creation time count: a restored cluster refuses the others even without the runbook.
func (r *runner) awaitUnarchivedOrders(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	seen, granted, committed := len(r.history.Ops()), map[string]bool{}, 0
	err := poll(ctx, func() (bool, error) {
		for _, o := range r.history.Ops()[seen:] {
			seen++
			switch {
			case o.NS != "orders" || keyCreationTime(o.Key) != 0:
			case o.wasGranted():
				granted[o.Key] = true
			case o.Kind == Commit && o.isAcknowledgedWrite() && granted[o.Key]:
				committed++
			}
		}
		return committed >= unarchivedOrders, nil
	})
	if err != nil {
		return fmt.Errorf("only %d orders were committed in %v while the archive hung", committed, recoveryTimeout)
	}
	return nil
}

// restoreAndVerify restores the cluster, lets the callers retry every order, and checks the outcomes.
// The clients of the old cluster must have ended.
func (d *disasterRecovery) restoreAndVerify(ctx context.Context) error {
	history, err := NewHistory(filepath.Join(d.Dir, "history-restored.jsonl"))
	if err != nil {
		return err
	}
	defer history.Close()
	caller := &Caller{history: history, http: d.caller.http, timeout: callTimeout}
	d.load = &loadGenerator{caller: caller, nodes: d.env.nodes, exchange: d.runner.load.exchange}

	if err := d.restoreCluster(ctx); err != nil {
		return err
	}
	orders := ordersOf(d.history.Ops())
	if err := d.importFillsAndOpenNamespace(ctx, orders); err != nil {
		return err
	}
	if err := d.retryAllOrders(ctx, orders); err != nil {
		return err
	}

	fills, err := ReadLedger(d.ledgerPath)
	if err != nil {
		return err
	}
	d.afterRestore = checkOutcomesAfterRestore(d.history.Ops(), history.Ops(), fills, d.restored.Index)
	d.report.Archive.Retried = len(orders)
	return newStateHashChecker().awaitSameIndex(ctx, d.env.nodes, recoveryTimeout)
}

// restoreCluster restores the first node, and lets the others join.
func (d *disasterRecovery) restoreCluster(ctx context.Context) (err error) {
	nodes := d.env.nodes
	first := nodes.All[0]
	if d.restored, err = d.restoreAndCheckStateHash(ctx, first, first.dataDir(), d.promisedIndex); err != nil {
		return err
	}
	d.Progress("restored index %d from the base of index %d and %d segments: the nodes had that state, %s",
		d.restored.Index, d.restored.BaseIndex, d.restored.Segments, d.restored.StateHash)
	if err := errors.Join(nodes.start(first), nodes.awaitReady(ctx, recoveryTimeout, first)); err != nil {
		return err
	}
	for _, n := range nodes.All[1:] {
		if err := nodes.addMember(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// ordersOf returns every order that a caller has tried to place, by its key.
func ordersOf(ops []*Op) map[string]*order {
	orders := map[string]*order{}
	for _, o := range ops {
		if o.NS == "orders" && o.Kind == Reserve && orders[o.Key] == nil {
			orders[o.Key] = &order{key: o.Key, request: o.Request, alive: map[string]bool{}}
		}
	}
	return orders
}

// importFillsAndOpenNamespace imports what the exchange has filled since the restored state, and ends the hold.
func (d *disasterRecovery) importFillsAndOpenNamespace(ctx context.Context, orders map[string]*order) error {
	nodes := d.env.nodes
	ran, err := d.fillsSinceRestorePoint()
	if err != nil {
		return err
	}
	if err := d.checkHoldRefusesRetries(ctx, ran, orders); err != nil {
		return err
	}
	if !d.SkipImport {
		if err := d.importFills(ctx, ran); err != nil {
			return err
		}
		d.Progress("imported %d fills from the exchange's book; the restored cluster had refused %d of them as unknown",
			len(ran), d.report.Archive.Forgotten)
	}
	return nodes.runCLI(ctx, "ns", "open", "orders", "--reason", "all that ran is settled")
}

// fillsSinceRestorePoint returns the fills since the time that the restore has named.
func (d *disasterRecovery) fillsSinceRestorePoint() (ran []Fill, err error) {
	since := d.restored.UnknownAfter
	if since.IsZero() || since.After(d.restored.Time) {
		return nil, fmt.Errorf("the restored state ends at %v, and the operator is to look for keys from %v on",
			d.restored.Time, since)
	}
	fills, err := ReadLedger(d.ledgerPath)
	for _, f := range fills {
		if f.NS == "orders" && f.Time >= since.Add(-allowedLogTimeSkew).UnixMilli() { // the exchange's clock is not log time
			ran = append(ran, f)
		}
	}
	return ran, err
}

// checkHoldRefusesRetries repeats filled orders before the import, as impatient callers do. None may be granted.
func (d *disasterRecovery) checkHoldRefusesRetries(ctx context.Context, ran []Fill, orders map[string]*order) error {
	rng := rand.New(rand.NewPCG(d.Seed, 1<<43))
	for _, f := range ran {
		o := &Op{
			Client: auditClientID, NS: f.NS, Key: f.Key, Kind: Reserve,
			Request: orders[f.Key].request, AttemptID: newAttemptID(rng),
		}
		if err := d.load.call(ctx, rng, o); err != nil {
			return err
		}
		if o.wasGranted() {
			return fmt.Errorf("%s was filled, and the restored cluster granted it again while it was held", f.Key)
		}
		if o.Fate == FateKnown && o.Answer.Says == "held" {
			d.report.Archive.Forgotten++
		}
	}
	if d.report.Archive.Forgotten == 0 {
		return errors.New("the disaster had no effect: the restored cluster knows every fill")
	}
	return nil
}

// importFills repeats onced import until it takes all keys. It refuses those whose lease still runs.
func (d *disasterRecovery) importFills(ctx context.Context, ran []Fill) error {
	var rows strings.Builder
	for _, f := range ran {
		fmt.Fprintf(&rows, `{"key":%q,"verdict":"committed","response":%s}`+"\n", f.Key, responseForFill(f))
	}
	file := filepath.Join(d.Dir, "ran.jsonl")
	if err := os.WriteFile(file, []byte(rows.String()), 0o600); err != nil {
		return err
	}
	deadline := time.Now().Add(recoveryTimeout)
	for {
		err := d.env.nodes.runCLI(ctx, "import", "-n", "orders", "--stored", "--from", file)
		if err == nil || time.Now().After(deadline) || sleepCtx(ctx, 500*time.Millisecond) != nil {
			return err
		}
	}
}

// retryAllOrders places every order again, through gateways that do not die.
func (d *disasterRecovery) retryAllOrders(ctx context.Context, orders map[string]*order) error {
	d.Progress("the namespace is open: the callers retry all %d orders", len(orders))
	var all errgroup.Group
	all.SetLimit(24)
	rng := rand.New(rand.NewPCG(d.Seed, 1<<44))
	limit := memberChangeTimeout + time.Duration(len(orders))*10*time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, o := range orders {
		g := &simulatedGateway{
			loadGenerator: d.load, order: o, reliable: true,
			rng: rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64())),
		}
		all.Go(func() error {
			g.processOrder(ctx)
			return ctx.Err()
		})
	}
	if err := all.Wait(); err != nil {
		return fmt.Errorf("the retries have not ended after %v: %w", limit, err)
	}
	return nil
}

// checkOutcomesAfterRestore compares the last response for each order in the restored cluster with the
// exchange's ledger, and with the outcomes that were acknowledged up to the restored index.
// Check counts the orders that were filled twice.
func checkOutcomesAfterRestore(before, after []*Op, fills []Fill, restoredIndex uint64) *Findings {
	wanted := map[string]string{} // outcomes, by key
	for _, o := range before {
		if o.NS == "orders" && o.isAcknowledgedWrite() && o.Answer.Index <= restoredIndex &&
			o.Answer.Record.settled() && !o.Answer.Unreadable {
			wanted[o.Key] = o.Answer.Record.encodedOutcome()
		}
	}

	isFilled := map[string]bool{}
	for _, x := range fills {
		if wanted[x.Key] == "" {
			wanted[x.Key] = encodeOutcome("committed", "", responseForFill(x))
		}
		isFilled[x.Key] = true
	}

	f := &Findings{}
	for _, part := range groupOpsByKey(after) {
		last := part[len(part)-1]
		want, isDecided := wanted[last.Key]
		isSettled := last.Fate == FateKnown && last.Answer.Record.settled()
		switch {
		case isDecided && !isSettled:
			f.addViolation(&f.LostOutcomes, "orders/%s had the outcome %q, and after the restore: %s", last.Key, want, last)
		case isDecided && last.Answer.Record.encodedOutcome() != want:
			f.addViolation(&f.DifferingReplays, "orders/%s had the outcome %q, and after the restore: %s", last.Key, want, last)
		case isSettled && (last.Answer.Record.Status == "committed") != isFilled[last.Key]:
			f.addViolation(&f.LostOutcomes, "orders/%s is %s after the restore, and the exchange's book disagrees",
				last.Key, last.Answer.Record.Status)
		case isSettled:
		case last.Fate == FateKnown && last.Answer.Says == "expired" && keyCreationTime(last.Key) != 0:
			// A UUIDv7 from before a restore never runs. Its caller needs a new key.
		default:
			f.addViolation(nil, "orders/%s has no outcome after the restore: %s", last.Key, last)
		}
	}
	return f
}
