package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
)

// Exit codes of exec's own failures. env, nice and timeout use the same ones.
const (
	exitExecFailed      = 125 // the cluster does not let it run, or nobody knows whether it ran
	exitExecNotRunnable = 126 // the command was found and cannot be run
	exitExecNotFound    = 127
)

const (
	// execSettle is how long exec tries to record the outcome of a command.
	execSettle = 2 * time.Minute
	// execPipes is how long exec waits for more output after the command has ended.
	// Processes that the command left running may still write some.
	execPipes = 5 * time.Second
)

type execOptions struct {
	key, namespace, operation string
	endpoints, tokenFile      string
	trust                     trust
	lease, ttl, wait, timeout time.Duration
}

func (a *app) execCommand() *cobra.Command {
	var o execOptions
	cmd := &cobra.Command{
		Use:   "exec --key KEY [flags] -- COMMAND [ARGUMENT...]",
		Short: "Run a command once in the whole fleet",
		Long: `Run a command once in the whole fleet: on whichever machine comes first. The
others wait for it to end, and then print its output and exit with its code, as
everybody does who comes later, until --ttl is over.

Any exit code is an outcome, recorded and replayed. The exit code is that of the
command, and 128 + N when signal N ended it. exec's own failures: 127 no such
command, 126 it cannot be run (both give the key back, for any command), 125
anything else, with the code and what to do next. When exec is killed the key
becomes uncertain at the end of its lease, and nothing runs until somebody says
what happened (onced resolve). On Linux the command is killed with it; what the command had started
itself, and commands on other systems, may go on: look before you say that nothing
was applied.

SIGTERM goes to the command. The output goes through as it comes; what is kept
of it is bounded by the namespace (maxResponseBytes) and subject to its redact.`,
		Example: `  onced exec --key backup:2026-11-30 -- /usr/local/bin/backup --full
  onced exec --key migrate:0042 --lease 10m --ttl 720h -- ./migrate up
  onced exec --key report:week-48 --wait 0s -- ./report   # 125 if another is at it`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usagef("which COMMAND? Put it behind --")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 0 {
				return usagef("put -- before the command, so that its flags are its own")
			}
			return a.exec(cmd.Context(), o, args)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&o.key, "key", "", "names this run, in the whole fleet (required)")
	addNamespaceFlag(cmd, &o.namespace)
	flags.StringVar(&o.operation, "operation", "exec", "the run's stable name; another one on the same key is a conflict")
	flags.DurationVar(&o.lease, "lease", 0, "renewed while the command runs (default: the namespace's)")
	flags.DurationVar(&o.ttl, "ttl", 0, "how long the outcome is replayed (default: the namespace's)")
	flags.DurationVar(&o.wait, "wait", 24*time.Hour, "how long to wait for another machine's run; 0s: not at all")
	flags.StringVar(&o.endpoints, "endpoints", "", "base URLs of nodes, comma-separated (default $ONCED_ENDPOINTS, or "+defaultEndpoint+")")
	o.trust.addFlags(cmd)
	addTokenFlag(cmd, &o.tokenFile)
	flags.DurationVar(&o.timeout, "timeout", 10*time.Second, "how long to try to reach a decision")
	return cmd
}

