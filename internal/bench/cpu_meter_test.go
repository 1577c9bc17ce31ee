package bench

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The processor time is that of the measured time, for each operation.
func TestRunReportsServerCPUTimePerOperation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		l := Load{
			Clients: 1, Warmup: time.Second, For: 10 * time.Second,
			Start: sleepingWorkload(func(int) time.Duration { return 10 * time.Millisecond }),
			CPU:   func() (time.Duration, error) { return 5*time.Hour + time.Since(begin)/2, nil },
		}
		r, err := l.Run(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		assertInRange(t, "server CPU", r.ServerCpuUs, 4990, 5010)
		l.CPU = func() (time.Duration, error) { return 0, errors.New("gone") }
		if r, err = l.Run(t.Context(), nil); err != nil || r.ServerCpuUs != 0 {
			t.Errorf("Run that cannot read the servers' CPU time = %v, %v; want a result without it", r, err)
		}
	})
}

func TestCPUOfSumsTheCPUTimeOfProcesses(t *testing.T) {
	t.Parallel()
	before, err := CPUOf(os.Getpid())
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("this system has no /proc")
	}
	if err != nil {
		t.Fatal(err)
	}
	own := ownCPUTime()
	for ownCPUTime() < own+50*time.Millisecond { // use some
		_ = strings.Repeat("x", 1000)
	}
	after, err := CPUOf(os.Getpid())
	if err != nil || after-before < 30*time.Millisecond {
		t.Errorf("CPUOf = %v, and after 50ms of work %v, %v; want at least 30ms more", before, after, err)
	}
	if twice, err := CPUOf(os.Getpid(), os.Getpid()); err != nil || twice < 2*after {
		t.Errorf("CPUOf with the same process twice = %v, %v; want at least %v", twice, err, 2*after)
	}
	if _, err := CPUOf(1 << 30); err == nil {
		t.Error("no error for a process that is not there")
	}
}
