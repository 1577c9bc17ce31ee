package execchild

import (
	"errors"
	"os"
	"slices"
	"syscall"

	"github.com/prometheus/procfs"
)

// withDescendants adds all that the running processes have started, each after its parent. Without Linux's
// /proc it adds nothing. Since Linux 5.3 a handle stays with its process, also when another one gets the id.
func withDescendants(processes ...*os.Process) []*os.Process {
	children := readChildrenByParent()

	for i := 0; i < len(processes); i++ {
		if errors.Is(processes[i].Signal(syscall.Signal(0)), os.ErrProcessDone) {
			continue
		}
		for _, id := range children[processes[i].Pid] {
			if !slices.ContainsFunc(processes, func(p *os.Process) bool { return p.Pid == id }) {
				child, _ := os.FindProcess(id) // it cannot fail on Unix
				processes = append(processes, child)
			}
		}
	}
	return processes
}

// terminateWithDescendants signals the parents first, because a script whose child dies begins its next step.
func terminateWithDescendants(processes []*os.Process) {
	for _, p := range withDescendants(processes...) {
		_ = p.Signal(syscall.SIGTERM)
	}
}

func readChildrenByParent() map[int][]int {
	if self, err := procfs.Self(); err != nil || self.PID != os.Getpid() { // /proc may be that of another PID namespace
		return nil
	}
	all, _ := procfs.AllProcs()

	children := map[int][]int{}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil {
			children[stat.PPID] = append(children[stat.PPID], p.PID)
		}
	}
	return children
}
