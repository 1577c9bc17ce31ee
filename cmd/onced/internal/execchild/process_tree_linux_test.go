package execchild

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// stopScriptAndReadOutput stops a script once it has printed a line. It returns the rest of the output when all
// processes that could write it have ended.
func stopScriptAndReadOutput(t *testing.T, script string) string {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal("no pipe:", err)
	}
	defer r.Close()
	_ = r.SetReadDeadline(time.Now().Add(time.Minute))

	command := exec.Command("sh", "-c", script)
	command.Dir, command.Stdout, command.SysProcAttr = t.TempDir(), w, &syscall.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal("the script did not start:", err)
	}
	w.Close()

	output := bufio.NewReader(r)
	if _, err := output.ReadString('\n'); err != nil {
		t.Fatal("the script printed no line:", err)
	}
	leased, lose := context.WithCancelCause(t.Context())
	lose(&idem.Error{Code: idem.CodeAlreadySettled})
	finish := (&Child{Warnings: io.Discard}).stopIfClaimIsLost(leased, client.Attempt{}, command.Process)
	_ = command.Wait()
	if finish() == nil {
		t.Error("the script has ended, and there is no reason for its stop")
	}

	rest, err := io.ReadAll(output)
	if err != nil {
		_ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL)
		t.Fatal("a process of the script still runs:", err)
	}
	return string(rest)
}

func TestStoppingACommandEndsAllProcessesOfItsPipeline(t *testing.T) {
	const script = `echo | { sh -c 'echo ready; exec sleep 300'; echo next transfer; }; echo end`
	if got := stopScriptAndReadOutput(t, script); got != "" {
		t.Errorf("after the stop the script printed %q, want nothing", got)
	}
}

func TestAStoppedCommandMayLetItsChildFinish(t *testing.T) {
	const script = `trap 'touch stop; wait; exit' TERM
		sh -c 'echo ready; until [ -e stop ]; do sleep 0.01; done; echo finished' &
		while :; do sleep 0.01; done`
	if got := stopScriptAndReadOutput(t, script); got != "finished\n" {
		t.Errorf("after the stop the script printed %q, want its child to finish", got)
	}
}
