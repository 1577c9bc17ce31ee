package scripts_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// runGateSteps runs a lane with the runner of .ci/run, in an empty folder.
func runGateSteps(t *testing.T, lane string, env ...string) (out string, passed bool) {
	t.Helper()
	nodetest.NeedPrograms(t, "bash", "renice")
	runner, err := filepath.Abs("../../.ci/steps.sh")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-eu", "-c", `. "$0"`+"\n"+lane+"\nrun_steps", runner)
	cmd.Dir = t.TempDir()
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "SEED=1"}, env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Minute
	printed, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("the runner or one of its steps did not end:\n%s", printed)
	}
	return string(printed), err == nil
}

func TestTheGateFailsWithAnyKindOfStep(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"step", "beside", "first", "aside"} {
		lane := "broken() { echo the cause; false; echo unreachable; }\n" + kind + " broken broken\nstep later true"
		out, passed := runGateSteps(t, lane, "KEEP_GOING=1")
		table := regexp.MustCompile(`(?m)^broken +` + kind + ` +FAILED .*\nlater +step +ok `)
		if passed || !table.MatchString(out) || !strings.Contains(out, "the cause") || strings.Contains(out, "unreachable") {
			t.Errorf("a broken %s: passed = %t, want it to fail at its first error, and the next step to run\n%s",
				kind, passed, out)
		}
	}
}

func TestTheGateStopsAtAFailure(t *testing.T) {
	t.Parallel()
	out, passed := runGateSteps(t, "aside endless sleep 1000\nstep broken false\nstep later true")
	if passed || !regexp.MustCompile(`(?m)^later +step +not run `).MatchString(out) {
		t.Errorf("passed = %t, want a failure, and the step after the broken one not run\n%s", passed, out)
	}
}

// The pipe blocks each of its two steps until the other one runs.
func TestTheGateKeepsTheOrderOfItsSteps(t *testing.T) {
	t.Parallel()
	out, passed := runGateSteps(t, `mkfifo pipe
aside lint test -f downloaded
first download touch downloaded
await download
step use test -f downloaded
beside writer sh -c 'echo >pipe && touch written'
step reader cat pipe
step after test -f written`)
	if !passed || strings.Count(out, ": ok, ") != 6 {
		t.Errorf("passed = %t, want all 6 steps ok, each after those that it needs\n%s", passed, out)
	}
}

func TestTheGateRefusesAnUnknownStep(t *testing.T) {
	t.Parallel()
	for _, filter := range []string{"rice", "vet|rice"} {
		if out, passed := runGateSteps(t, "step vet true\nstep race true", "STEPS="+filter); passed || !strings.Contains(out, "rice") {
			t.Errorf("STEPS=%s: passed = %t, want a failure that names the unknown step\n%s", filter, passed, out)
		}
	}
}

func TestTheGateNoticesFailedPipesSubshellsAndKilledSteps(t *testing.T) {
	t.Parallel()
	for _, body := range []string{"false | cat", "x=$(false; echo)", "kill 0"} {
		out, passed := runGateSteps(t, "broken() { "+body+"; }\nstep broken broken\nstep later true")
		if passed || !regexp.MustCompile(`(?m)^broken +step +FAILED .*\nlater +step +not run `).MatchString(out) {
			t.Errorf("a step that runs %q: passed = %t, want it FAILED and the next not run\n%s", body, passed, out)
		}
	}
}

// The child ignores SIGTERM, and has the output open: runGateSteps returns only when it is gone.
func TestTheGateKillsProcessesThatAStepLeaves(t *testing.T) {
	t.Parallel()
	out, passed := runGateSteps(t, `grace=1
exec 3>&1
step careless sh -c 'trap "" TERM; (sleep 60; echo survived >&3) &'`)
	if !passed || strings.Contains(out, "survived") {
		t.Errorf("passed = %t, want true, and the child that the step left killed\n%s", passed, out)
	}
}

// The runner removes $work as the last thing that it does.
func TestTheGateLetsAnInterruptedStepCleanUp(t *testing.T) {
	t.Parallel()
	out, passed := runGateSteps(t, `tidy() {
	trap 'sleep 1; test -d "$work" && echo cleaned; exit' TERM
	kill $$
	for _ in {1..600}; do sleep 0.1 || true; done
}
step tidy tidy`)
	if passed || !strings.Contains(out, "cleaned") {
		t.Errorf("interrupted gate: passed = %t, want a failure after the step has cleaned up\n%s", passed, out)
	}
}

// The DEBUG trap interrupts the runner before the first command that follows the start of a job.
func TestTheGateKillsAJustStartedStepWhenInterrupted(t *testing.T) {
	t.Parallel()
	out, passed := runGateSteps(t, `mkfifo started
exec 3>&1
first slow sh -c 'echo >started; sleep 60; echo survived >&3'
set -T
trap 'if [[ $BASHPID = $$ && -n ${!:-} ]]; then trap - DEBUG; read -r <started; echo interrupted; kill $$; fi' DEBUG`)
	if passed || !strings.Contains(out, "interrupted") || strings.Contains(out, "survived") {
		t.Errorf("interrupted gate: passed = %t, want a failure, and the step just started killed\n%s", passed, out)
	}
}

// The subshell ends with the runner's EXIT trap, like a child that gets a signal just after its fork.
func TestTheGateDoesNotCleanUpFromASubshell(t *testing.T) {
	t.Parallel()
	out, passed := runGateSteps(t, `inherited=$(trap -p EXIT)
(eval "$inherited")
step later test -d "$work"`)
	if !passed {
		t.Errorf("the gate failed after a subshell ran its EXIT trap, want its work folder kept:\n%s", out)
	}
}
