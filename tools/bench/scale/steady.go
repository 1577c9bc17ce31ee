package scale

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// dueShare is the rate at which records become due, as a share of an empty cluster's rate.
// They do so during the empty cluster's turns too, so it must be well below a half.
const dueShare = 0.35

// noBackups keeps a node that has joined from writing its first backup during a measurement.
const noBackups = "--backup-dir="

// measureSteadyState measures three nodes that remove as many records as they add. Each of their
// turns lasts until they have removed all that is due, and have as many records as before.
func (r *runner) measureSteadyState(ctx context.Context) error {
	trial, err := r.measureEmptyCluster(ctx, 3, r.turnLength/4)
	if err != nil {
		return err
	}
	due := dueShare * trial.rate()
	size := r.steadyRecords + int(2*due*r.turnLength.Seconds()) // it dips by what became due during a pause
	c, err := r.startSteadyCluster(ctx, size, due)
	if err != nil {
		return err
	}

	fewest := float64(size)
	restored := func(took time.Duration, m metrics) (bool, error) {
		records, lag := m.sum("onced_records"), m.sum("onced_sweep_lag_seconds")
		if fewest = min(fewest, records); took > 30*r.turnLength {
			return false, fmt.Errorf("no steady state after %s: %.0f records of %d, and the sweeps are %.0f s behind",
				took.Round(time.Second), records, size, lag)
		}
		return records >= float64(size) && lag < 1, nil
	}

	r.logf("steady: warming up")
	first, err := c.measureTurn(ctx, callNewKey, 0, restored)
	if err != nil {
		return err
	}

	fewest = float64(size)
	var pairs pairedTurns
	for range r.Rounds {
		empty, err := r.pauseAndMeasureEmpty(ctx, c, r.turnLength)
		if err != nil {
			return err
		}
		old, err := c.measureTurn(ctx, callNewKey, 0, restored)
		if err != nil {
			return err
		}
		pairs.add(r, old, empty)
	}

	last, added := pairs.old[len(pairs.old)-1].last, float64(sumTurns(pairs.old).operations)
	removed := added - (last.sum("onced_records") - first.last.sum("onced_records"))
	pairs.report(&r.table)
	r.table.add("records", float64(size), whole, "at the end of each turn; never fewer than "+withUnit(fewest, whole))
	r.table.add("added in all turns", added, whole, "")
	r.table.add("removed in them", removed, whole,
		fmt.Sprintf("at the end the sweeps are %.1f s behind", last.sum("onced_sweep_lag_seconds")))
	r.table.add("state of a node on the disk", last.sum("onced_state_bytes")/1e6, megabytes,
		"before the first turn: "+withUnit(first.last.sum("onced_state_bytes")/1e6, megabytes))
	if err := r.reportMemory(c); err != nil {
		return err
	}

	// The last poll of a turn comes a little late.
	if fewest < float64(r.steadyRecords) || added-removed > sumTurns(pairs.old).rate() {
		return fmt.Errorf("that was no steady state of %d records", r.steadyRecords)
	}
	return nil
}

// startSteadyCluster starts three nodes with size records, of which so many become due each second.
func (r *runner) startSteadyCluster(ctx context.Context, size int, due float64) (*cluster, error) {
	return r.startClusterWithHistory(ctx, loadHistory{rate: due, ttl: recordLifetime(size, due)})
}

// startClusterWithHistory starts three nodes with the state that h leaves.
func (r *runner) startClusterWithHistory(ctx context.Context, h loadHistory) (*cluster, error) {
	c, err := r.startNodeWithHistory(ctx, h)
	r.logf("steady: the other nodes join")
	for i := 1; i < 3 && err == nil; i++ {
		err = c.join(ctx, c.Members[i])
	}
	return c, err
}

// recordLifetime returns for how long records are kept, if there are so many at that rate.
func recordLifetime(size int, rate float64) time.Duration {
	return time.Duration(float64(size) / rate * float64(time.Second))
}

// loadHistory is what a cluster has been doing for longer than it keeps a record.
type loadHistory struct {
	rate           float64 // operations a second
	ttl, retention time.Duration

	newestLevel bool // otherwise the feature level is that of a restore
	keepForever bool // it needs newestLevel
}

// startNodeWithHistory lays out three nodes, and starts the first with the state that h leaves.
func (r *runner) startNodeWithHistory(ctx context.Context, h loadHistory) (*cluster, error) {
	c, err := r.planCluster(3, noBackups)
	if err != nil {
		return nil, err
	}
	first := c.Members[0]
	first.Arguments = first.Args("--cluster", first.ID+"="+first.Peer)
	kept := h.ttl + h.retention
	r.logf("making %s records that are kept for %s", withUnit(h.rate*kept.Seconds(), whole), kept.Round(time.Second))
	from := time.Now().Add(-kept - h.ttl/3)
	if err := createNodeData(first, from); err != nil {
		return nil, err
	}
	err = changeNodeState(first, func(w *stateWriter, s *storage.States) error { return h.write(ctx, w, s, from) })
	if err != nil {
		return nil, err
	}
	return c, c.Start(ctx, first)
}

// write gives a state the history from a time in the past until now, with the sweeps and
// purges of a node.
func (h loadHistory) write(ctx context.Context, w *stateWriter, s *storage.States, from time.Time) error {
	filter := w.m.Fill() // without a filter, each new key is looked up in the tables
	if _, err := filter.Run(func() bool { return false }); err != nil {
		return err
	}
	w.m.Filled(filter)
	err := w.setPolicy(from, h.ttl, h.retention)
	if err == nil && h.newestLevel {
		err = w.apply(from, &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level},
			&fsm.Command{
				Op:        fsmpb.Op_OP_NAMESPACE_PUT,
				Namespace: fsm.DefaultNamespace,
				Policy:    &fsmpb.PolicyPatch{KeepForever: &h.keepForever},
			})
	}
	step, purged := time.Duration(entrySize/h.rate*float64(time.Second)), from
	for at, n := from, 0; err == nil && time.Since(at) > 0; at, n = at.Add(step), n+1 {
		err = errors.Join(w.commit(at, entrySize, freshOperation), ctx.Err())
		if err == nil && n%8 == 0 {
			err = w.apply(at, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep})
		}
		if err == nil && at.Sub(purged) >= h.ttl/10 {
			purged, err = at, s.Purge(ctx)
		}
	}
	return err
}
