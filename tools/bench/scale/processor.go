package scale

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/tools/bench/host"
)

const (
	pacedRate = 1000 // guarded operations a second
	// pacedTolerance is the share by which the added records may miss that rate, and the removed ones the added.
	pacedTolerance = 0.1
)

// clusterUsage is what a cluster has done until one moment.
type clusterUsage struct {
	at      time.Time
	seconds []float64 // the processor time of each node
	records float64
	term    float64
}

// measureNodeCPU measures the processor time of each node while records are added, expire and are
// removed at pacedRate. Then it measures what a compaction costs for each byte that it writes.
func (r *runner) measureNodeCPU(ctx context.Context) error {
	kept := recordLifetime(max(minRecords, r.steadyRecords/2), pacedRate)
	// The ttl outlasts the run, so the responses that expire are all from the history, which has no pause.
	c, err := r.startClusterWithHistory(ctx,
		loadHistory{rate: pacedRate, ttl: kept / 4, retention: kept / 4 * 3, newestLevel: true})
	if err != nil {
		return err
	}
	leader, followers, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	nodes := slices.Concat([]*node{leader}, followers)

	r.logf("processor: %d operations a second", pacedRate)
	var before, after clusterUsage
	load := bench.Load{Clients: saturatingClients, Rate: pacedRate}
	calls, err := c.runUnderLoad(ctx, load, callNewKey, func(ctx context.Context) (err error) {
		if before, err = c.usageAfter(ctx, r.turnLength, nodes); err == nil {
			after, err = c.usageAfter(ctx, 9*r.turnLength, nodes)
		}
		return err
	})
	if err := errors.Join(err, calls.firstFailure()); err != nil {
		return err
	}

	var paced turnResult
	if err := paced.addCalls(calls, timeSpan{before.at, after.at}); err != nil {
		return err
	}
	unsteady := reportUsage(&r.table, before, after, float64(paced.operations))
	c.Kill()
	return errors.Join(unsteady, r.reportCompaction(ctx, leader.Data))
}

// usageAfter waits, and returns the usage of the nodes. The records and the term are those of the first.
func (c *cluster) usageAfter(ctx context.Context, wait time.Duration, nodes []*node) (clusterUsage, error) {
	if err := pause(ctx, wait); err != nil {
		return clusterUsage{}, err
	}
	u := clusterUsage{at: time.Now()}
	for i, n := range nodes {
		m, err := c.scrape(ctx, n)
		if err != nil {
			return clusterUsage{}, err
		}
		u.seconds = append(u.seconds, m.sum("process_cpu_seconds_total"))
		if i == 0 {
			u.records, u.term = m.sum("onced_records"), m.sum("onced_term")
		}
	}
	return u, nil
}

// reportUsage adds the figures of a leader and two followers. It returns an error if they are not
// those of whole lives of records at pacedRate.
func reportUsage(to *figures, before, after clusterUsage, added float64) error {
	each := func(node int) float64 { return 1e6 * (after.seconds[node] - before.seconds[node]) / added }
	took := after.at.Sub(before.at).Seconds()
	rate, removed := added/took, added-(after.records-before.records)
	to.add("guarded operations", rate, perSecond, "for "+withUnit(took, seconds))
	to.add("records", after.records, whole, "")
	to.add("records removed for each new one", removed/added, times, "")
	to.add("processor time of the leader for a record", each(0), microseconds, "")
	to.add("processor time of a follower for a record", max(each(1), each(2)), microseconds,
		"the other: "+withUnit(min(each(1), each(2)), microseconds))
	switch {
	case after.term != before.term:
		return errors.New("there was an election during the measurement")
	case math.Abs(rate/pacedRate-1) > pacedTolerance:
		return fmt.Errorf("the cluster served %.0f operations a second instead of %d", rate, pacedRate)
	case math.Abs(removed/added-1) > pacedTolerance:
		return fmt.Errorf("that was no steady state: %.0f records were added, and %.0f removed", added, removed)
	}
	return nil
}

// reportCompaction compacts the whole state of a stopped node in this process, and adds what that costs.
func (r *runner) reportCompaction(ctx context.Context, dir string) (err error) {
	r.logf("processor: compacting")
	s, err := openOffline(dir, func(err error) { panic(err) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if _, err := s.OpenState(); err != nil {
		return err
	}

	self, writtenBefore := []int{os.Getpid()}, s.States.Written()
	before, err := host.TreeCPU(self)
	if err != nil {
		return err
	}
	if err := s.States.Compact(ctx); err != nil {
		return err
	}
	after, err := host.TreeCPU(self)
	if err != nil {
		return err
	}

	written := float64(s.States.Written()-writtenBefore) / 1e6
	if written == 0 {
		return errors.New("the compaction wrote nothing")
	}
	r.table.add("processor time of a compaction for each MB that it writes", ms(after-before)/written, milliseconds,
		"it wrote "+withUnit(written, megabytes))
	return nil
}
