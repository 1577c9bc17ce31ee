package delay

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// SyncWrapper returns the beginning of a command line that makes each sync of a program take so much
// longer. The program keeps the id of the process that is started.
func SyncWrapper(longer time.Duration) ([]string, error) {
	strace, err := exec.LookPath("strace")
	if err != nil {
		return nil, fmt.Errorf("slow disks need strace: %w", err)
	}

	// Even with its filter, strace stops a new thread at every system call until that makes a traced one.
	// Most threads never sync, but each thread of a Go program begins with sigaltstack.
	const syncs = "fsync,fdatasync"
	return []string{
		strace, "--daemonize", "--follow-forks", "--seccomp-bpf", "--output", os.DevNull,
		"--trace", syncs + ",sigaltstack", "--inject", fmt.Sprintf("%s:delay_enter=%dus", syncs, longer.Microseconds()),
	}, nil
}

// SyncProbeCommand is the argument with which this program calls PrintSyncTime.
const SyncProbeCommand = "sync-probe"

// MeasureSync returns the median time of a small write and its sync in dir, in a process under wrapper.
func MeasureSync(ctx context.Context, wrapper []string, dir string) (time.Duration, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	line := slices.Concat(wrapper, []string{self, SyncProbeCommand})
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	said, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", cmd, err)
	}
	return time.ParseDuration(strings.TrimSpace(string(said)))
}

// PrintSyncTime is the process of MeasureSync. It writes in the working directory.
func PrintSyncTime() error {
	file, err := os.CreateTemp(".", SyncProbeCommand)
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()

	entry := make([]byte, 256)
	took, err := medianTime(func() error {
		if _, err := file.Write(entry); err != nil {
			return err
		}
		return file.Sync()
	})
	if err == nil {
		fmt.Println(took)
	}
	return err
}