// exec runs the command under the key, or replays its recorded outcome.
func (a *app) exec(ctx context.Context, o execOptions, args []string) error {
	if o.key == "" {
		return usagef("which --key names this run?")
	}
	list := o.endpoints
	if list == "" {
		list = a.getenv("ONCED_ENDPOINTS")
	}
	if list == "" {
		list = defaultEndpoint
	}
	c, err := client.New(append(o.trust.options(a), client.WithEndpoints(cmdline.List(list)...), client.WithNamespace(o.namespace),
		client.WithLogger(slog.New(slog.DiscardHandler)),
		a.clientToken(o.tokenFile), client.WithBudget(o.timeout), client.WithSettleTimeout(execSettle))...)
	if err != nil {
		return usagef("%v", err)
	}
	defer c.Close()
	ctx, signals := execSignals(ctx)
	defer signals.stop()
	child := &execChild{app: a, args: args, signals: signals, limit: execLimit(ctx, c)}
	out, err := client.Do(ctx, c, client.Call{
		Key: o.key, Operation: o.operation, Request: map[string]any{"args": args},
		TTL: o.ttl, Lease: o.lease, Wait: o.wait, ClaimTimeout: o.timeout,
	}, child.run, client.Detached())
	switch {
	case err == nil && out.Replayed:
		return a.replayExec(&out.Value, out.Record)
	case child.started && child.result != nil:
		if err != nil { // it ran, so its exit code counts, but the user must also see the error
			fmt.Fprintf(a.stderr, "onced: %s\n", execUnrecorded(err, o, child.result.ExitCode))
		}
		return exitWith(child.result.ExitCode)
	}
	return execRefused(err, o, child)
}

// exitWith returns an error that ends the process with a code and without a message.
func exitWith(code int) error {
	if code == 0 {
		return nil
	}
	return &silentExit{code}
}

// execRefused returns an error that says in one sentence why nothing ran, or that
// nobody knows how the run ended.
func execRefused(err error, o execOptions, child *execChild) error {
	on := ""
	if o.namespace != defaultNamespace {
		on = " -n " + o.namespace
	}
	if errors.Is(err, client.ErrNotStarted) {
		code := exitExecFailed
		switch {
		case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist):
			code = exitExecNotFound
		case child.started:
			code = exitExecNotRunnable
		}
		return &exitError{code, fmt.Sprintf("%s did not start, and its key was given back: %v", quote(child.args[0]), whyNotStarted(err)), ""}
	}
	if child.signals.interrupted() {
		return &exitError{exitExecFailed, "interrupted before it began: nothing ran", ""}
	}
	resolve := func(token string) string {
		return "find out, then say so: onced resolve " + o.key + on + " --token " + token + " --verdict committed|failed|not_applied --reason WHY --actor YOU"
	}
	if u, ok := errors.AsType[*client.UncertainError](err); ok {
		return &exitError{exitExecFailed, fmt.Sprintf("the command began and nobody knows how it ended: %v", u.Err), resolve(u.Token)}
	}
	p, ok := errors.AsType[*idem.Error](err)
	if !ok {
		return &exitError{exitExecFailed, fmt.Sprintf("nothing ran: %v", err), ""}
	}
	sentence := fmt.Sprintf("nothing ran: %s (%s)", cmp.Or(p.Detail, "it was refused"), p.Code)
	hint := child.problemHint(&apicall.Refusal{Problem: idem.Problem{Code: p.Code}}, called{verb: "exec", namespace: o.namespace, key: o.key})
	switch p.Code {
	case idem.CodeUncertain:
		sentence = "an earlier run began and nobody knows how it ended (" + string(p.Code) + ")"
		hint = resolve("TOKEN") + "\n  its token: onced key get " + o.key + on
	case idem.CodeKeyConflict:
		sentence = "the key was used for another command or other arguments (" + string(p.Code) + ")"
		hint = "use another key for another run; look at this one: onced key get " + o.key + on
	case idem.CodeUnavailable, idem.CodeOverloaded:
		sentence = "the cluster does not decide, so nothing ran (" + string(p.Code) + ")"
		hint = "see why: onced node ls; then run the same command again"
		if p.Detail == apicall.NoNode {
			sentence = fmt.Sprintf("nothing ran: %v", err)
		}
	case idem.CodeInFlight:
		sentence = "another machine is running it, for longer than --wait (" + string(p.Code) + ")"
	}
	return &exitError{exitExecFailed, sentence, hint}
}

