//go:build long

package chaos

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// runAndInterrupt starts a command of onced-chaos and sends it s when a line of its
// stderr contains until. It returns the exit code and the output.
func runAndInterrupt(t *testing.T, s syscall.Signal, until string, args ...string) (code, pid int, said string) {
	t.Helper()
	binary := buildOncedAndChaosTool(t)
	cmd := exec.Command(binary+"-chaos", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}

	// The kernel ends the child with this thread. Without the lock, another test's
	// goroutine could end the thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	limit, cancel := nodetest.WithElasticTimeout(t.Context(), 90*time.Second)
	defer cancel()
	context.AfterFunc(limit, func() { _ = cmd.Process.Kill() })

	var text strings.Builder
	sent := false
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		fmt.Fprintln(&text, lines.Text())
		if !sent && strings.Contains(lines.Text(), until) {
			sent = true
			if err := cmd.Process.Signal(s); err != nil {
				t.Fatal(err)
			}
		}
	}
	_ = cmd.Wait()

	if !sent {
		t.Errorf("onced-chaos never printed %q, so the signal was not sent", until)
	}
	return cmd.ProcessState.ExitCode(), cmd.Process.Pid, text.String()
}

// TestAnInterruptedRunLeavesNothing: whatever a run is doing, a signal ends it with
// 130. No process, network namespace, mount or loop device remains.
func TestAnInterruptedRunLeavesNothing(t *testing.T) {
	needRoot(t, "ip", "nft", "nsenter", "mkfs.ext4", "losetup", "xfs_io")
	for until, s := range map[string]syscall.Signal{
		" for ":        syscall.SIGINT,  // the first fault is over, and the next one is active
		"load is over": syscall.SIGTERM, // all nodes are being restarted
		"checking ":    syscall.SIGINT,  // only the history is left
	} {
		if until != " for " && !nodetest.ShortOrLong(false, true) {
			continue // each starts a cluster with disks
		}
		t.Run(until, func(t *testing.T) {
			dir := t.TempDir()
			length := "4s"
			if until == " for " {
				length = "10m"
			}

			code, pid, said := runAndInterrupt(t, s, until, "run", "--for", length, "--faults", "isolate,linkdown,powercut",
				"--workload", Mixed, "--seed", "5", "--dir", dir)
			if code != 130 {
				t.Errorf("interrupted run: exit code = %d, want 130: %s", code, said)
			}

			for _, ns := range listChaosNetnsNames() {
				if strings.HasPrefix(ns, fmt.Sprintf("%s%d-", netnsPrefix, pid)) {
					t.Errorf("the namespace %s is still there", ns)
				}
			}
			if mounts, _ := os.ReadFile("/proc/self/mountinfo"); strings.Contains(string(mounts), dir) {
				t.Error("a disk is still mounted")
			}
			if loops, _ := exec.Command("losetup", "-l", "-n", "-O", "BACK-FILE").Output(); strings.Contains(string(loops), dir) {
				t.Errorf("a loop device is still there: %s", loops)
			}

			commands, _ := filepath.Glob("/proc/[0-9]*/cmdline")
			for _, c := range commands {
				if b, _ := os.ReadFile(c); strings.Contains(string(b), dir) {
					t.Errorf("a process is still there: %q", b)
				}
			}
		})
	}
}

// TestInterruptedCheckCommandExitsWith130: a signal ends a long check.
func TestInterruptedCheckCommandExitsWith130(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}

	w := bufio.NewWriter(f)
	for seed := range uint64(3) {
		for _, op := range newFSMDriver(t).contendedHistory(rand.New(rand.NewPCG(seed, 13)), "mixed", 150) {
			for i := range 2000 { // the same history on many keys
				op.Key = fmt.Sprintf("key:%d:%d", seed, i)
				if err := json.MarshalWrite(w, op); err != nil {
					t.Fatal(err)
				}
				fmt.Fprintln(w)
			}
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	f.Close()

	if err := os.WriteFile(filepath.Join(dir, "ledger.jsonl"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	if code, _, said := runAndInterrupt(t, syscall.SIGINT, "checking: ", "check", dir); code != 130 {
		t.Errorf("interrupted check: exit code = %d, want 130: %s", code, said)
	}
}
