package host

import (
	"os"
	"os/exec"
	"testing"
	"time"
)

func TestTreeCPUCountsReapedChildren(t *testing.T) {
	before, err := TreeCPU([]int{os.Getpid()})
	if err != nil {
		t.Fatal(err)
	}
	// A reaped child also counts.
	if err := exec.Command("sh", "-c", "i=0; while [ $i -lt 60000 ]; do i=$((i+1)); done").Run(); err != nil {
		t.Fatal(err)
	}
	after, err := TreeCPU([]int{os.Getpid()})
	if err != nil || after <= before {
		t.Errorf("TreeCPU after a busy child was reaped = %v, %v, want more than the %v before", after, err, before)
	}
	if _, err := TreeCPU([]int{-1}); err == nil {
		t.Error("TreeCPU of a process that does not exist succeeded, want an error")
	}
}

// TestTreeCPUNeverFalls reads the times while children end and are reaped. Each must
// count once, before and after.
func TestTreeCPUNeverFalls(t *testing.T) {
	const child = "i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done"
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 40 {
			_ = exec.Command("sh", "-c", child).Run()
		}
	}()
	last := time.Duration(0)
	for {
		now, err := TreeCPU([]int{os.Getpid()})
		if err != nil || now < last {
			t.Fatalf("TreeCPU while children end = %v, %v, want at least the %v before", now, err, last)
		}
		last = now
		select {
		case <-done:
			return
		default:
		}
	}
}
