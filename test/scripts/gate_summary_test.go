package scripts_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// assertGateFailsWith runs a lane that must fail, and looks for texts in the last 40 lines.
func assertGateFailsWith(t *testing.T, lane string, env []string, texts ...string) {
	t.Helper()
	out, passed := runGateSteps(t, lane, env...)
	lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n")
	end := strings.Join(lines[max(0, len(lines)-40):], "\n")
	if passed {
		t.Fatalf("the gate passed, want it to fail:\n%s", end)
	}
	for _, text := range texts {
		if !strings.Contains(end, text) {
			t.Errorf("the last 40 lines lack %q:\n%s", text, end)
		}
	}
}

func TestTheGateNamesAFailedGoTest(t *testing.T) {
	t.Parallel()
	module := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module shop\n",
		"shop_test.go": `package shop
import ("testing"; "time")
func TestFails(t *testing.T) { t.Run("twice", func(t *testing.T) { t.Error("charged twice") }) }
func TestHangs(t *testing.T) { time.Sleep(time.Hour) }
func TestPanics(t *testing.T) { go func() { panic("no ledger") }(); time.Sleep(time.Hour) }
`,
	} {
		if err := os.WriteFile(filepath.Join(module, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct{ test, timeout, cause string }{
		{"TestFails", "4m", "charged twice"},
		{"TestHangs", "5s", "hangs: TestHangs"},
		{"TestPanics", "4m", "panic: no ledger"},
	} {
		lane := `unit() { go test -C "$MODULE" -timeout ` + c.timeout + ` -run ` + c.test + ` || { seq 100; false; }; }
lane_command='.ci/run go'
go_test_commands[unit]='go test'
step unit unit`
		assertGateFailsWith(t, lane, append(os.Environ(), "MODULE="+module, "SEED=7", "STEPS="),
			c.cause, "SEED=7 STEPS='unit' .ci/run go", "go test -count=1 -run '^"+c.test+"$' shop")
	}
}

func TestTheGateNamesTheFailuresOfOtherRunners(t *testing.T) {
	t.Parallel()
	reports := []string{
		"FAIL: test_pays_once (__main__.Shop.test_pays_once)",
		"ERROR: test_refunds (__main__.Shop.test_refunds)",
		"    not ok 3 - pays once",
		"[ERROR]   OnceTest.paysOnce:12 expected: <1> but was: <2>",
		"    failed: flask: [retry: POST] runs of the handler: got 2",
		"npm tarball: FAILED",
		"FAIL seed=7 operations=9 double_grants=1",
		"fsm/sweep.go:3:2: x is unused (U1000)",
	}
	assertGateFailsWith(t, `beside noisy sh -c 'echo "$REPORTS"; seq 100; false'
step other seq 100`, []string{"REPORTS=" + strings.Join(reports, "\n")}, reports...)
}

func TestTheGateExplainsSeveralFailuresIn40Lines(t *testing.T) {
	t.Parallel()
	assertGateFailsWith(t, `many() { seq -f "FAIL: test_$1_%g" 100; false; }
step one many one
aside two many two
step three sh -c 'seq 100; echo no such package; false'`, []string{"KEEP_GOING=1"},
		"STEPS='one'", "test_one_1", "STEPS='two'", "test_two_1", "STEPS='three'", "no such package")
}

// The runner begins to wait only when the step has started.
func TestTheGateEndsAStepAtItsTimeLimit(t *testing.T) {
	t.Parallel()
	nodetest.NeedPrograms(t, "pgrep", "ps")
	for _, kind := range []string{"step", "beside", "first", "aside"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			assertGateFailsWith(t, `limit=0
mkfifo started
set -T
trap 'if [[ ${FUNCNAME[0]:-} = wait_for_result && -p started ]]; then read -r <started; rm started; fi' DEBUG
`+kind+` endless sh -c 'echo >started; sleep 1000; true'`, nil,
				"endless did not end within its limit of 0 s", "still running: sh -c", "STEPS='endless'")
		})
	}
}

func TestTheGateMarksAStepOverItsBudgetAndPasses(t *testing.T) {
	t.Parallel()
	out, passed := runGateSteps(t, `budgets=([costly]=0 [cheap]=100)
step costly sh -c '(ulimit -t 1; while :; do :; done); true'
step cheap true`)
	if !passed || !regexp.MustCompile(`(?m)^costly .* ok .* 0  over budget\ncheap .* ok .* 100$`).MatchString(out) {
		t.Errorf("passed is %t, want true and a mark only on the costly step:\n%s", passed, out)
	}
}
