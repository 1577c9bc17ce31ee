package admin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

const (
	maxKeysPerForgetStep = 1000
	// A step is repeated for a minute: through an election, or while full disks free the space of earlier steps.
	forgetRetryPause = 500 * time.Millisecond
	forgetRetryFor   = time.Minute
)

// keyForgetter is one run of onced ns forget.
type keyForgetter struct {
	*cli.App
	client      cli.APIClient
	namespace   string
	before, key string
	sent        cli.SentKeyFlags
	why         cli.ReasonAndActor
	yes, dryRun bool

	reached bool // a step has succeeded, so a failure may pass
}

type forgetRequest struct {
	Before string `json:"before,omitzero"`
	Key    string `json:"key,omitzero"`
	Cursor string `json:"cursor,omitzero"`
	Limit  int    `json:"limit,omitzero"`
	DryRun bool   `json:"dryRun,omitzero"`
	cli.ReasonAndActor
}

// forgetReport is the output of -o json.
type forgetReport struct {
	Namespace string `json:"namespace"`
	Before    string `json:"before,omitzero"`
	Key       string `json:"key,omitzero"`
	Keys      int    `json:"keys"` // that were counted
	Retained  int    `json:"retained"`
	Removed   int    `json:"removed"`
	DryRun    bool   `json:"dryRun,omitzero"`
}

func nsForgetCommand(a *cli.App) *cobra.Command {
	f := &keyForgetter{App: a}
	cmd := &cobra.Command{
		Use:   "forget NAME --before DATE | --key KEY",
		Short: "Remove kept keys to free their space; each can then run again",
		Long: `Remove the keys of a namespace that were settled before a date, or one key. Only keys
whose ttl and retention have ended are removed, and never an uncertain one.

DANGER: a forgotten key runs again if it is sent again.

The command counts the keys, and asks before it removes any. It works while the cluster
serves, and on disks that are too full for new keys. If it is interrupted, run it again.
See docs/keys/lifetime.md#forget-keys.`,
		Example: `  onced ns forget shop --before 2026-01-01 --dry-run
  onced ns forget shop --before 400d --reason 'no order is retried after a year' --yes
  onced ns forget shop --key order-0001`,
		Args: requireOneNamespaceArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			f.namespace = args[0]
			if err := f.resolveSelection(cmd); err != nil {
				return err
			}
			return f.run(cmd.Context())
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&f.before, "before", "",
		"forget the keys settled before this `DATE`: a day in UTC such as 2026-01-01, a time with its zone, or an age such as 400d")
	flags.StringVar(&f.key, "key", "", "forget only this key")
	f.sent.AddFlags(cmd, "the key as a client sent it to a gateway, instead of --key")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only count the keys")
	flags.BoolVar(&f.yes, "yes", false, "confirm without a question")
	flags.StringVar(&f.why.Reason, "reason", "onced ns forget", "reason, for the audit trail")
	cli.AddActorFlag(cmd, &f.why.Actor)
	f.client.AddFlags(cmd)
	return cmd
}

var ageInMinutes = regexp.MustCompile(`^[0-9.]+m$`)

// resolveSelection checks the flags, and leaves either a time in before or a stored key in key.
func (f *keyForgetter) resolveSelection(cmd *cobra.Command) (err error) {
	if err := f.sent.Validate(cmd); err != nil {
		return err
	}
	given := 0
	for _, name := range []string{"before", "key", "sent"} {
		if cmd.Flags().Changed(name) {
			given++
		}
	}

	switch {
	case given != 1:
		return cli.UsageErrorf("give one of --before DATE, --key KEY and --sent KEY")
	case f.sent.Sent != "":
		lookup := cli.NewStrongKeyFinder(f.App, &f.client)
		if f.key, err = lookup.StoredKeyForWrite(cmd.Context(), f.namespace, f.sent.Key, false); err != nil {
			return f.explain(err)
		}
	case cmd.Flags().Changed("key"):
		if bad := idem.CheckKey(f.key); bad != nil {
			return cli.NewExitError(cli.ExitUsage, "--key: "+bad.Detail, sentKeyToForgetHint)
		}
	case ageInMinutes.MatchString(f.before):
		return cli.UsageErrorf("--before %s: m means minutes, not months; give the age in days, such as 180d", f.before)
	default:
		before, err := cli.ParsePastTime("--before", f.before, server.WallClock()())
		f.before = before.UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano)
		return err
	}
	return nil
}

