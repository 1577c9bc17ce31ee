package keys

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/execchild"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/timeouts"
)

// Exit codes of exec's own failures. env, nice and timeout use the same ones.
const (
	ExitExecFailed      = 125 // the cluster does not let it run, or nobody knows whether it ran
	exitExecNotRunnable = 126 // the command was found and cannot be run
	ExitExecNotFound    = 127
)

// execSettleTimeout is how long exec tries to record the outcome of a command.
const execSettleTimeout = 2 * time.Minute

// execHolderSuffix ends the holder of a key of exec. By it, resolve and the console know which response
// the key needs, whatever its --operation is.
const execHolderSuffix = " (onced exec)"

func execHolderName() string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%.200s pid %d%s", cmp.Or(host, "unknown-host"), os.Getpid(), execHolderSuffix)
}

type execOptions struct {
	key, namespace, operation string
	endpoints, tokenFile      string
	trustFlags                cli.TLSAndLineageFlags
	lease, ttl, wait, timeout time.Duration
	redriveFor                time.Duration
	noDiscovery, exitCodeOnly bool
}

func execCommand(a *cli.App) *cobra.Command {
	var o execOptions
	cmd := &cobra.Command{
		Use:   "exec --key KEY [flags] -- COMMAND [ARGUMENT...]",
		Short: "Run a command once across all machines",
		Long: `Run a command once across all machines. The first machine to reserve the key runs
it. The others wait, then print its recorded output and exit with its code. So does
every later exec with the same key, until --ttl expires.

The exit code of the command is recorded and replayed (128 + N for signal N).
exec's own exit codes are 127 (command not found) and 126 (cannot be run), which
both release the key, and 125 for any other error.

If exec is killed, the key becomes uncertain when its lease expires, and nothing
runs until an operator resolves it (onced resolve). On Linux the command is killed
with exec. Its child processes, and the command on other systems, may keep running:
check for them before you resolve the key as not_applied.

With --redrive-for, a later exec runs the command again if the key is uncertain.
Set it only if every effect of the command goes to a receiver that deduplicates by
$ONCED_EFFECT_ID. In such a rerun only exit code 0 is recorded; any other leaves
the key uncertain, and exec exits with 125.

exec records no exit code if it gets SIGTERM or SIGHUP while the command runs, or if one
of them kills the command, as at a reboot or when an ssh session drops. The key becomes
uncertain, and exec exits with 125. Ctrl-C aborts a first run for good: after SIGINT or
SIGQUIT the exit code is recorded, and 0 counts as 128 + N.

If the cluster is unavailable or refuses the API token when the command ends, exec keeps
the outcome for two minutes, and reads --token-file again meanwhile.

An outage or a missing record does not stop the command. A takeover of the key
or a verdict does: exec then sends SIGTERM, records no exit code, and exits with 125.

SIGTERM is forwarded to the command. Output is streamed. If standard output does not
fit into the namespace's maxResponseBytes, or a secret in it is redacted, a replay
prints none of it, names the recorded exit code, and exits with 125. For a job whose
output nobody reads, use --exit-code-only.`,
		Example: `  onced exec --key backup:2026-11-30 --exit-code-only -- /usr/local/bin/backup --full
  onced exec --key migrate:0042 --lease 10m --ttl 30d -- ./migrate up
  onced exec --key report:week-48 --wait 0s -- ./report   # 125 if it is running elsewhere`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.UsageErrorf("COMMAND is required: put it after --")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 0 {
				return cli.UsageErrorf("put -- before the command, to separate its flags from those of exec")
			}
			return runExec(cmd.Context(), a, o, args)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&o.key, "key", "", "idempotency key of this run, the same on all machines (required)")
	cli.AddNamespaceFlag(cmd, &o.namespace)
	flags.StringVar(&o.operation, "operation", "exec",
		"stable name of the operation; reusing the key for another operation is a conflict")
	flags.DurationVar(&o.lease, "lease", 0, "lease, renewed while the command runs (default: the namespace's)")
	flags.DurationVar(&o.ttl, "ttl", 0, "how long the outcome is replayed (default: the namespace's)")
	flags.DurationVar(&o.wait, "wait", 24*time.Hour, "how long to wait for a run on another machine; 0s does not wait")
	flags.BoolVar(&o.exitCodeOnly, "exit-code-only", false, "record no output, and replay only the exit code")
	flags.DurationVar(&o.redriveFor, "redrive-for", 0,
		"how long after its first run an uncertain key may run again with the same $ONCED_EFFECT_ID: 1s to 30d")
	flags.StringVar(&o.endpoints, "endpoints", "",
		"base URLs of nodes, comma-separated (default $ONCED_ENDPOINTS, or "+cli.DefaultEndpoint+")")
	flags.BoolVar(&o.noDiscovery, "no-discovery", false,
		"use only these endpoints, and not the addresses that the nodes advertise")
	o.trustFlags.AddFlags(cmd)
	cli.AddAPITokenFileFlag(cmd, &o.tokenFile)
	flags.DurationVar(&o.timeout, "timeout", timeouts.Of(10*time.Second), "how long to keep trying to reach the cluster")
	return cmd
}

