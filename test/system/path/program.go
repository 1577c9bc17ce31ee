package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// waitTimeout limits every wait. It is long, so that a slow machine fails no run.
const waitTimeout = 3 * time.Minute

// program is one instance of a tier, through all its restarts.
type program struct {
	name, tier  string
	dir         string
	args, env   []string
	user        *syscall.Credential // nil: ours
	stopSignal  syscall.Signal      // stops it gracefully
	ready       func(context.Context) error
	links       []*proxyLink
	runsRelease bool         // it runs the release
	calls       atomic.Int64 // writes that its links have passed to it, without readiness checks

	respondsEarly bool // a gateway, once it no longer runs the release

	*localcluster.Process
}

func (p *program) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	// The user's settings may name a real cluster or database.
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "ONCED_") || strings.HasPrefix(v, "ETCD_") || strings.HasPrefix(v, "PG")
	})
	cmd.Dir, cmd.Env, cmd.SysProcAttr = p.dir, append(inherited, p.env...), &syscall.SysProcAttr{Credential: p.user}
	return cmd
}

// output runs a command to its end, with the folder, environment and user of p.
func (p *program) output(ctx context.Context, args ...string) ([]byte, error) {
	out, err := p.command(ctx, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, exit.Stderr)
	}
	return out, err
}

// startAndAwaitReady starts programs together, and waits until they are ready.
func startAndAwaitReady(ctx context.Context, all ...*program) error {
	if err := launchPrograms(all...); err != nil {
		return err
	}
	return awaitReady(ctx, all...)
}

// launchCommand returns the command that starts p. A guard of the release must be told to replay no response
// without its body. This version's guards are not told, so that the run tests their default.
func (p *program) launchCommand() *exec.Cmd {
	cmd := p.command(context.Background(), p.args...)
	if p.runsRelease && p.tier == "gateway" {
		cmd.Args = slices.Concat(cmd.Args, []string{"--on-omitted", "refuse"})
	} else if p.runsRelease {
		cmd.Env = append(cmd.Env, "ON_OMITTED=refuse")
	} else if p.respondsEarly {
		cmd.Args = slices.Concat(cmd.Args, []string{"--respond-early"})
	}
	return cmd
}

func launchPrograms(all ...*program) error {
	for _, p := range all {
		process, err := localcluster.StartLogged(filepath.Join(p.dir, p.name+".log"), p.launchCommand())
		if err != nil {
			return err
		}
		p.Process = process
		for _, l := range p.links {
			go l.serve(process.Done)
		}
	}
	return nil
}

func awaitReady(ctx context.Context, all ...*program) error {
	for _, p := range all {
		if err := awaitSuccess(ctx, p.name+" to be ready", p.ready, all...); err != nil {
			return err
		}
	}
	return nil
}

// stop ends the program gracefully.
func (p *program) stop() error {
	if err := p.Signal(p.stopSignal); err != nil {
		return p.Ended()
	}
	code, ended := p.Wait(waitTimeout)
	if !ended {
		return fmt.Errorf("%s did not stop within %v", p.name, waitTimeout)
	}
	if code > 0 && code != 128+int(p.stopSignal) { // a JVM reports the signal in its exit code
		return p.Ended()
	}
	return nil
}

// signalAll signals the process and its children. PostgreSQL's leave its process group.
func (p *program) signalAll(s syscall.Signal) error {
	if err := p.Signal(syscall.SIGSTOP); err != nil { // so that it gets no more children
		return fmt.Errorf("%s: %w", p.name, err)
	}
	for !p.Paused() && p.Running() {
		time.Sleep(time.Millisecond)
	}
	children := p.children()
	for _, pid := range children {
		_ = syscall.Kill(pid, s)
	}
	for s == syscall.SIGKILL && len(children) > 0 { // they hold its ports and shared memory
		time.Sleep(time.Millisecond)
		children = p.children()
	}
	return p.Signal(s)
}

func (p *program) kill() error {
	err := p.signalAll(syscall.SIGKILL)
	<-p.Done
	return err
}

// children returns the ids of the living children.
func (p *program) children() (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		stat, _ := os.ReadFile(file)
		_, rest, _ := strings.Cut(string(stat), ") ")
		if f := strings.SplitN(rest, " ", 3); len(f) == 3 && f[0] != "Z" && f[1] == strconv.Itoa(p.Pid()) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// awaitSuccess calls ask until it returns nil, or one of the needed programs ends.
func awaitSuccess(ctx context.Context, what string, ask func(context.Context) error, needed ...*program) error {
	err := localcluster.Await(ctx, waitTimeout, func() error {
		try, cancel := context.WithTimeout(ctx, waitTimeout/6)
		defer cancel()
		err := ask(try)
		if err != nil {
			sleep(ctx, 50*time.Millisecond)
		}
		return err
	}, needed...)
	if err != nil {
		return fmt.Errorf("waiting for %s: %w", what, err)
	}
	return nil
}

// waitUntil is awaitSuccess for a condition that is cheap to test.
func waitUntil(ctx context.Context, what string, holds func() bool) error {
	missing := errors.New("waiting for " + what)
	return localcluster.Await[*program](ctx, waitTimeout, func() error {
		if holds() {
			return nil
		}
		return missing
	})
}

// sleep reports whether d has passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

var plainHTTP = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// getHeaders returns the headers of a page whose status is 200.
func getHeaders(ctx context.Context, c *http.Client, url string) (http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	res, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, res.Status, body)
	}
	return res.Header, err
}

func httpReadyCheck(c *http.Client, url string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := getHeaders(ctx, c, url)
		return err
	}
}
