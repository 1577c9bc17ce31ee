package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/table"
)

// duplicateCallers repeat old keys at once, as a consumer does that reads yesterday's topic again.
const duplicateCallers = 256

// measureByRecordCount measures what depends on the number of a node's records, and not on their bytes. It does
// not wait for the check of the records, which follows the key filter and takes several times as long.
func (r *runner) measureByRecordCount(ctx context.Context) error {
	b, err := r.prepareBulkState(ctx, "thin", true, r.thinRecords)
	if err != nil {
		return err
	}
	c, err := r.planClusterWithState(b, r.Onced, 1)
	if err != nil {
		return err
	}
	n := c.Members[0]
	if err := c.Start(ctx, n); err != nil {
		return err
	}

	start, err := r.restartUnderLoad(ctx, c, b)
	if err != nil {
		return err
	}
	r.logf("count: ready after %.1f s, then %.0f a second", start.ready.Seconds(), start.first.rate())
	built, err := awaitLogged(ctx, n, filterBuilt)
	if err != nil {
		return err
	}
	r.logf("count: the key filter is built")

	var pairs pairedTurns
	var duplicateTurns []turnResult
	var besideRatios []float64
	for range r.Rounds {
		empty, err := r.pauseAndMeasureEmpty(ctx, c, r.turnLength/2)
		if err != nil {
			return err
		}
		old, err := c.measureTurn(ctx, b.callNewKey, r.warmup, endAfter(r.turnLength/2))
		if err != nil {
			return err
		}
		pairs.add(r, old, empty)

		beside, duplicates, err := r.measureBesideDuplicates(ctx, c, b)
		if err != nil {
			return err
		}
		r.logf("count: %.0f a second beside %.0f duplicates", beside.rate(), duplicates.rate())
		duplicateTurns = append(duplicateTurns, duplicates)
		besideRatios = append(besideRatios, beside.rate()/old.rate())
	}

	last := duplicateTurns[len(duplicateTurns)-1].last
	records, state := last.sum("onced_records"), last.sum("onced_state_bytes")
	r.table.add("records", records, whole, "")
	r.table.add("state on the disk", state/1e6, megabytes, fmt.Sprintf("%.0f bytes a record", state/records))
	pairs.report(&r.table)

	r.table.add("restart under load, kill -9 to ready", start.ready.Seconds(), seconds, "once")
	r.table.add("new keys in the first minute after that, against later",
		start.first.rate()/medianOf(pairs.old, turnResult.rate), times,
		fmt.Sprintf("once; %s, p99 %s",
			withUnit(start.first.rate(), perSecond), withUnit(start.first.p99(), milliseconds)))
	r.table.add("kill -9 until the key filter is built", built.Sub(start.killed).Seconds(), seconds,
		"once; under load in the first minute")

	r.table.add("new keys beside old duplicates, against without", table.Median(besideRatios), times,
		"rounds: "+table.Range(besideRatios))
	r.table.add("those duplicates", medianOf(duplicateTurns, turnResult.rate), perSecond,
		fmt.Sprintf("%d callers; p99 %s",
			duplicateCallers, withUnit(medianOf(duplicateTurns, turnResult.p99), milliseconds)))
	return r.reportMemory(c)
}

// coldStart is what callers noticed of a restart.
type coldStart struct {
	killed time.Time
	ready  time.Duration
	first  turnResult // the time after it was ready
}

// restartUnderLoad kills the node while callers saturate it, and starts it with nothing of its
// data in the system's cache. Calls may fail only while it is away.
func (r *runner) restartUnderLoad(ctx context.Context, c *cluster, b *bulkState) (start coldStart, err error) {
	n := c.Members[0]
	var after timeSpan
	calls, err := c.runUnderLoad(ctx, bench.Load{Clients: saturatingClients}, b.callNewKey, func(ctx context.Context) error {
		if err := pause(ctx, r.turnLength); err != nil {
			return err
		}

		n.Kill()
		if err := errors.Join(os.Remove(n.Log), localcluster.DropCache(n.Data)); err != nil {
			return err
		}
		start.killed = time.Now()
		if err := c.Start(ctx, n); err != nil {
			return err
		}
		after = timeSpan{time.Now(), time.Now().Add(6 * r.turnLength)}
		return pause(ctx, 6*r.turnLength)
	})
	if err != nil {
		return start, err
	}

	calls.all = slices.DeleteFunc(calls.all, func(one timedCall) bool { return one.began.Before(after.from) })
	start.ready = after.from.Sub(start.killed)
	start.first.took = after.to.Sub(after.from)
	err = errors.Join(calls.firstFailure(), start.first.addCalls(calls, after))
	return start, err
}

// measureBesideDuplicates measures new keys beside duplicates of records that are not in the system's cache.
func (r *runner) measureBesideDuplicates(
	ctx context.Context, c *cluster, b *bulkState,
) (fresh, duplicates turnResult, err error) {
	if err := localcluster.DropCache(c.Members[0].Data); err != nil {
		return fresh, duplicates, err
	}
	var measured timeSpan
	load := bench.Load{Clients: duplicateCallers}
	calls, err := c.runUnderLoad(ctx, load, b.callExpiredKey, func(ctx context.Context) (err error) {
		fresh, err = c.measureTurn(ctx, b.callNewKey, r.warmup, endAfter(r.turnLength/2))
		measured = timeSpan{time.Now().Add(-fresh.took), time.Now()}
		return err
	})
	if err := errors.Join(err, calls.firstFailure()); err != nil {
		return fresh, duplicates,
			fmt.Errorf("duplicates, which are kept for eight days after the data was made: %w", err)
	}
	duplicates = turnResult{took: fresh.took, last: fresh.last}
	err = duplicates.addCalls(calls, measured)
	return fresh, duplicates, err
}

// reportMemory adds the most memory that any node has had since its start.
func (r *runner) reportMemory(c *cluster) error {
	var most float64
	for _, n := range c.Members {
		_, peak, err := host.Memory(n.Pid())
		if err != nil {
			return fmt.Errorf("the memory of %s: %w", n.ID, err)
		}
		most = max(most, peak/1e6)
	}
	r.table.add("memory of a node", most, megabytes, "the peak of the whole process")
	return nil
}
