package scale

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/onced/onced/tools/bench/table"
)

// keepingShare is the share of the steady state's records that each cluster of the part keeping has.
const keepingShare = 0.25

// measureKeepForever compares two clusters in the steady state, of which one keeps its keys for ever. They
// alternate, and each is stopped between its turns. A turn lasts until no record is due.
func (r *runner) measureKeepForever(ctx context.Context) error {
	trial, err := r.measureEmptyCluster(ctx, 3, r.turnLength/4)
	if err != nil {
		return err
	}

	due := dueShare * trial.rate()
	size := max(minRecords, int(keepingShare*float64(r.steadyRecords)))
	var clusters [2]*cluster
	for i := range clusters {
		h := loadHistory{rate: due, ttl: recordLifetime(size, due), newestLevel: true, keepForever: i == 1}
		if clusters[i], err = r.startClusterWithHistory(ctx, h); err != nil {
			return err
		}
		if err := clusters[i].signal(syscall.SIGSTOP); err != nil {
			return err
		}
	}

	var turns [2][]turnResult
	for range 1 + r.Rounds { // the first warms up
		for i, c := range clusters {
			t, err := r.measureUntilSwept(ctx, c)
			if err != nil {
				return err
			}
			r.logf("keeping: %s: %.0f a second for %.1f s",
				[...]string{"removes", "keeps"}[i], t.rate(), t.took.Seconds())
			turns[i] = append(turns[i], t)
		}
	}
	return r.reportKeepForever(turns[0], turns[1])
}

// measureUntilSwept continues a stopped cluster for one turn, and until its sweeps have caught up.
func (r *runner) measureUntilSwept(ctx context.Context, c *cluster) (turnResult, error) {
	if err := c.signal(syscall.SIGCONT); err != nil {
		return turnResult{}, err
	}
	t, err := c.measureTurn(ctx, callNewKey, 0, func(took time.Duration, m metrics) (bool, error) {
		lag := m.sum("onced_sweep_lag_seconds")
		if took > 30*r.turnLength {
			return false, fmt.Errorf("after %s the sweeps are still %.0f s behind", took.Round(time.Second), lag)
		}
		return took >= r.turnLength && lag < 1, nil
	})
	return t, errors.Join(err, c.signal(syscall.SIGSTOP))
}

// reportKeepForever leaves out the first turn of each cluster, except for its count of records.
func (r *runner) reportKeepForever(removes, keeps []turnResult) error {
	removedOf := func(turns []turnResult) float64 {
		grown := turns[len(turns)-1].last.sum("onced_records") - turns[0].last.sum("onced_records")
		return 1 - grown/float64(sumTurns(turns[1:]).operations)
	}
	var ratios []float64
	for i := 1; i < len(keeps); i++ {
		ratios = append(ratios, keeps[i].rate()/removes[i].rate())
	}
	kept, removed := sumTurns(keeps[1:]), sumTurns(removes[1:])
	each := func(t turnResult) float64 { return 1e6 * t.cpuSeconds / float64(t.operations) }
	r.table.add("guarded operations, keeping keys", kept.rate(), perSecond,
		"removing them: "+withUnit(removed.rate(), perSecond))
	r.table.add("against removing them", kept.rate()/removed.rate(), times, "rounds: "+table.Range(ratios))
	r.table.add("processor time of an operation", each(kept), microseconds,
		"of all nodes; removing: "+withUnit(each(removed), microseconds))
	r.table.add("records at the end", keeps[len(keeps)-1].last.sum("onced_records"), whole,
		"removing: "+withUnit(removes[len(removes)-1].last.sum("onced_records"), whole))
	r.table.add("records removed for each new one", removedOf(removes), times, "by the cluster that removes them")
	if removedOf(keeps) > 0.05 {
		return errors.New("the cluster that should keep its keys has removed some")
	}
	return nil
}
