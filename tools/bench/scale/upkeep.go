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
	// upkeepRate is what one cluster should carry around the clock, in operations a second.
	upkeepRate = 2000
	// upkeepCallers keep that rate while a call takes half a second.
	upkeepCallers = 1000
)

// upkeep measures what operators do to three nodes that remove as many records as they add. As
// under the default policy, one record in eight has its response.
func (r *runner) upkeep(ctx context.Context) error {
	kept := lifetime(r.tended, upkeepRate)
	c, err := r.beginTurning(ctx, history{rate: upkeepRate, ttl: kept / 8, retention: kept / 8 * 7})
	if err != nil {
		return err
	}

	var meters []*meter
	var joined time.Duration
	for _, n := range c.Members[1:] {
		port, err := localcluster.FreePorts(1)
		if err != nil {
			return err
		}
		behind := fmt.Sprint("127.0.0.1:", port)
		m, err := newMeter(n.Peer, behind)
		if err != nil {
			return err
		}
		defer m.Close()

		began := time.Now()
		if err := c.join(ctx, n, "--peer-addr", behind, "--peer-advertise", n.Peer); err != nil {
			return err
		}
		meters, joined = append(meters, m), time.Since(began)
		r.say("upkeep: %s joined in %.0f s", n.ID, joined.Seconds())
	}
	r.table.add("a new node joins", joined.Seconds(), seconds, "from its start to its vote, without load")

	var whileTended span
	k, err := c.beside(ctx, bench.Load{Clients: upkeepCallers, Rate: upkeepRate}, newKeys, func(ctx context.Context) error {
		whileTended.from = time.Now()
		defer func() { whileTended.to = time.Now() }()
		if err := r.absence(ctx, c, meters[0], meters[1]); err != nil {
			return err
		}
		return r.rollingRestart(ctx, c)
	})
	if err != nil {
		return err
	}

	if err := r.reportUpkeep(ctx, c, k, whileTended); err != nil {
		return err
	}
	return r.backUpAndRestore(ctx, c)
}

// absence kills the third node, and starts it again later. The first leads meanwhile.
func (r *runner) absence(ctx context.Context, c *cluster, staying, leaving *meter) error {
	if err := pause(ctx, r.turn); err != nil {
		return err
	}
	if err := c.leadAt(ctx, c.Members[0]); err != nil {
		return err
	}
	term, err := c.term(ctx)
	if err != nil {
		return err
	}

	n, away := c.Members[2], 30*r.turn
	n.Kill()
	logBefore, sentBefore := staying.sent.Load(), leaving.sent.Load()
	r.say("upkeep: %s is away for %s", n.ID, away)
	if err := pause(ctx, away); err != nil {
		return err
	}

	began := time.Now()
	if err := c.Start(ctx, n); err != nil {
		return err
	}
	if err := c.awaitSpare(ctx, c.Members[1]); err != nil {
		return err
	}

	log, sent := float64(staying.sent.Load()-logBefore), float64(leaving.sent.Load()-sentBefore)
	r.table.add("a node that was away for "+away.String()+" counts again", time.Since(began).Seconds(), seconds, "from its start, under load")
	after, err := c.term(ctx)
	if after == term { // a follower that leads is sent nothing
		r.table.add("bytes sent to it, against the follower that stayed", sent/log, times, number(sent/1e6, megabytes)+", from its end until then")
	}
	r.table.add("elections meanwhile", after-term, whole, "")
	return err
}

func (c *cluster) leadAt(ctx context.Context, n *node) error {
	leader, _, err := c.Leader(ctx)
	if err != nil || leader == n {
		return err
	}
	return c.run(ctx, "leader", "move", n.ID, "--endpoints", leader.URL)
}

func (r *runner) rollingRestart(ctx context.Context, c *cluster) error {
	began := time.Now()
	for i, n := range c.Members {
		r.say("upkeep: %s restarts", n.ID)
		if err := c.Restart(ctx, n, c.onced); err != nil {
			return err
		}
		if err := c.awaitSpare(ctx, c.Members[(i+1)%len(c.Members)]); err != nil {
			return err
		}
	}
	r.table.add("a rolling restart", time.Since(began).Seconds(), seconds, "each node as soon as `onced check stop` allows it")
	return pause(ctx, 6*r.turn) // all three build their key filters now
}

// awaitSpare waits until the cluster can do without n, so the others have caught up.
func (c *cluster) awaitSpare(ctx context.Context, n *node) error {
	return localcluster.Await(ctx, startTime, func() error {
		err := c.run(ctx, "check", "stop", n.ID, "--endpoints", strings.Join(c.urls(), ","))
		if err != nil {
			_ = pause(ctx, 500*time.Millisecond) // each try starts a program
		}
		return err
	}, c.Members...)
}

// reportUpkeep adds what callers noticed, and fails if one of their calls did.
func (r *runner) reportUpkeep(ctx context.Context, c *cluster, k *calls, measured span) error {
	m, err := scrape(ctx, c.Members[0].URL)
	if err != nil {
		return err
	}
	t := turn{took: measured.to.Sub(measured.from)}
	if err := t.count(k, measured); err != nil {
		return err
	}
	_, _, failed := k.split(nil)
	r.table.add("guarded operations during both", t.rate(), perSecond,
		fmt.Sprintf("p99 %s, worst %s", number(t.p99(), milliseconds), number(ms(table.Quantile(t.latencies, 1)), milliseconds)))
	r.table.add("failed operations", float64(failed), whole, "of "+number(float64(len(k.all)), whole))
	r.table.add("records", m.sum("onced_records"), whole, fmt.Sprintf("at the end; the sweeps are %.1f s behind", m.sum("onced_sweep_lag_seconds")))
	r.table.add("state of a node on the disk", m.sum("onced_state_bytes")/1e6, megabytes, "its log has "+number(m.sum("onced_log_bytes")/1e6, megabytes))
	return errors.Join(r.reportMemory(c), k.firstFailure())
}

// backUpAndRestore ends the cluster, because the restore needs its disk.
func (r *runner) backUpAndRestore(ctx context.Context, c *cluster) error {
	r.say("upkeep: a backup is saved, after these figures:\n%s", r.table.markdown())
	backup := filepath.Join(r.Dir, "upkeep.onced")
	began := time.Now()
	if err := c.run(ctx, "backup", "save", backup, "--endpoints", c.Members[0].URL); err != nil {
		return err
	}
	file, err := os.Stat(backup)
	if err != nil {
		return err
	}
	r.table.add("a backup, saved and verified", time.Since(began).Seconds(), seconds, "without load; the file has "+number(float64(file.Size())/1e6, megabytes))

	if err := r.drop(c); err != nil {
		return err
	}
	if c, err = r.layOut(1, noBackups); err != nil {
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
