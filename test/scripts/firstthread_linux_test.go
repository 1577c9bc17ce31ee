package scripts_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

const endFirstThreadEnv = "ONCED_TEST_FIRST_THREAD_ENDS"

// With endFirstThreadEnv this process is like one that was killed while a thread was in a
// disk sync: its first thread has ended and waits to be reaped, and another is still
// there.
func init() {
	if os.Getenv(endFirstThreadEnv) == "" {
		return
	}
	runtime.LockOSThread()
	go time.Sleep(time.Minute)
	for {
		_, _, _ = syscall.Syscall(syscall.SYS_EXIT, 0, 0, 0) // only this thread
	}
}

// A killed process that still holds its ports and files has not ended.
func TestClusterScriptCountsAZombieWithALiveThreadAsRunning(t *testing.T) {
	t.Parallel()
	c := newClusterScript(t)
	zombie := exec.Command(os.Args[0])
	zombie.Env = append(os.Environ(), endFirstThreadEnv+"=1")
	if err := zombie.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = zombie.Process.Kill()
		_ = zombie.Wait()
	}()

	var stat []string // what comes after the name in parentheses
	for end := time.Now().Add(10 * time.Second); len(stat) == 0 || stat[0] != "Z"; time.Sleep(time.Millisecond) {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", zombie.Process.Pid))
		if err != nil || time.Now().After(end) {
			t.Fatalf("the first thread did not end: %s, %v", b, err)
		}
		stat = strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
	}

	if err := os.MkdirAll(filepath.Join(c.dir, "n1"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(c.dir, "n1.pid"), fmt.Appendf(nil, "%d %s\n", zombie.Process.Pid, stat[19]), 0o600); err != nil {
		t.Fatal(err)
	}

	c.assertFails("n1 runs: its data is removed only when it is stopped", "wipe", "1")
	c.mustRun("kill", "1")
	c.mustRun("wipe", "1")
}
