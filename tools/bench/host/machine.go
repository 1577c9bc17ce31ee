// Package host reads what Linux knows of this machine and its processes.
package host

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"strings"

	"github.com/prometheus/procfs"
)

// Machine describes where a run takes place.
type Machine struct {
	CPU, Kernel, FileSystem, Go, Load string
	Cores                             int
	MemoryGiB                         float64
}

// Describe describes this machine, with the file system of dir. It refuses one in memory.
func Describe(dir string) (Machine, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return Machine{}, err
	}
	m := Machine{CPU: runtime.GOARCH, Cores: runtime.NumCPU(), Go: runtime.Version()}
	if m.FileSystem, err = fileSystemOf(dir); err != nil {
		return m, err
	}
	m.CPU = cmp.Or(processorModel(proc), m.CPU)
	memory, memoryErr := proc.Meminfo()
	load, loadErr := proc.LoadAvg()
	kernel, kernelErr := proc.SysctlStrings("kernel.osrelease")
	if err := errors.Join(memoryErr, loadErr, kernelErr); err != nil {
		return m, err
	}
	m.MemoryGiB = float64(*memory.MemTotalBytes) / (1 << 30)
	m.Load = fmt.Sprintf("%.2f %.2f %.2f", load.Load1, load.Load5, load.Load15)
	m.Kernel = strings.Join(kernel, " ")
	return m, nil
}

// AcceptedConnections returns how many TCP connections this machine has accepted.
func AcceptedConnections() (float64, error) {
	self, err := procfs.Self()
	if err != nil {
		return 0, err
	}
	counts, err := self.Snmp()
	if err != nil {
		return 0, err
	}
	if counts.PassiveOpens == nil {
		return 0, errors.New("the kernel does not count accepted connections")
	}
	return *counts.PassiveOpens, nil
}

// Name describes the machine without its load.
func (m Machine) Name() string {
	return fmt.Sprintf("%s, %d cores, %.0f GiB, Linux %s, %s, %s",
		m.CPU, m.Cores, m.MemoryGiB, m.Kernel, m.FileSystem, m.Go)
}

func (m Machine) String() string { return m.Name() + "; load average before the run " + m.Load }
