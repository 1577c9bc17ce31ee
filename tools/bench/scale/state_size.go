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

// measureByStateSize measures what takes time in proportion to the bytes of a state: its first base, a join
// and a restore.
func (r *runner) measureByStateSize(ctx context.Context) error {
	b, err := r.prepareBulkState(ctx, "full", false, r.fullRecords)
	if err != nil {
		return err
	}
	state, err := bytesIn(b.dir)
	if err != nil {
		return err
	}

	r.table.add("records", float64(b.records()), whole, "one in eight with its response")
	r.table.add("state on the disk", state/1e6, megabytes,
		fmt.Sprintf("%.0f bytes a record; none waits for a compaction", state/float64(b.records())))
	took := func(what string, d time.Duration) {
		r.logf("bytes: %s: %.0f s", what, d.Seconds())
		r.table.add(what, d.Seconds(), seconds, withUnit(state/1e6/d.Seconds(), megabytes)+" of state a second")
	}

	archive := filepath.Join(r.Dir, "archive-of-bytes")
	c, err := r.planClusterWithState(b, r.Onced, 2, "--archive", archive)
	if err != nil {
		return err
	}
	if err := r.archiveAndJoin(ctx, c, b, took); err != nil {
		return err
	}
	if err := r.removeCluster(c); err != nil {
		return err
	}

	if err := localcluster.DropCache(archive); err != nil {
		return err
	}
	began := time.Now()
	c, _, err = r.restoreNode(ctx, r.Onced, archive)
	if err != nil {
		return err
	}
	if err := c.Start(ctx, c.Members[0]); err != nil {
		return err
	}
	took("a restore from the archive, until the node is ready", time.Since(began))
	return errors.Join(c.checkRecordCount(ctx, b.records()), r.removeCluster(c), os.RemoveAll(archive))
}

// archiveAndJoin starts the first node under load, and lets the second join when the first has
// nothing else to do.
func (r *runner) archiveAndJoin(ctx context.Context, c *cluster, b *bulkState, took func(string, time.Duration)) error {
	first, second := c.Members[0], c.Members[1]
	if err := localcluster.DropCache(first.Data); err != nil {
		return err
	}
	began := time.Now()
	if err := c.Start(ctx, first); err != nil {
		return err
	}

	alone := &cluster{Cluster: &localcluster.Cluster{Plan: c.Plan, Members: c.Members[:1]}}
	var loaded timeSpan
	load := bench.Load{Clients: maintenanceCallers, Rate: bytesRate}
	calls, err := alone.runUnderLoad(ctx, load, b.callNewKey, func(ctx context.Context) error {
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

	all := len(calls.all)
	calls.all = slices.DeleteFunc(calls.all, func(c timedCall) bool { // too slow a machine is a result, and no error
		return errors.Is(c.err, client.ErrUnavailable) || errors.Is(c.err, client.ErrOverloaded)
	})
	t := turnResult{took: loaded.to.Sub(loaded.from)}
	if err := errors.Join(err, calls.firstFailure(), t.addCalls(calls, loaded)); err != nil {
		return err
	}

	r.table.add("guarded operations meanwhile", t.rate(), perSecond,
		fmt.Sprintf("%d of %d got no decision; p99 %s, worst %s", all-len(calls.all), all,
			withUnit(t.p99(), milliseconds), withUnit(ms(table.Quantile(t.latencies, 1)), milliseconds)))
	return r.reportMemory(c)
}

// checkRecordCount returns an error unless the first node has at least so many records.
func (c *cluster) checkRecordCount(ctx context.Context, records int) error {
	m, err := scrapeMetrics(ctx, c.Members[0].URL)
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