const sentKeyToForgetHint = "for a key that a client sent to a gateway, use --sent KEY"

func (f *keyForgetter) run(ctx context.Context) error {
	report := forgetReport{Namespace: f.namespace, Before: f.before, Key: f.key, DryRun: f.dryRun}
	before, err := f.countKeys(ctx, &report)
	if err != nil {
		return f.explain(err)
	}
	f.describeSelection(&report)

	if report.Keys > 0 && !f.dryRun {
		if !f.yes && !askForYes(f.App, "Type yes to forget "+cli.Pluralize(report.Keys, "key", "keys")+": ") {
			return cli.NewExitError(cli.ExitUsage, "nothing was forgotten: it was not confirmed", "to confirm it without a question, add --yes")
		}
		if err := f.removeKeys(ctx, before, &report); err != nil {
			fmt.Fprintf(f.Stderr, "stopped after %s of %s\n", cli.FormatThousands(int64(report.Removed)), cli.Pluralize(report.Keys, "key", "keys"))
			return f.explain(err)
		}
		if missing := report.Keys - report.Removed; missing > 0 {
			fmt.Fprintf(f.Stderr, "The count below lacks %s. A step whose response was lost, as in an election, removes keys without counting them.\n"+
				"To see whether any are left, repeat the command with --dry-run.\n", cli.Pluralize(missing, "key", "keys"))
		}
	}

	switch {
	case f.client.Out.JSON:
		return f.PrintJSON(report)
	case f.dryRun:
		return cli.PrintTable(f.Stdout, "would forget\t"+cli.Pluralize(report.Keys, "key", "keys"))
	}
	return cli.PrintTable(f.Stdout, "forgotten\t"+cli.Pluralize(report.Removed, "key", "keys"))
}

// countKeys fills in the counts of report. It returns the time with which to remove those keys, which
// is earlier than --before if other keys could otherwise come to match while the command runs.
func (f *keyForgetter) countKeys(ctx context.Context, report *forgetReport) (before string, err error) {
	show := f.NewThrottledProgressPrinter()
	request := forgetRequest{Before: f.before, Key: f.key, DryRun: true}
	var narrowest time.Time
	for {
		step, err := f.takeStep(ctx, request)
		if err != nil {
			return "", err
		}
		report.Keys, report.Retained = report.Keys+step.Keys, report.Retained+step.Retained
		if at, err := time.Parse(time.RFC3339, step.Before); err == nil && at.After(narrowest) {
			narrowest, before = at, step.Before
		}
		if request.Cursor = step.NextCursor; request.Cursor == "" {
			break
		}
		show(func() string { return "counting: " + cli.Pluralize(report.Keys, "key", "keys") + " so far" })
	}

	if at, _ := time.Parse(time.RFC3339, f.before); report.Retained == 0 && at.Before(server.WallClock()()) {
		return f.before, nil
	}
	return before, nil
}

