// Package sample has the tests that the tests of stress run.
package sample

import (
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"
)

func TestLogs(t *testing.T) {
	t.Run("subtest", func(t *testing.T) { t.Log("a harmless line") })
}

func TestSkips(t *testing.T) { t.Skip("it always does") }

func TestEndsAfterAStop(t *testing.T) {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	select {
	case <-continued:
	case <-time.After(time.Minute):
		t.Error("the process was never continued")
	}
}

func TestFailsAfterAStop(t *testing.T) {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	select {
	case <-continued:
		t.Error("the process was stopped")
	case <-time.After(100 * time.Millisecond):
	}
}

func TestNeedsSpeed(t *testing.T) {
	for range 10_000 {
		began := time.Now()
		time.Sleep(time.Millisecond)
		if took := time.Since(began); took > 90*time.Millisecond {
			t.Fatalf("a step took %s", took)
		}
	}
}
