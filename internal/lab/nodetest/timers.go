package nodetest

import (
	"fmt"
	"os"
	"runtime"
)

// AssertCoarseTimers fails the test unless the process lets its timers be a millisecond late.
// That shows only on Linux, and with CAP_SYS_NICE.
func (p *Process) AssertCoarseTimers() {
	p.t.Helper()
	if runtime.GOOS != "linux" {
		return
	}
	slack, err := os.ReadFile(fmt.Sprintf("/proc/%d/timerslack_ns", p.Pid()))
	if string(slack) != "1000000\n" && !os.IsPermission(err) {
		p.t.Errorf("timer slack of the process = %q ns (error %v), want 1000000", slack, err)
	}
}
