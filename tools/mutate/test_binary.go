package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
)

const (
	// withLimitedMemory runs its arguments with 4 GB, since a mutant can allocate without end.
	withLimitedMemory = `ulimit -d 4000000 2>/dev/null; exec "$@"`
	maxOutputRead     = 64 << 20
)

var (
	listedTest = regexp.MustCompile(`(?m)^(Test|Fuzz|Example)\S*$`)
	failedTest = regexp.MustCompile(`(?:--- FAIL:|running tests:)\s+([^\s/]+)`)
	crash      = regexp.MustCompile(`(?m)^(panic|fatal error): `)
)

func (s suite) binary() string { return filepath.Join(s.work, "mutants.test") }

// compile builds the package's tests with all mutants, and returns the names of the chosen tests.
func (s suite) compile(ctx context.Context, overlay string) ([]string, error) {
	_ = os.Remove(s.binary()) // go test writes none for a package without tests
	build := exec.CommandContext(ctx, "go", "test", "-vet=off", "-overlay", overlay, "-c", "-o", s.binary())
	build.Dir = s.folder
	build.Env = append(build.Environ(), "GOTMPDIR="+s.work)
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile the tests: %w\n%s", err, out)
	}
	if _, err := os.Stat(s.binary()); err != nil {
		return nil, errors.New("it has no tests: name other folders with -tests")
	}

	list := exec.CommandContext(ctx, s.binary(), "-test.list", s.testPattern)
	list.Dir = s.folder
	out, err := list.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list the tests: %w\n%s", err, out)
	}
	names := listedTest.FindAllString(string(out), -1)
	if len(names) == 0 {
		return nil, fmt.Errorf("no test matches -run %s", s.testPattern)
	}
	return names, nil
}

// runTests runs tests in one process. It removes the files and processes that they leave behind.
func (s suite) runTests(ctx context.Context, tests []string, limit time.Duration, env ...string) (result, error) {
	temp, err := os.MkdirTemp("", "") // not in s.work, since the path of a Unix socket must be short
	if err != nil {
		return result{}, err
	}
	defer os.RemoveAll(temp)
	log, err := os.Create(filepath.Join(temp, "log"))
	if err != nil {
		return result{}, err
	}
	defer log.Close()

	// -test.timeout names the test that hangs, but does not cover init and TestMain.
	limited, cancel := context.WithTimeout(ctx, limit+10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(limited, "sh", "-c", withLimitedMemory, "sh", s.binary(),
		"-test.failfast", "-test.timeout="+limit.String(), "-test.run=^("+strings.Join(tests, "|")+")$")
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.folder, log, log
	cmd.Env = append(append(cmd.Environ(), "TMPDIR="+temp, "MUTANT=", "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=0s"), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return result{}, err
	}
	exit := cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)

	switch {
	case ctx.Err() != nil:
		return result{}, context.Cause(ctx)
	case exit == nil:
		return result{verdict: survived}, nil
	case limited.Err() != nil:
		return result{verdict: timedOut}, nil
	}
	out, err := io.ReadAll(io.NewSectionReader(log, 0, maxOutputRead))
	return classifyFailure(string(out)), err
}

func classifyFailure(output string) result {
	r := result{verdict: failed}
	if strings.Contains(output, "panic: test timed out") {
		r.verdict = timedOut
	} else if crash.MatchString(output) {
		r.verdict = panicked
	}
	if match := failedTest.FindStringSubmatch(output); match != nil {
		r.detail = match[1]
	}
	return r
}