func (f *keyForgetter) describeSelection(report *forgetReport) {
	switch {
	case f.key != "" && report.Keys == 0 && f.sent.Sent == "":
		fmt.Fprintf(f.Stderr, "%s has no key %s; %s\n", f.namespace, f.key, sentKeyToForgetHint)
	case f.key != "" && report.Keys == 0:
		fmt.Fprintf(f.Stderr, "%s has no key that was sent as %s\n", f.namespace, strconv.Quote(f.sent.Sent))
	case f.key != "":
		fmt.Fprintf(f.Stderr, "1 key of %s would be forgotten: %s\nThe key could RUN AGAIN if it is sent again.\n", f.namespace, f.key)
	default:
		fmt.Fprintf(f.Stderr, "%s of %s, settled before %s, would be forgotten.\n",
			cli.Pluralize(report.Keys, "key", "keys"), f.namespace, f.before)
		if report.Retained > 0 {
			fmt.Fprintf(f.Stderr, "%s, because the ttl and retention have not ended.\n",
				cli.Pluralize(report.Retained, "other key from before then stays", "other keys from before then stay"))
		}
		if report.Keys > 0 {
			fmt.Fprintln(f.Stderr, "Each forgotten key could RUN AGAIN if it is sent again.")
		}
	}
}

// removeKeys takes steps until it has removed as many keys as were counted, or has seen all.
func (f *keyForgetter) removeKeys(ctx context.Context, before string, report *forgetReport) error {
	show := f.NewThrottledProgressPrinter()
	request := forgetRequest{Before: before, Key: f.key}
	for report.Removed < report.Keys {
		if f.key == "" {
			request.Limit = min(maxKeysPerForgetStep, report.Keys-report.Removed)
		}
		step, err := f.takeStep(ctx, request)
		if err != nil {
			return err
		}
		report.Removed += step.Keys
		if request.Cursor = step.NextCursor; request.Cursor == "" {
			break
		}
		show(func() string {
			return "forgetting: " + cli.FormatThousands(int64(report.Removed)) + " of " + cli.Pluralize(report.Keys, "key", "keys")
		})
	}
	return nil
}

// takeStep sends one call. It may repeat the call, because a step finds nothing where it has been before.
func (f *keyForgetter) takeStep(ctx context.Context, request forgetRequest) (step httpapi.ForgetStep, err error) {
	request.ReasonAndActor = f.why
	body, err := cli.MarshalBody(request)
	if err != nil {
		return step, err
	}

	show := f.NewThrottledProgressPrinter()
	for began := time.Now(); ; {
		r, err := f.client.Do(ctx, f.App, "POST", cli.NamespaceAPIPath(f.namespace, "forget"), body, 0)
		if err == nil {
			f.reached = true
			return step, cli.UnmarshalResponse(r, &step)
		}
		if !f.reached || !isClusterBusyOrAway(err) || time.Since(began) > forgetRetryFor {
			return step, err
		}
		show(func() string { return "waiting: " + err.Error() })
		select {
		case <-time.After(forgetRetryPause):
		case <-ctx.Done():
			return step, ctx.Err()
		}
	}
}

func isClusterBusyOrAway(err error) bool {
	if refusal, ok := errors.AsType[*apicall.Refusal](err); ok {
		return refusal.Problem.Code == idem.CodeUnavailable || refusal.Problem.Code == idem.CodeOverloaded
	}
	_, away := errors.AsType[*apicall.NoResponseError](err)
	return away
}

func (f *keyForgetter) explain(err error) error {
	if refusal, ok := errors.AsType[*apicall.Refusal](err); ok && refusal.Problem.Code == idem.CodeRouteNotFound {
		return cli.NewExitError(
			cli.ExitCodeForProblem(idem.CodeUpgradeNeeded, refusal.Status), "the node is too old to forget keys",
			"upgrade all nodes, and run: onced upgrade finish",
		)
	}
	return f.ExplainCallError(err, cli.ErrorHintSubject{Verb: "ns forget", Namespace: f.namespace, Key: f.key}, f.client.Out)
}

// askForYes prints a question, and reports whether the user agrees.
func askForYes(a *cli.App, question string) bool {
	fmt.Fprint(a.Stderr, question)
	line, _ := bufio.NewReader(a.Stdin).ReadString('\n')
	if !strings.HasSuffix(line, "\n") { // the input has ended, so the prompt's line is still open
		fmt.Fprintln(a.Stderr)
	}
	typed := strings.ToLower(strings.TrimSpace(line))
	return typed == "yes" || typed == "y"
}
