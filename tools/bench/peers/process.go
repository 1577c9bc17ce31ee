package peers

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// startProcess starts a program in dir, with its output in NAME.log. owner may be nil.
func startProcess(dir, name string, owner *syscall.Credential, path string, args ...string) (*localcluster.Process, error) {
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: owner}
	cmd.Env = cleanEnvironment()
	log := filepath.Join(dir, name+".log")
	_ = os.Remove(log) // of an earlier round
	return localcluster.StartLogged(log, cmd)
}

// cleanEnvironment leaves out the variables that would change a program's defaults.
func cleanEnvironment() []string {
	return slices.DeleteFunc(localcluster.CleanEnvironment(),
		func(v string) bool { return strings.HasPrefix(v, "ETCD_") })
}

// awaitReady calls ready until it returns nil. It gives up if a process has
// ended, after 30 s, or when ctx ends.
func awaitReady(ctx context.Context, what string, all []*localcluster.Process, ready func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := localcluster.Await(ctx, 30*time.Second, func() error { return ready(ctx) }, all...); err != nil {
		return fmt.Errorf("%s is not ready: %w", what, err)
	}
	return nil
}

func checkListening(address string) error {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	return c.Close()
}

// runIn runs a command in dir to its end, and returns what it prints.
func runIn(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	said, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w %s", strings.Join(cmd.Args, " "), err, said)
	}
	return strings.TrimSpace(string(said)), nil
}

// commandOutput returns what a command prints, without the last newline.
func commandOutput(name string, args ...string) (string, error) {
	b, err := exec.Command(name, args...).Output()
	return strings.TrimSpace(string(b)), err
}
