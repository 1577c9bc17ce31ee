package scenes

import (
	"errors"
	"fmt"

	"github.com/onced/onced/internal/lab/cgroup"
)

// limits has a control group for each node.
type limits []*cgroup.Group

// impose gives each process so much of a core. 0 is no limit, and needs no root.
func (l *limits) impose(pids []int, cores float64) error {
	if cores == 0 {
		return nil
	}
	for _, pid := range pids {
		g, err := cgroup.New("cpu")
		if err != nil {
			return fmt.Errorf("limiting the nodes needs root and control groups: %w", err)
		}
		*l = append(*l, g)
		if err := errors.Join(g.SetCores(cores), g.Add(pid)); err != nil {
			return err
		}
	}
	return nil
}

func (l limits) lift() (err error) {
	for _, g := range l {
		err = errors.Join(err, g.SetCores(0))
	}
	return err
}

// removeAfter calls end, which must end the processes, and removes the groups.
func (l limits) removeAfter(end func()) {
	err := l.lift()
	end()
	for _, g := range l {
		err = errors.Join(err, g.Remove())
	}
	if err != nil {
		say("removing the control groups: %v", err)
	}
}