// runExec runs the command under the key, or replays its recorded outcome.
func runExec(ctx context.Context, a *cli.App, o execOptions, args []string) error {
	if o.key == "" {
		return cli.UsageErrorf("--key is required: it identifies this run")
	}
	if o.redriveFor != 0 && (o.redriveFor < idem.MinRedriveFor || o.redriveFor > idem.MaxRedriveFor) {
		return cli.UsageErrorf("--redrive-for %s: use 1s to 30d", idem.FormatDuration(o.redriveFor))
	}

	list := o.endpoints
	if list == "" {
		list = a.Getenv("ONCED_ENDPOINTS")
	}
	if list == "" {
		list = cli.DefaultEndpoint
	}

	options := o.trustFlags.ClientOptions(a)
	if o.noDiscovery {
		options = append(options, client.WithoutDiscovery())
	}
	log, report := newDeferredClientWarningLogger(a)
	defer report()
	c, err := client.New(append(options, client.WithEndpoints(cmdline.List(list)...), client.WithNamespace(o.namespace),
		client.WithLogger(log), client.WithHolder(execHolderName()),
		a.APITokenClientOption(o.tokenFile), client.WithBudget(o.timeout), client.WithSettleTimeout(execSettleTimeout))...)
	if err != nil {
		return cli.UsageErrorf("%v", err)
	}
	defer c.Close()

	ctx, signals := execchild.HandleSignals(ctx, func() bool { return cli.IsTerminal(os.Stdin) })
	defer signals.Stop()
	child := &execchild.Child{
		Args:     args,
		Stdin:    a.Stdin,
		Stdout:   cli.UnwrapEscapingWriter(a.Stdout),
		Stderr:   cli.UnwrapEscapingWriter(a.Stderr),
		Warnings: a.Stderr,
		Signals:  signals,
		Client:   c,
		Lease:    o.lease,
	}
	if !o.exitCodeOnly {
		child.RecordLimit = fetchExecOutputLimit(ctx, c)
	}
	out, err := client.Do(ctx, c, client.Call{
		Key: o.key, Operation: o.operation, Request: execRequestForFingerprint(args),
		TTL: o.ttl, Lease: o.lease, Wait: o.wait, ClaimTimeout: o.timeout, RedriveFor: o.redriveFor,
	}, child.Run, client.Detached())
	signals.RestoreDefaults() // a signal must still end exec while it blocks on output that nobody reads

	for _, note := range child.Notes {
		fmt.Fprintln(a.Stderr, "onced:", note)
	}
	if u, ok := errors.AsType[*client.UnrecordedError](err); ok && child.Result != nil &&
		errors.Is(u.Err, client.ErrUnauthorized) {
		err = awaitExecCommitAfterUnauthorized(a, c, o, child.Result, err)
	}

	switch {
	case out.Replayed:
		return replayExecOutcome(a, &out, err, o.exitCodeOnly)
	case child.Started && child.Result != nil:
		if err != nil { // it ran, so its exit code counts, but the user must also see the error
			fmt.Fprintf(a.Stderr, "onced: %s\n", execUnrecordedOutcomeMessage(err, o, child.Result))
			fmt.Fprintf(a.Stderr, "onced: %s\n", execImportHint(o, child.Result, fetchNamespaceTTL(c)))
		}
		if child.OutputLost && child.Result.ExitCode == 0 {
			return cli.SilentExitError(cli.ExitOutput)
		}
		return cli.SilentExitError(child.Result.ExitCode)
	}
	return explainExecFailure(a, err, o, child)
}

