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

// steadyState measures three nodes that remove as many records as they add. Each of their
// turns lasts until they have removed all that is due, and have as many records as before.
func (r *runner) steadyState(ctx context.Context) error {
	trial, err := r.young(ctx, 3, r.turn/4)
	if err != nil {
		return err
	}
	due := dueShare * trial.rate()
	size := r.turning + int(2*due*r.turn.Seconds()) // it dips by what became due during a pause
	c, err := r.newTurning(ctx, size, due)
	if err != nil {
		return err
	}

	fewest := float64(size)
	restored := func(took time.Duration, m metrics) (bool, error) {
		records, lag := m.sum("onced_records"), m.sum("onced_sweep_lag_seconds")
		if fewest = min(fewest, records); took > 30*r.turn {
			return false, fmt.Errorf("no steady state after %s: %.0f records of %d, and the sweeps are %.0f s behind", took.Round(time.Second), records, size, lag)
		}
		return records >= float64(size) && lag < 1, nil
	}

	r.say("steady: warming up")
	first, err := c.takeTurn(ctx, newKeys, 0, restored)
	if err != nil {
		return err
	}

	fewest = float64(size)
	var k rounds
	for range r.Rounds {
		young, err := r.youngTurn(ctx, c, r.turn)
		if err != nil {
			return err
		}
		old, err := c.takeTurn(ctx, newKeys, 0, restored)
		if err != nil {
			return err
		}
		k.add(r, old, young)
	}

	last, added := k.old[len(k.old)-1].last, float64(together(k.old).operations)
	removed := added - (last.sum("onced_records") - first.last.sum("onced_records"))
	k.report(&r.table)
	r.table.add("records", float64(size), whole, "at the end of each turn; never fewer than "+number(fewest, whole))
	r.table.add("added in all turns", added, whole, "")
	r.table.add("removed in them", removed, whole, fmt.Sprintf("at the end the sweeps are %.1f s behind", last.sum("onced_sweep_lag_seconds")))
	r.table.add("state of a node on the disk", last.sum("onced_state_bytes")/1e6, megabytes, "before the first turn: "+number(first.last.sum("onced_state_bytes")/1e6, megabytes))
	if err := r.reportMemory(c); err != nil {
		return err
	}

	// The last poll of a turn comes a little late.
	if fewest < float64(r.turning) || added-removed > together(k.old).rate() {
		return fmt.Errorf("that was no steady state of %d records", r.turning)
	}
	return nil
}

// newTurning starts three nodes with size records, of which so many become due each second.
func (r *runner) newTurning(ctx context.Context, size int, due float64) (*cluster, error) {
	return r.joinTurning(ctx, history{rate: due, ttl: lifetime(size, due)})
}

// joinTurning starts three nodes with the state that h leaves.
func (r *runner) joinTurning(ctx context.Context, h history) (*cluster, error) {
	c, err := r.beginTurning(ctx, h)
	r.say("steady: the other nodes join")
	for i := 1; i < 3 && err == nil; i++ {
		err = c.join(ctx, c.Members[i])
	}
	return c, err
}

// lifetime returns for how long records are kept, if there are so many at that rate.
func lifetime(size int, rate float64) time.Duration {
	return time.Duration(float64(size) / rate * float64(time.Second))
}

// history is what a cluster has been doing for longer than it keeps a record.
type history struct {
	rate           float64 // operations a second
	ttl, retention time.Duration

	newestLevel bool // otherwise the feature level is that of a restore
	keepForever bool // it needs newestLevel
}

// beginTurning lays out three nodes, and starts the first with the state that h leaves.
func (r *runner) beginTurning(ctx context.Context, h history) (*cluster, error) {
	c, err := r.layOut(3, noBackups)
	if err != nil {
		return nil, err
	}
	first := c.Members[0]
	first.Arguments = first.Args("--cluster", first.ID+"="+first.Peer)
	kept := h.ttl + h.retention
	r.say("making %s records that are kept for %s", number(h.rate*kept.Seconds(), whole), kept.Round(time.Second))
	from := time.Now().Add(-kept - h.ttl/3)
	if err := createNode(first, from); err != nil {
		return nil, err
	}
	err = changeNode(first, func(w *writer, s *storage.States) error { return h.write(ctx, w, s, from) })
	if err != nil {
		return nil, err
	}
	return c, c.Start(ctx, first)
}

// write gives a state the history from a time in the past until now, with the sweeps and
// purges of a node.
func (h history) write(ctx context.Context, w *writer, s *storage.States, from time.Time) error {
	filling := w.m.Fill() // without a filter, each new key is looked up in the tables
	if _, err := filling.Run(func() bool { return false }); err != nil {
		return err
	}
	w.m.Filled(filling)
	err := w.setPolicy(from, h.ttl, h.retention)
	if err == nil && h.newestLevel {
		err = w.apply(from, &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level},
			&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fsm.DefaultNamespace, Policy: &fsmpb.PolicyPatch{KeepForever: &h.keepForever}})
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
