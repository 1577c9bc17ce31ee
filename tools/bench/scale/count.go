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
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/table"
)

// stormCallers repeat old keys at once, as a consumer does that reads yesterday's topic again.
const stormCallers = 256

// largeNode measures one node with very many records under the default policy.
func (r *runner) largeNode(ctx context.Context) error {
	c, err := r.keptLarge(ctx)
	if err != nil {
		return err
	}
	n := c.Members[0]
	if err := c.Start(ctx, n); err != nil {
		return err
	}
	start, err := r.restartUnderLoad(ctx, c)
	if err != nil {
		return err
	}
	r.say("large: ready after %.1f s, then %.0f a second; the node fills its filter", start.ready.Seconds(), start.first.rate())
	if err := awaitFilter(ctx, n); err != nil {
		return err
	}
	filled := time.Since(start.killed)
	r.say("large: the filter is full")
	var k rounds
	var storms []turn
	var stormy []float64
	for range r.Rounds {
		young, err := r.youngTurn(ctx, c, r.turn/2)
		if err != nil {
			return err
		}
		old, err := c.takeTurn(ctx, newKeys, r.warmup, lasting(r.turn/2))
		if err != nil {
			return err
		}
		k.add(r, old, young)
		beside, storm, err := r.storm(ctx, c)
		if err != nil {
			return err
		}
		r.say("large: %.0f a second beside %.0f duplicates", beside.rate(), storm.rate())
		storms, stormy = append(storms, storm), append(stormy, beside.rate()/old.rate())
	}
	last := storms[len(storms)-1].last
	records, state := last.sum("onced_records"), last.sum("onced_state_bytes")
	r.table.add("records", records, whole, number(float64(r.large/8*7), whole)+" with expired responses")
	r.table.add("state on the disk", state/1e6, megabytes, fmt.Sprintf("%.0f bytes a record", state/records))
	k.report(&r.table)
	r.table.add("restart under load, kill -9 to ready", start.ready.Seconds(), seconds, "once")
	r.table.add("new keys in the first minute after that, against later", start.first.rate()/medianOf(k.old, turn.rate), times,
		fmt.Sprintf("once; %s, p99 %s", number(start.first.rate(), perSecond), number(start.first.p99(), milliseconds)))
	r.table.add("kill -9 until the filter is full", filled.Seconds(), seconds, "once; under load in the first minute")
	r.table.add("new keys beside old duplicates, against without", table.Median(stormy), times, "rounds: "+table.Range(stormy))
	r.table.add("those duplicates", medianOf(storms, turn.rate), perSecond,
		fmt.Sprintf("%d callers; p99 %s", stormCallers, number(medianOf(storms, turn.p99), milliseconds)))
	if err := r.backUpIntoPipe(ctx, c); err != nil {
		return err
	}
	return r.reportMemory(c)
}

// coldStart is what callers noticed of a restart.
type coldStart struct {
	killed time.Time
	ready  time.Duration
	first  turn // the time after it was ready
}

// restartUnderLoad kills the node while callers saturate it, and starts it with nothing of its
// data in the system's cache. Calls may fail only while it is away.
func (r *runner) restartUnderLoad(ctx context.Context, c *cluster) (start coldStart, err error) {
	n := c.Members[0]
	var after span
	k, err := c.beside(ctx, bench.Load{Clients: clients}, newKeys, func(ctx context.Context) error {
		if err := pause(ctx, r.turn); err != nil {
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
		after = span{time.Now(), time.Now().Add(6 * r.turn)}
		return pause(ctx, 6*r.turn)
	})
	if err != nil {
		return start, err
	}
	k.all = slices.DeleteFunc(k.all, func(one call) bool { return one.began.Before(after.from) })
	start.ready = after.from.Sub(start.killed)
	start.first.took = after.to.Sub(after.from)
	err = errors.Join(k.firstFailure(), start.first.count(k, after))
	return start, err
}

// storm measures new keys beside duplicates of records that are not in the system's cache.
func (r *runner) storm(ctx context.Context, c *cluster) (fresh, duplicates turn, err error) {
	if err := localcluster.DropCache(c.Members[0].Data); err != nil {
		return fresh, duplicates, err
	}
	var measured span
	k, err := c.beside(ctx, bench.Load{Clients: stormCallers}, bulk(r.large).repeat, func(ctx context.Context) (err error) {
		fresh, err = c.takeTurn(ctx, newKeys, r.warmup, lasting(r.turn/2))
		measured = span{time.Now().Add(-fresh.took), time.Now()}
		return err
	})
	if err := errors.Join(err, k.firstFailure()); err != nil {
		return fresh, duplicates, fmt.Errorf("duplicates, which are replayed for twelve hours after the data was made: %w", err)
	}
	duplicates = turn{took: fresh.took, last: fresh.last}
	err = duplicates.count(k, measured)
	return fresh, duplicates, err
}

// repeat calls for any of the records again. It must be replayed, or refused as expired.
func (b bulk) repeat(ctx context.Context, c *client.Client) error {
	n := rand.IntN(int(b))
	err := b.operation(n).call(ctx, c, 0)
	switch {
	case !b.expired(n):
		return err
	case errors.Is(err, client.ErrExpired):
		return nil
	}
	return errors.Join(fmt.Errorf("the expired record %d was not refused", n), err)
}

// backUpIntoPipe runs `onced backup save - | onced backup verify -`.
func (r *runner) backUpIntoPipe(ctx context.Context, c *cluster) error {
	r.say("large: a backup is saved, after these figures:\n%s", r.table.markdown())
	const line = `"$0" backup save - --endpoints "$1" | "$0" backup verify -`
	began := time.Now()
	out, err := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", line, c.onced, c.Members[0].URL).CombinedOutput()
	if err != nil {
		return fmt.Errorf("the backup: %w\n%s", err, out)
	}
	r.say("large: %s", bytes.TrimSpace(out))
	r.table.add("a backup into a pipe that verifies it", time.Since(began).Seconds(), seconds, "once, without load")
	return nil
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
	if err := errors.Join(os.RemoveAll(dir), createNode(n, time.Now().Add(-bulk(r.large).age(0)))); err != nil {
		return nil, err
	}
	if err := bulk(r.large).load(ctx, n, r.say); err != nil {
		return nil, err
	}
	if err := growNode(ctx, n, r.large/100); err != nil {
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
