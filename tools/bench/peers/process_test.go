package peers

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/localcluster"
)

func TestStoppedProcessReportsItsEndAndOutput(t *testing.T) {
	p, err := startProcess(t.TempDir(), "deaf", nil, "sh", "-c", "echo started; sleep 1000 & wait")
	if err != nil {
		t.Fatal(err)
	}
	if err := awaitReady(t.Context(), "deaf", []*localcluster.Process{p}, func(context.Context) error {
		if said, err := os.ReadFile(p.Log); err != nil || len(said) == 0 {
			return fmt.Errorf("silent: %v", err)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := p.Ended(); err != nil {
		t.Fatal(err)
	}

	localcluster.Stop(syscall.SIGTERM, p)
	if err := p.Ended(); err == nil || !strings.Contains(err.Error(), "started") {
		t.Errorf("Ended after SIGTERM = %v, want an error with the output of the process", err)
	}
	_ = syscall.Kill(-p.Pid(), syscall.SIGKILL) // its sleep is in the same group
}