// whyNotStarted returns err without the parts that the sentence around it already says.
func whyNotStarted(err error) error {
	if e, ok := errors.AsType[*exec.Error](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// execUnrecorded returns the message for a command that ended, but whose outcome the
// cluster did not record.
func execUnrecorded(err error, o execOptions, exitCode int) string {
	token := "TOKEN"
	if u, ok := errors.AsType[*client.UnrecordedError](err); ok {
		token = u.Token
		err = u.Err
	}
	return fmt.Sprintf("the command ended and its outcome was not recorded (%v): record it with: onced commit %s -n %s --token %s --response '{\"exitCode\":%d}'", err, o.key, o.namespace, token, exitCode)
}

// signalsOf handles the signals that exec receives.
type signalsOf struct {
	incoming chan os.Signal
	running  chan *os.Process // receives the command when it starts, and nil when it has ended
	done     chan struct{}
	ended    chan struct{}
	waiting  context.Context // ends when a signal arrives before the command runs
}

func (s *signalsOf) interrupted() bool { return s.waiting.Err() != nil }

// execSignals handles the signals that would end the process. Before the command runs,
// a signal ends the waiting. While it runs, signals are passed on to the command.
func execSignals(ctx context.Context) (context.Context, *signalsOf) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s := &signalsOf{make(chan os.Signal, 8), make(chan *os.Process), make(chan struct{}), make(chan struct{}), ctx}
	// main's own handler would end the process at the second signal.
	signal.Reset(os.Interrupt, syscall.SIGTERM)
	signal.Notify(s.incoming, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	go func() {
		defer close(s.ended)
		defer cancel()
		var child *os.Process
		var early os.Signal // arrived before the command had started
		for {
			select {
			case child = <-s.running:
				if child != nil && early != nil {
					_ = child.Signal(early)
				}
			case sig := <-s.incoming:
				switch {
				case child == nil:
					early = sig
					cancel()
				case sig == os.Interrupt && isTerminal(os.Stdin):
					// The terminal has already sent it to the command.
				default:
					_ = child.Signal(sig)
				}
			case <-s.done:
				return
			}
		}
	}()
	return ctx, s
}

func (s *signalsOf) stop() {
	signal.Stop(s.incoming)
	close(s.done)
	<-s.ended
}

// execLimit returns how many bytes of output are kept.
func execLimit(ctx context.Context, c *client.Client) int {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	ns, err := c.GetNamespace(ctx)
	if err != nil || ns.Policy.MaxResponseBytes == nil {
		return 64 << 10
	}
	return int(*ns.Policy.MaxResponseBytes)
}

// replayExec prints the recorded output and returns the recorded exit code as an error.
func (a *app) replayExec(r *execResult, rec *idem.Record) error {
	stdout, stderr, err := r.output()
	if err != nil {
		return &exitError{exitExecFailed, fmt.Sprintf("it ran, and its record is not one of exec: %v", err), "look at it: onced key get " + rec.Key}
	}
	_, err = a.stdout.Write(stdout)
	if _, failed := a.stderr.Write(stderr); err == nil {
		err = failed
	}
	if err != nil {
		return &exitError{exitExecFailed, fmt.Sprintf("it ran before, and its output cannot be written: %v", err), ""}
	}
	if r.OutputOmitted {
		fmt.Fprintln(a.stderr, "onced: it ran before; its output was too large to keep")
	}
	if len(rec.Redacted) > 0 {
		fmt.Fprintf(a.stderr, "onced: it ran before; secrets in its output were not kept (%s)\n", strings.Join(rec.Redacted, ", "))
	}
	return exitWith(r.ExitCode)
}

// execResult is the recorded outcome of a command.
type execResult struct {
	ExitCode      int     `json:"exitCode"`
	Stdout        *string `json:"stdout,omitzero"`
	StdoutBase64  *string `json:"stdoutBase64,omitzero"`
	Stderr        *string `json:"stderr,omitzero"`
	StderrBase64  *string `json:"stderrBase64,omitzero"`
	OutputOmitted bool    `json:"outputOmitted,omitzero"`
}

// output returns the recorded stdout and stderr.
func (r *execResult) output() (stdout, stderr []byte, err error) {
	if stdout, err = untext(r.Stdout, r.StdoutBase64); err == nil {
		stderr, err = untext(r.Stderr, r.StderrBase64)
	}
	return stdout, stderr, err
}

func untext(plain, coded *string) ([]byte, error) {
	switch {
	case plain != nil:
		return []byte(*plain), nil
	case coded != nil:
		return base64.StdEncoding.DecodeString(*coded)
	}
	return nil, nil
}

// texts returns b as plain text if it is valid UTF-8, otherwise in base64.
func texts(b []byte) (plain, coded *string) {
	if utf8.Valid(b) {
		s := string(b)
		return &s, nil
	}
	s := base64.StdEncoding.EncodeToString(b)
	return nil, &s
}

// execChild runs the command.
type execChild struct {
	*app
	args    []string
	signals *signalsOf
	limit   int // how many bytes of JSON may be recorded

	started bool        // run was called
	result  *execResult // nil: it did not run to its end
}

// kept passes output through and keeps a copy of it, unless there is more than limit.
type kept struct {
	through io.Writer
	limit   int

	mu   sync.Mutex // guards all below
	b    []byte
	over bool
}

func (k *kept) Write(p []byte) (int, error) {
	k.mu.Lock()
	if k.over = k.over || len(k.b)+len(p) > k.limit; k.over {
		k.b = nil
	} else {
		k.b = append(k.b, p...)
	}
	k.mu.Unlock()
	// If nobody reads the output any more, the command continues anyway.
	_, _ = k.through.Write(p)
	return len(p), nil
}

// run executes the command until it ends. Every exit code is an outcome, not an error.
func (c *execChild) run(ctx context.Context, _ client.Attempt) (execResult, error) {
	var none execResult
	c.started = true
	cmd := exec.Command(c.args[0], c.args[1:]...)
	stdout, stderr := &kept{through: c.stdout, limit: c.limit}, &kept{through: c.stderr, limit: c.limit}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.stdin, stdout, stderr
	cmd.WaitDelay = execPipes
	cmd.SysProcAttr = dieWithExec()
	// The kernel kills the command when this thread ends (dieWithExec), so the thread
	// must live as long as the command.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		// Unbound, so that the user can correct the command line and use the same key
		// again.
		return none, client.Unbound(err)
	}
	c.signals.running <- cmd.Process
	// If the cluster says that the key belongs to another holder, the command must
	// stop. If the cluster only does not answer, nobody else can run the command, so it
	// continues. Its outcome is recorded when the cluster is back.
	stop := context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		fmt.Fprintf(c.stderr, "onced: the lease was lost while the command ran: %v\n", cause)
		if !errors.Is(cause, client.ErrUnavailable) && !errors.Is(cause, client.ErrOverloaded) {
			_ = cmd.Process.Signal(syscall.SIGTERM)
		}
	})
	err := cmd.Wait()
	stop()
	c.signals.running <- nil
	state := cmd.ProcessState
	if state == nil {
		return none, fmt.Errorf("waiting for the command: %w", err)
	}
	result := execResult{ExitCode: state.ExitCode()}
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		result.ExitCode = 128 + int(status.Signal())
	}
	result.keep(stdout, stderr, c.limit)
	c.result = &result
	return result, nil
}

// keep adds the outputs to the result if both fit. Otherwise it sets OutputOmitted.
func (r *execResult) keep(stdout, stderr *kept, limit int) {
	whole := *r
	if !stdout.over && !stderr.over {
		whole.Stdout, whole.StdoutBase64 = texts(stdout.b)
		whole.Stderr, whole.StderrBase64 = texts(stderr.b)
		if b, err := json.Marshal(&whole); err == nil && len(b) <= limit {
			*r = whole
			return
		}
	}
	r.OutputOmitted = true
}
