package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/table"
)

const (
	// maintenanceRate is what one cluster should carry around the clock, in operations a second.
	maintenanceRate = 2000
	// maintenanceCallers keep that rate while a call takes half a second.
	maintenanceCallers = 1000
)

// measureMaintenance measures what operators do to three nodes that remove as many records as they add. As
// under the default policy, one record in eight has its response.
func (r *runner) measureMaintenance(ctx context.Context) error {
	kept := recordLifetime(r.maintenanceRecords, maintenanceRate)
	c, err := r.startNodeWithHistory(ctx, loadHistory{rate: maintenanceRate, ttl: kept / 8, retention: kept / 8 * 7})
	if err != nil {
		return err
	}

	var proxies []*countingProxy
	var joined time.Duration
	for _, n := range c.Members[1:] {
		port, err := localcluster.FreePorts(1)
		if err != nil {
			return err
		}
		behind := fmt.Sprint("127.0.0.1:", port)
		proxy, err := startCountingProxy(n.Peer, behind)
		if err != nil {
			return err
		}
		defer proxy.Close()

		began := time.Now()
		if err := c.join(ctx, n, "--peer-addr", behind, "--peer-advertise", n.Peer); err != nil {
			return err
		}
		proxies, joined = append(proxies, proxy), time.Since(began)
		r.logf("upkeep: %s joined in %.0f s", n.ID, joined.Seconds())
	}
	r.table.add("a new node joins", joined.Seconds(), seconds, "from its start to its vote, without load")

	var measured timeSpan
	load := bench.Load{Clients: maintenanceCallers, Rate: maintenanceRate}
	calls, err := c.runUnderLoad(ctx, load, callNewKey, func(ctx context.Context) error {
		measured.from = time.Now()
		defer func() { measured.to = time.Now() }()
		if err := r.measureCatchUp(ctx, c, proxies[0], proxies[1]); err != nil {
			return err
		}
		return r.rollingRestart(ctx, c)
	})
	if err != nil {
		return err
	}

	if err := r.reportMaintenance(ctx, c, calls, measured); err != nil {
		return err
	}
	return r.backUpAndRestore(ctx, c)
}

// measureCatchUp kills the third node, and starts it again later. The first leads meanwhile.
func (r *runner) measureCatchUp(ctx context.Context, c *cluster, staying, leaving *countingProxy) error {
	if err := pause(ctx, r.turnLength); err != nil {
		return err
	}
	if err := c.moveLeaderTo(ctx, c.Members[0]); err != nil {
		return err
	}
	term, err := c.term(ctx)
	if err != nil {
		return err
	}

	n, away := c.Members[2], 30*r.turnLength
	n.Kill()
	logBefore, sentBefore := staying.sent.Load(), leaving.sent.Load()
	r.logf("upkeep: %s is away for %s", n.ID, away)
	if err := pause(ctx, away); err != nil {
		return err
	}

	began := time.Now()
	if err := c.Start(ctx, n); err != nil {
		return err
	}
	if err := c.awaitSafeToStop(ctx, c.Members[1]); err != nil {
		return err
	}

	log, sent := float64(staying.sent.Load()-logBefore), float64(leaving.sent.Load()-sentBefore)
	r.table.add("a node that was away for "+away.String()+" counts again", time.Since(began).Seconds(), seconds,
		"from its start, under load")
	after, err := c.term(ctx)
	if after == term { // a follower that leads is sent nothing
		r.table.add("bytes sent to it, against the follower that stayed", sent/log, times,
			withUnit(sent/1e6, megabytes)+", from its end until then")
	}
	r.table.add("elections meanwhile", after-term, whole, "")
	return err
}

func (c *cluster) moveLeaderTo(ctx context.Context, n *node) error {
	leader, _, err := c.Leader(ctx)
	if err != nil || leader == n {
		return err
	}
	return c.runOnced(ctx, "leader", "move", n.ID, "--endpoints", leader.URL)
}

func (r *runner) rollingRestart(ctx context.Context, c *cluster) error {
	began := time.Now()
	for i, n := range c.Members {
		r.logf("upkeep: %s restarts", n.ID)
		if err := c.Restart(ctx, n, c.onced); err != nil {
			return err
		}
		if err := c.awaitSafeToStop(ctx, c.Members[(i+1)%len(c.Members)]); err != nil {
			return err
		}
	}
	r.table.add("a rolling restart", time.Since(began).Seconds(), seconds,
		"each node as soon as `onced check stop` allows it")
	return pause(ctx, 6*r.turnLength) // all three build their key filters now
}

// awaitSafeToStop waits until the cluster can do without n, so the others have caught up.
func (c *cluster) awaitSafeToStop(ctx context.Context, n *node) error {
	return localcluster.Await(ctx, startTimeout, func() error {
		err := c.runOnced(ctx, "check", "stop", n.ID, "--endpoints", strings.Join(c.urls(), ","))
		if err != nil {
			_ = pause(ctx, 500*time.Millisecond) // each try starts a program
		}
		return err
	}, c.Members...)
}

// reportMaintenance adds what callers noticed, and fails if one of their calls did.
func (r *runner) reportMaintenance(ctx context.Context, c *cluster, calls *callLog, measured timeSpan) error {
	m, err := scrapeMetrics(ctx, c.Members[0].URL)
	if err != nil {
		return err
	}
	t := turnResult{took: measured.to.Sub(measured.from)}
	if err := t.addCalls(calls, measured); err != nil {
		return err
	}
	_, _, failed := calls.splitLatencies(nil)
	r.table.add("guarded operations during both", t.rate(), perSecond,
		fmt.Sprintf("p99 %s, worst %s",
			withUnit(t.p99(), milliseconds), withUnit(ms(table.Quantile(t.latencies, 1)), milliseconds)))
	r.table.add("failed operations", float64(failed), whole, "of "+withUnit(float64(len(calls.all)), whole))
	r.table.add("records", m.sum("onced_records"), whole,
		fmt.Sprintf("at the end; the sweeps are %.1f s behind", m.sum("onced_sweep_lag_seconds")))
	r.table.add("state of a node on the disk", m.sum("onced_state_bytes")/1e6, megabytes,
		"its log has "+withUnit(m.sum("onced_log_bytes")/1e6, megabytes))
	return errors.Join(r.reportMemory(c), calls.firstFailure())
}

// backUpAndRestore ends the cluster, because the restore needs its disk.
func (r *runner) backUpAndRestore(ctx context.Context, c *cluster) error {
	r.logf("upkeep: a backup is saved, after these figures:\n%s", r.table.markdown())
	backup := filepath.Join(r.Dir, "upkeep.onced")
	began := time.Now()
	if err := c.runOnced(ctx, "backup", "save", backup, "--endpoints", c.Members[0].URL); err != nil {
		return err
	}
	file, err := os.Stat(backup)
	if err != nil {
		return err
	}
	r.table.add("a backup, saved and verified", time.Since(began).Seconds(), seconds,
		"without load; the file has "+withUnit(float64(file.Size())/1e6, megabytes))

	if err := r.removeCluster(c); err != nil {
		return err
	}
	if c, err = r.planCluster(1, noBackups); err != nil {
		return err
	}

	began = time.Now()
	if err := c.restore(ctx, backup); err != nil {
		return err
	}
	if err := c.Start(ctx, c.Members[0]); err != nil {
		return err
	}
	r.table.add("its restore", time.Since(began).Seconds(), seconds, "until the first node is ready")
	return nil
}
