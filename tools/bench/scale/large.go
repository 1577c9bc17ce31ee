package scale

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/host"
)

// largeNode measures one node with very many records under the default policy.
func (r *runner) largeNode(ctx context.Context) error {
	c, err := r.keptLarge(ctx)
	if err != nil {
		return err
	}
	n, length := c.Members[0], r.turn/2
	if err := c.Start(ctx, n); err != nil {
		return err
	}
	unfiltered, err := c.takeTurn(ctx, newKeys, 0, lasting(length))
	if err != nil {
		return err
	}
	began := time.Now()
	n.Kill()
	if err := errors.Join(os.Remove(n.Log), c.Start(ctx, n)); err != nil {
		return err
	}
	ready := time.Since(began)
	r.say("large: ready after %.1f s; the node fills its filter", ready.Seconds())
	if err := awaitFilter(ctx, n); err != nil {
		return err
	}
	filled := time.Since(began)
	r.say("large: the filter is full")
	var k rounds
	for range r.Rounds {
		young, err := r.youngTurn(ctx, c, length)
		if err != nil {
			return err
		}
		old, err := c.takeTurn(ctx, newKeys, 0, lasting(length))
		if err != nil {
			return err
		}
		k.add(r, old, young)
	}
	oldKeys := func(ctx context.Context, c *client.Client) error {
		return bulk(r.large).operation(rand.IntN(r.large)).call(ctx, c, 0)
	}
	duplicates, err := c.takeTurn(ctx, oldKeys, 0, lasting(length))
	if err != nil {
		return fmt.Errorf("duplicates, which are replayed for a day after the data was made: %w", err)
	}
	records, state := duplicates.last.sum("onced_records"), duplicates.last.sum("onced_state_bytes")
	r.table.add("records", records, whole, "on one node, under the default policy, all with their responses")
	k.report(&r.table)
	r.table.add("duplicates of old keys", duplicates.rate(), perSecond, "drawn from all records; p99 "+number(duplicates.p99(), milliseconds))
	r.table.add("state on the disk", state/1e6, megabytes, fmt.Sprintf("%.0f bytes a record; the log has %s", state/records, number(duplicates.last.sum("onced_log_bytes")/1e6, megabytes)))
	r.table.add("restart, kill -9 to ready", ready.Seconds(), seconds, "once, after load")
	r.table.add("kill -9 until the filter is full", filled.Seconds(), seconds, "once, without load")
	r.table.add("guarded operations while it fills", unfiltered.rate(), perSecond, "once; p99 "+number(unfiltered.p99(), milliseconds))
	return r.reportMemory(c)
}

// keptLarge returns the large node, with the data of an earlier run with the same -keep if
// there is any. Each run adds its records to them.
func (r *runner) keptLarge(ctx context.Context) (*cluster, error) {
	dir, err := filepath.Abs(filepath.Join(cmp.Or(r.Keep, r.Dir), "large-"+sized(r.large)))
	if err != nil {
		return nil, err
	}
	c, err := r.layOutIn(dir, 1)
	if err != nil {
		return nil, err
	}
	n := c.Members[0]
	if b, err := os.ReadFile(dir + ".json"); err == nil {
		err = json.Unmarshal(b, &n.Node) // its data names its port
		n.URL, n.Arguments = "http://"+n.HTTP, n.Args("--cluster", n.ID+"="+n.Peer)
		return c, err
	}
	if err := errors.Join(os.RemoveAll(dir), createNode(n, time.Now())); err != nil {
		return nil, err
	}
	if err := bulk(r.large).load(ctx, n, r.say); err != nil {
		return nil, err
	}
	if err := growNode(ctx, n, r.large/100*3); err != nil {
		return nil, err
	}
	b, err := json.Marshal(n.Node)
	return c, errors.Join(err, os.WriteFile(dir+".json", b, 0o600))
}

// growNode adds records in the usual way. They fill the upper levels of the state, so that
// compactions are due as they are on a node that has run for long.
func growNode(ctx context.Context, n *node, records int) error {
	return changeNode(ctx, n, func(w *writer, _ *storage.States) (err error) {
		for ; records > 0 && err == nil; records -= entrySize {
			err = errors.Join(w.commit(time.Now(), min(records, entrySize), freshOperation), ctx.Err())
		}
		return err
	})
}

// awaitFilter waits until the node has read all its records.
func awaitFilter(ctx context.Context, n *node) error {
	return localcluster.Await(ctx, 3*startTime, func() error {
		log, err := os.ReadFile(n.Log)
		if err == nil && !bytes.Contains(log, []byte("the filter for new keys is full")) {
			err = errors.New("the filter is not full yet")
		}
		return err
	}, n)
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
