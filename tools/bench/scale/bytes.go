package scale

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/table"
)

// bytesRate is the load, in operations a second, beside which a large state is archived and sent.
const bytesRate = 1000

// bytes measures what takes time in proportion to the bytes of a state: its first base, a join
// and a restore.
func (r *runner) bytes(ctx context.Context) error {
	b, err := r.keptBulk(ctx, "full", false, r.heavy)
	if err != nil {
		return err
	}
	state, err := bytesIn(b.dir)
	if err != nil {
		return err
	}

	r.table.add("records", float64(b.records()), whole, "one in eight with its response")
	r.table.add("state on the disk", state/1e6, megabytes, fmt.Sprintf("%.0f bytes a record; none waits for a compaction", state/float64(b.records())))
	took := func(what string, d time.Duration) {
		r.say("bytes: %s: %.0f s", what, d.Seconds())
		r.table.add(what, d.Seconds(), seconds, number(state/1e6/d.Seconds(), megabytes)+" of state a second")
	}

	archive := filepath.Join(r.Dir, "archive-of-bytes")
	c, err := r.startable(b, r.Onced, 2, "--archive", archive)
	if err != nil {
		return err
	}
	if err := r.archiveAndJoin(ctx, c, b, took); err != nil {
		return err
	}
	if err := r.drop(c); err != nil {
		return err
	}

	if err := localcluster.DropCache(archive); err != nil {
		return err
	}
	began := time.Now()
	c, _, err = r.restored(ctx, r.Onced, archive)
	if err != nil {
		return err
	}
	if err := c.Start(ctx, c.Members[0]); err != nil {
		return err
	}
	took("a restore from the archive, until the node is ready", time.Since(began))
	return errors.Join(c.holds(ctx, b.records()), r.drop(c), os.RemoveAll(archive))
}

// archiveAndJoin starts the first node under load, and lets the second join when the first has
// nothing else to do.
func (r *runner) archiveAndJoin(ctx context.Context, c *cluster, b *bulk, took func(string, time.Duration)) error {
	first, second := c.Members[0], c.Members[1]
	if err := localcluster.DropCache(first.Data); err != nil {
		return err
	}
	began := time.Now()
	if err := c.Start(ctx, first); err != nil {
		return err
	}

	alone := &cluster{Cluster: &localcluster.Cluster{Plan: c.Plan, Members: c.Members[:1]}}
	var loaded span
	k, err := alone.beside(ctx, bench.Load{Clients: upkeepCallers, Rate: bytesRate}, b.newKeys, func(ctx context.Context) error {
		loaded.from = time.Now()
		defer func() { loaded.to = time.Now() }()
		for _, step := range [][2]string{
			{filterBuilt, "a start, until the key filter is built"},
			{recordsChecked, "a start, until the records are checked"},
			{baseArchived, "a start, until the first base is archived"},
		} {
			at, err := awaitLogged(ctx, first, step[0])
			if err != nil {
				return err
			}
			took(step[1], at.Sub(began))
		}

		joining := time.Now()
		if err := c.join(ctx, second, noBackups); err != nil {
			return err
		}
		took("a join, from the new node's start to its vote", time.Since(joining))
		return nil
	})

	all := len(k.all)
	k.all = slices.DeleteFunc(k.all, func(c call) bool { // too slow a machine is a result, and no error
		return errors.Is(c.err, client.ErrUnavailable) || errors.Is(c.err, client.ErrOverloaded)
	})
	t := turn{took: loaded.to.Sub(loaded.from)}
	if err := errors.Join(err, k.firstFailure(), t.count(k, loaded)); err != nil {
		return err
	}

	r.table.add("guarded operations meanwhile", t.rate(), perSecond,
		fmt.Sprintf("%d of %d got no decision; p99 %s, worst %s", all-len(k.all), all,
			number(t.p99(), milliseconds), number(ms(table.Quantile(t.latencies, 1)), milliseconds)))
	return r.reportMemory(c)
}

// holds returns an error unless the first node has at least so many records.
func (c *cluster) holds(ctx context.Context, records int) error {
	m, err := scrape(ctx, c.Members[0].URL)
	if has := m.sum("onced_records"); err == nil && has < float64(records) {
		return fmt.Errorf("the node has %.0f of %d records", has, records)
	}
	return err
}

// bytesIn returns the size of all files below a directory.
func bytesIn(dir string) (sum float64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			sum += float64(info.Size())
		}
		return err
	})
	return sum, err
}
