package chaos

import (
	"syscall"
	"testing"
	"time"
)

func TestAKilledProcessIsGone(t *testing.T) {
	t.Parallel()
	p := startTestProcess(t, "sleep", "60")
	pid := p.Pid()
	p.Kill()
	if err := syscall.Kill(pid, 0); err != syscall.ESRCH {
		t.Errorf("signal to a killed process: error = %v, want ESRCH", err)
	}
	if code, ended := p.Wait(time.Second); !ended || code != -1 {
		t.Errorf("killed process: exit code = %d, ended = %v; want -1, true", code, ended)
	}
}

func TestSIGSTOPPausesAProcessUntilSIGCONT(t *testing.T) {
	t.Parallel()
	p := startTestProcess(t, "sh", "-c", "while :; do :; done")
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the process is stopped", func() bool { return procState(p.Pid()) == "T" })
	if err := p.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the process runs again", func() bool { return procState(p.Pid()) == "R" })
}
