package localcluster

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A node ends even if the program that started it has no chance to clean up.
func TestEndsWithItsParent(t *testing.T) {
	if os.Getenv("LOCALCLUSTER_PARENT") != "" {
		child := exec.Command("sh", "-c", "sleep 30 >/dev/null; echo outlived")
		child.Stdout = os.Stdout
		if _, err := Start(child); err != nil {
			t.Fatal(err)
		}
		os.Exit(7)
	}
	parent := exec.Command(os.Args[0], "-test.run=^TestEndsWithItsParent$")
	parent.Env = append(os.Environ(), "LOCALCLUSTER_PARENT=1")
	parent.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := parent.Output() // returns when the child's output ends too
	if parent.ProcessState.ExitCode() != 7 || len(out) > 0 {
		t.Fatalf("the parent ended with %v and the output %q, want exit status 7 and no child that outlives it",
			err, out)
	}
	_ = syscall.Kill(-parent.Process.Pid, syscall.SIGKILL) // the sleep
}

func TestAwaitReportsWhyAProcessEnded(t *testing.T) {
	p, err := StartLogged(filepath.Join(t.TempDir(), "log"), exec.Command("sh", "-c", "echo $((6*7)) files; exit 78"))
	if err != nil {
		t.Fatal(err)
	}
	err = Await(t.Context(), time.Minute, func() error { return errors.New("not ready") }, p)
	if err == nil || !strings.Contains(err.Error(), "(exit status 78):\n42 files") {
		t.Errorf("Await of a process that has ended: error = %v, want its exit status and its log", err)
	}
}
