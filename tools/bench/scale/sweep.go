package scale

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// shortPolicy returns the policy of the namespace whose records expire soon, and are
// removed at the same time.
func shortPolicy(ttl time.Duration) string {
	return fmt.Sprintf(`{"ttl":%q,"retention":"0s"}`, ttl)
}

const shortNamespace = "short"

// fillSweep commits records that expire soon, and stops the cluster before they do. At
// its next start all of them have expired.
func (r *runner) fillSweep(ctx context.Context) error {
	n := r.sweepSize()
	r.say("sweep: three nodes, %s records with a ttl of %s", sized(n), r.ttl)
	c, err := r.newCluster(ctx, 3)
	if err != nil {
		return err
	}
	r.expiring = c
	if err := createNamespace(ctx, c, shortNamespace, shortPolicy(r.ttl)); err != nil {
		return err
	}
	began := time.Now()
	if err := r.fill(ctx, c, shortNamespace, n); err != nil {
		return err
	}
	r.expires = time.Now().Add(r.ttl)
	if took := time.Since(began); took > r.ttl {
		r.say("sweep: filling took %s, so that some have expired before the stop", took.Round(time.Second))
	}
	c.Kill()
	return nil
}

// sweep starts that cluster when all records have expired, and reports how their
// removal affects calls.
func (r *runner) sweep(ctx context.Context) error {
	c, size := r.expiring, sized(r.sweepSize())
	if wait := time.Until(r.expires); wait > 0 {
		r.say("sweep: %s until all has expired", wait.Round(time.Second))
		if err := pause(ctx, wait); err != nil {
			return err
		}
	}
	r.say("sweep: %s expire at once, and are removed", size)
	if err := c.Start(ctx, c.Members...); err != nil {
		return err
	}
	swept := span{from: time.Now()}
	if err := pause(ctx, r.besideSettle); err != nil { // until the effects of the start are over
		return err
	}
	k, err := r.beside(ctx, c, func(ctx context.Context) error {
		err := localcluster.Await(ctx, startTime, func() error { return nothingLeft(ctx, c) }, c.Members...)
		swept.to = time.Now()
		if err != nil {
			return err
		}
		return pause(ctx, 2*r.besideSettle)
	})
	if err != nil {
		return err
	}
	entries, err := c.applied(ctx, "sweep")
	if err != nil {
		return err
	}
	r.table.add("removal of "+size+" at once, to the last", swept.to.Sub(swept.from).Seconds(), seconds,
		fmt.Sprintf("%.0f sweeps on three nodes, beside the calls", entries[math.Inf(1)]))
	r.table.add("removal of "+size+": p99 of applying a sweep", 1000*entries.quantile(0.99), milliseconds, "at most, on three nodes")
	r.table.add("removal of "+size+": worst", 1000*entries.quantile(1), milliseconds, "at most, on three nodes")
	during, beside, failed := k.split([]span{swept})
	r.failed(failed)
	r.stall("expiry and removal of "+size, during, beside)
	return r.drop(c)
}

func (r *runner) failed(calls int) {
	if calls > 0 {
		r.say("sweep: %d calls failed", calls)
	}
}

// nothingLeft returns an error while there are records.
func nothingLeft(ctx context.Context, c *cluster) error {
	m, err := scrape(ctx, c.Members[0].URL)
	if left := m.shortRecords(); left > 0 {
		err = fmt.Errorf("%.0f records are left", left)
	}
	if err != nil {
		_ = pause(ctx, 500*time.Millisecond)
	}
	return err
}

func (m metrics) shortRecords() float64 {
	return sumOf(m.where("onced_records", "namespace", shortNamespace))
}
