package scenes

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/onced/onced/internal/lab/cgroup"
	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/internal/localcluster"
)

// The periods in which a process gets its share.
const (
	containerPeriod    = 100 * time.Millisecond
	smallMachinePeriod = 20 * time.Millisecond
)

// cpuLimits has a control group for each node, and may have one for the callers.
type cpuLimits []*cgroup.Group

// limitEach gives each process so much of a core. 0 is no limit, and needs no root.
func (l *cpuLimits) limitEach(pids []int, cores float64, period time.Duration) error {
	if cores == 0 {
		return nil
	}
	for _, pid := range pids {
		if err := l.add(cores, period, pid); err != nil {
			return err
		}
	}
	return nil
}

// add puts processes into a new group.
func (l *cpuLimits) add(cores float64, period time.Duration, pids ...int) error {
	g, err := cgroup.New("cpu")
	if err != nil {
		return fmt.Errorf("a share of the processors needs root and control groups: %w", err)
	}
	*l = append(*l, g)
	err = g.SetCoresPer(cores, period)
	for _, pid := range pids {
		err = errors.Join(err, g.Add(pid))
	}
	return err
}

// divideCPU gives each node so much of a core, and the callers of a load together what is left. So
// neither can take the processors from the other. The first groups are the nodes', in their order.
func (tb *testbed) divideCPU(l *surge.Load, cores float64, period time.Duration) error {
	if cores == 0 {
		return nil
	}
	var nodes, callers []int
	for _, m := range tb.nodes.Members {
		nodes = append(nodes, m.Pid())
	}
	for _, p := range slices.Concat(l.Programs(), tb.gateways) {
		callers = append(callers, p.Pid())
	}
	if err := tb.limits.limitEach(nodes, cores, period); err != nil {
		return err
	}
	left := float64(runtime.NumCPU()) - cores*float64(len(nodes))
	return tb.limits.add(max(left, cores), period, callers...)
}

// keepLimitsOnRestart gives a node its share again when it is restarted.
func (tb *testbed) keepLimitsOnRestart() {
	launch := tb.nodes.Launch
	tb.nodes.Launch = func(m *localcluster.Member, line []string) (*localcluster.Process, error) {
		p, err := launch(m, line)
		if err != nil || len(tb.limits) == 0 {
			return p, err
		}
		return p, tb.limits[slices.Index(tb.nodes.Members, m)].Add(p.Pid())
	}
}

func (l cpuLimits) lift() (err error) {
	for _, g := range l {
		err = errors.Join(err, g.SetCores(0))
	}
	return err
}

// removeAfter calls end, which must end the processes, and removes the groups.
func (l cpuLimits) removeAfter(end func()) {
	err := l.lift()
	end()
	for _, g := range l {
		err = errors.Join(err, g.Remove())
	}
	if err != nil {
		logf("removing the control groups: %v", err)
	}
}