// awaitExecCommitAfterUnauthorized waits for the client to record an outcome that was refused because of the
// API token. The client sends it again in the background, and rereads the token file, but
// Close would wait only a few seconds for that. It returns refused if the outcome is still
// not recorded after execSettleTimeout.
func awaitExecCommitAfterUnauthorized(a *cli.App, c *client.Client, o execOptions, result *execchild.Result, refused error) error {
	fmt.Fprintf(a.Stderr, "onced: the command ended, and the cluster refuses the API token: "+
		"trying for %s to record the outcome; if you stop that, record it with: %s\n",
		cli.HumanDuration(execSettleTimeout), manualExecCommitCommandLine(refused, o, result))
	ctx, cancel := context.WithTimeout(context.Background(), execSettleTimeout)
	defer cancel()
	for c.Unrecorded() > 0 {
		if apicall.Pause(ctx, 100*time.Millisecond) != nil {
			return refused
		}
	}
	// The client also drops an outcome that the cluster rejects, so ask what has become of it.
	record, err := c.Get(context.Background(), client.GetRequest{Key: o.key})
	if err != nil {
		return refused
	}
	if cmp.Or(record.Verdict, record.Status) != "committed" {
		return fmt.Errorf("the key is %s by now", record.Status)
	}
	fmt.Fprintln(a.Stderr, "onced: the key is committed")
	return nil
}

// execRequestForFingerprint returns what identifies a command line. Its digest is stored. An argument
// that is not UTF-8 becomes an object, which no text can equal.
func execRequestForFingerprint(args []string) map[string]any {
	words := make([]any, len(args))
	for i, arg := range args {
		words[i] = arg
		if !utf8.ValidString(arg) {
			words[i] = map[string]string{"base64": base64.StdEncoding.EncodeToString([]byte(arg))}
		}
	}
	return map[string]any{"args": words}
}

// explainExecFailure returns an error that says in one sentence why nothing ran, or that
// nobody knows how the run ended.
func explainExecFailure(a *cli.App, err error, o execOptions, child *execchild.Child) error {
	nsFlag := ""
	if o.namespace != cli.DefaultNamespace {
		nsFlag = " -n " + o.namespace
	}

	if errors.Is(err, client.ErrNotStarted) {
		code := ExitExecFailed
		switch {
		case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist):
			code = ExitExecNotFound
		case child.Started:
			code = exitExecNotRunnable
		}
		if u, ok := errors.AsType[*client.UnrecordedError](err); ok {
			return cli.NewExitError(
				code,
				fmt.Sprintf("%s did not start (%v), and its key could not be released: %v",
					strconv.Quote(child.Args[0]), unwrapProcessStartError(u.Run), u.Err),
				"once the key is uncertain, free it: onced resolve "+o.key+nsFlag+" --token "+u.Token+
					" --verdict not_applied --unbound --reason WHY --actor YOU",
			)
		}
		return cli.NewExitError(
			code,
			fmt.Sprintf("%s did not start, and its key was released: %v",
				strconv.Quote(child.Args[0]), unwrapProcessStartError(err)),
			"",
		)
	}
	if !child.Started && child.Signals.Interrupted() && !errors.Is(err, client.ErrUncertain) {
		return cli.NewExitError(ExitExecFailed, "interrupted before it began: nothing ran", "")
	}

	resolve := func(token string) string {
		hint := "check what happened, then resolve the key: onced resolve " + o.key + nsFlag +
			" --token " + token + " --verdict committed|failed|not_applied --reason WHY --actor YOU"
		if o.redriveFor != 0 {
			hint += "\n  if onced key get shows an effect id, look for that at the receiver; " +
				"failed and not_applied then need --all-attempts"
		}
		return hint
	}
	if u, ok := errors.AsType[*client.UncertainError](err); ok {
		if child.StoppedFor != nil {
			return cli.NewExitError(
				ExitExecFailed,
				fmt.Sprintf("exec sent SIGTERM to the command, which may have done some or all of its work, "+
					"and did not record its %v: %v", u.Err, child.StoppedFor),
				"check that none of its processes is left; "+
					"then see whether another attempt has the key, or it needs a verdict: "+
					"onced key get "+o.key+nsFlag,
			)
		}
		if child.TerminatedBy != "" {
			return cli.NewExitError(
				ExitExecFailed,
				fmt.Sprintf("%s interrupted the command, which may be half done, so exec did not record its %v", child.TerminatedBy, u.Err),
				finishByRedriveHint(u.RedriveUntil)+resolve(u.Token),
			)
		}
		if child.Redriven || !child.Started {
			return cli.NewExitError(
				ExitExecFailed,
				fmt.Sprintf("the redrive failed (%v), and an earlier run may have taken effect",
					unwrapProcessStartError(u.Err)),
				"run the same command again; or "+resolve(u.Token),
			)
		}
		return cli.NewExitError(
			ExitExecFailed,
			fmt.Sprintf("the command started, and its outcome is unknown: %v", u.Err),
			resolve(u.Token),
		)
	}

	p, ok := errors.AsType[*idem.Error](err)
	if !ok {
		return cli.NewExitError(ExitExecFailed, fmt.Sprintf("nothing ran: %v", err), "")
	}
	sentence := fmt.Sprintf("nothing ran: %s (%s)", cmp.Or(p.Detail, "it was refused"), p.Code)
	hint := a.HintForErrorCode(&apicall.Refusal{Problem: idem.Problem{Code: p.Code, Verdict: p.Verdict}},
		cli.ErrorHintSubject{Verb: "exec", Namespace: o.namespace, Key: o.key})
	switch p.Code {
	case idem.CodeUncertain:
		sentence = "an earlier run started, and its outcome is unknown (" + string(p.Code) + ")"
		if o.redriveFor != 0 {
			sentence += ": " + p.Detail
		}
		hint = resolve("TOKEN") + "\n  for its fencing token: onced key get " + o.key + nsFlag
	case idem.CodeKeyConflict:
		sentence = "the key was used for another command or other arguments (" + string(p.Code) + ")"
		hint = "use another key only for other work; the earlier job may be done or half done, so inspect it: onced key get " + o.key + nsFlag
	case idem.CodeUnavailable, idem.CodeOverloaded:
		sentence = "the cluster is unavailable, so nothing ran (" + string(p.Code) + ")"
		hint = "see why: onced node ls; then run the same command again"
		if p.Detail == apicall.NoNode {
			sentence = fmt.Sprintf("nothing ran: %v", err)
		} else if cause := apicall.Cause(err); cause != nil {
			sentence += ": " + cause.Error()
			if remedy := cli.ConnectionErrorHint(cause); remedy != "" {
				sentence, hint = fmt.Sprintf("no endpoint leads to the cluster, so nothing ran (%s): %v", p.Code, cause), remedy
			}
		}
	case idem.CodeInFlight:
		sentence = "another machine is still running it after --wait (" + string(p.Code) + ")"
		if o.redriveFor != 0 {
			sentence += "; or the pause between two redrives is not over"
		}
	}
	return cli.NewExitError(ExitExecFailed, sentence, hint)
}

// finishByRedriveHint begins the hint for an interrupted job. until is the last start of a redrive, or zero.
func finishByRedriveHint(until time.Time) string {
	if until.IsZero() {
		return ""
	}
	if time.Now().After(until) {
		return "the window of --redrive-for is over, so "
	}
	return "to finish it, run the same command with the same key before " + until.UTC().Format(time.RFC3339) + "; or "
}

// unwrapProcessStartError returns err without the program's name, which the message already has.
func unwrapProcessStartError(err error) error {
	if e, ok := errors.AsType[*exec.Error](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// execUnrecordedOutcomeMessage returns the message for a command that ended, but whose outcome the
// cluster did not record.
func execUnrecordedOutcomeMessage(err error, o execOptions, result *execchild.Result) string {
	cause := err
	if u, ok := errors.AsType[*client.UnrecordedError](err); ok {
		cause = u.Err
	}
	if isAttemptUnknown(cause) {
		return fmt.Sprintf("the command ended and its outcome was not recorded (%v)", cause)
	}
	if errors.Is(cause, client.ErrNamespaceRetired) {
		return "the command ended and its outcome was not recorded, because its namespace was deleted (namespace_retired): " +
			"in the cluster that has the namespace after a move or a restore, record it with: " +
			manualExecCommitCommandLine(err, o, result)
	}
	return fmt.Sprintf("the command ended and its outcome was not recorded (%v): record it with: %s",
		cause, manualExecCommitCommandLine(err, o, result))
}

// manualExecCommitCommandLine returns the command line that records an exit code which err has left
// unrecorded.
func manualExecCommitCommandLine(err error, o execOptions, result *execchild.Result) string {
	token := "TOKEN"
	if u, ok := errors.AsType[*client.UnrecordedError](err); ok {
		token = u.Token
	}
	return fmt.Sprintf(`onced commit %s -n %s --token %s --response '%s'`, o.key, o.namespace, token, result.JSONWithoutOutput())
}

// fetchExecOutputLimit returns how many bytes of output are kept. A result above the namespace's limit
// would lose its exit code too, so an unknown limit counts as the lowest default of any release.
func fetchExecOutputLimit(ctx context.Context, c *client.Client) int {
	if limit := fetchExecPolicy(ctx, c).MaxResponseBytes; limit != nil {
		return int(*limit)
	}
	return 64 << 10
}

// fetchExecPolicy returns the namespace's policy, or an empty one if it cannot be read.
func fetchExecPolicy(ctx context.Context, c *client.Client) idem.Policy {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(2*time.Second))
	defer cancel()
	ns, err := c.GetNamespace(ctx)
	if err != nil {
		return idem.Policy{}
	}
	return ns.Policy
}
