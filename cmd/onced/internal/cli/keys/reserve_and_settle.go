package keys

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

func reserveCommand(a *cli.App) *cobra.Command {
	var (
		client                          cli.APIClient
		namespace, operation, request   string
		attemptID, holder               string
		lease, ttl, wait, redriveFor    time.Duration
		leaseFlag, ttlFlag, requestFlag = "lease", "ttl", "request"
	)
	cmd := &cobra.Command{
		Use:   "reserve KEY",
		Short: "Reserve a key before running its work, or get its recorded outcome",
		Long: `Reserve a key. One caller gets "reserved" and a fencing token: it runs the work,
then commits or releases with that token. Other callers get the recorded outcome
("replayed", exit code 0) or an error: the key is in flight (6), uncertain (7),
used for another request (5) or expired (9).

A retry with the same --attempt-id returns the same grant, so a lost response is
harmless. If you give none, one is generated and printed.`,
		Example: `  onced reserve order-0001 --request '{"amount":10}'
  onced reserve order-0001 --request @order.json --operation payments.create
  onced reserve order-0001 --wait 30s      # wait if another attempt is running
  onced reserve order-0001 -o json | jq -r .token`,
		Args: requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			key := args[0]
			if attemptID == "" {
				attemptID = rand.Text()
			}
			body := idem.ReserveRequest{
				Key:       &key,
				Operation: operation,
				AttemptID: attemptID,
				Holder:    cmp.Or(holder, defaultHolderName(a)),
			}
			var err error
			if cmd.Flags().Changed(requestFlag) {
				if body.Request, err = a.ReadJSONArgument("--request", request); err != nil {
					return err
				}
			}

			if cmd.Flags().Changed(leaseFlag) {
				body.Lease = lease.String()
			}
			if cmd.Flags().Changed(ttlFlag) {
				body.TTL = ttl.String()
			}
			if cmd.Flags().Changed("redrive-for") {
				body.RedriveFor = redriveFor.String()
			}
			if wait > 0 {
				body.Wait = wait.String()
			}

			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "reserve", Namespace: namespace, Key: key, AttemptID: attemptID}, body, wait)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	flags.StringVar(&operation, "operation", "",
		"stable name of the operation; reusing the key for another operation is a conflict")
	flags.StringVar(&request, requestFlag, "", "the request: JSON, @FILE, or - for standard input; only its digest is stored")
	flags.StringVar(&attemptID, "attempt-id", "", "id of this attempt: 16 to 128 random characters (default: generated)")
	flags.DurationVar(&lease, leaseFlag, 0, "how long the holder may work before it must extend (default: the namespace's)")
	flags.DurationVar(&ttl, ttlFlag, 0, "how long the outcome is replayed after it is settled (default: the namespace's)")
	flags.DurationVar(&wait, "wait", 0, "if the key is in flight, wait this long for its outcome, at most 60s")
	flags.DurationVar(&redriveFor, "redrive-for", 0,
		"how long a retry may take over the key if it becomes uncertain; "+
			"use only if the receiver deduplicates by effect id")
	flags.StringVar(&holder, "holder", "", "name of the holder, shown to operators (default: user and host)")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

// defaultHolderName returns the user and the host, for example "ann on web1", or "" if they are
// not known.
func defaultHolderName(a *cli.App) string {
	host, _ := os.Hostname()
	who := strings.TrimPrefix(a.Getenv("USER")+" on "+host, " on ")
	if idem.CheckHolder(who) != nil {
		return ""
	}
	return who
}

func commitCommand(a *cli.App) *cobra.Command {
	var (
		client                     cli.APIClient
		namespace, token, response string
		ttl                        time.Duration
	)
	cmd := &cobra.Command{
		Use:   "commit KEY --token TOKEN",
		Short: "Record the successful outcome of a reserved key",
		Long: `Record the successful outcome of a reserved key. Every later reserve replays it.
Repeating the same commit changes nothing.`,
		Example: `  onced commit order-0001 --token 1700000000000001 --response '{"id":7}'
  onced commit order-0001 --token 1700000000000001 --response @response.json
  run-it | onced commit order-0001 --token 1700000000000001 --response -`,
		Args: requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFencingToken(token, args[0]); err != nil {
				return err
			}

			body := idem.SettleRequest{Key: &args[0], Token: &token}
			if cmd.Flags().Changed("response") {
				var err error
				if body.Response, err = a.ReadJSONArgument("--response", response); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("ttl") {
				body.TTL = ttl.String()
			}
			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "commit", Namespace: namespace, Key: args[0]}, body, 0)
		},
	}

	cmd.Flags().SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "fencing token from reserve (required)")
	cmd.Flags().StringVar(&response, "response", "", "response to record: JSON, @FILE, or - for standard input")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "how long the outcome is replayed (default: the ttl of the reserve)")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

func failCommand(a *cli.App) *cobra.Command {
	var (
		client                                cli.APIClient
		namespace, token, errorCode, response string
		allAttempts                           bool
		ttl                                   time.Duration
	)
	cmd := &cobra.Command{
		Use:   "fail KEY --token TOKEN --error-code CODE",
		Short: "Record the permanent failure of a reserved key",
		Long: `Record that the work of a key ran and failed permanently. Every later reserve
replays the failure, and the work does not run again. Repeating the same fail
changes nothing.

If the work certainly did not start, use onced release. If it may have run (a
timeout after the request was sent), use onced doubt.

Do not fail an order's key for a declined card: no other card could pay the order.
Use onced release --unbound.`,
		Example: `  onced fail order-0001 --token 1700000000000001 --error-code out_of_stock
  onced fail order-0001 --token 1700000000000001 --error-code out_of_stock --response @response.json`,
		Args: requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFencingToken(token, args[0]); err != nil {
				return err
			}
			if errorCode == "" {
				return cli.UsageErrorf("--error-code is required, for example: --error-code out_of_stock")
			}

			body := idem.SettleRequest{Key: &args[0], Token: &token, ErrorCode: errorCode, AllAttempts: allAttempts}
			if cmd.Flags().Changed("response") {
				var err error
				if body.Response, err = a.ReadJSONArgument("--response", response); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("ttl") {
				body.TTL = ttl.String()
			}
			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "fail", Namespace: namespace, Key: args[0]}, body, 0)
		},
	}

	cmd.Flags().SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "fencing token from reserve (required)")
	cmd.Flags().StringVar(&errorCode, "error-code", "", "machine-readable code of the failure (required)")
	addAllAttemptsFlag(cmd, &allAttempts)
	cmd.Flags().StringVar(&response, "response", "", "error response to record: JSON, @FILE, or - for standard input")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "how long the outcome is replayed (default: the ttl of the reserve)")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

func releaseCommand(a *cli.App) *cobra.Command {
	var (
		client                   cli.APIClient
		namespace, token, reason string
		unbound                  bool
	)
	cmd := &cobra.Command{
		Use:   "release KEY --token TOKEN",
		Short: "Release a reserved key whose work certainly did not run",
		Long: `Release a reserved key, so that the next reserve is granted. Release only if the
work certainly did not run. After a timeout or a broken connection use onced
doubt instead, which prevents a second run.

The next reserve must be for the same request. --unbound lifts that rule: use it
if the request was rejected without any effect, such as for a declined card or a
missing login.`,
		Example: `  onced release order-0001 --token 1700000000000001
  onced release order-0001 --token 1700000000000001 --reason 'the exchange was closed'`,
		Args: requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFencingToken(token, args[0]); err != nil {
				return err
			}
			body := idem.SettleRequest{Key: &args[0], Token: &token, Reason: reason, Unbound: unbound}
			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "release", Namespace: namespace, Key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "fencing token from reserve (required)")
	cmd.Flags().StringVar(&reason, "reason", "", "reason, for the audit trail")
	cmd.Flags().BoolVar(&unbound, "unbound", false, "allow the next reserve to be for another request")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

func doubtCommand(a *cli.App) *cobra.Command {
	var (
		client                   cli.APIClient
		namespace, token, reason string
	)
	cmd := &cobra.Command{
		Use:   "doubt KEY --token TOKEN --reason REASON",
		Short: "Mark a reserved key as uncertain: its work may or may not have run",
		Long: `Report that the holder has ended its attempt and does not know the outcome, for example
after a timeout or a broken connection. The key becomes uncertain at once, so it
can be settled without waiting for the lease to expire. It does not run meanwhile.

When the outcome is known, the holder runs onced commit, fail or release with the
same fencing token, or an operator runs onced resolve.`,
		Example: `  onced doubt order-0001 --token 1700000000000001 --reason 'no response from the bank'`,
		Args:    requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFencingToken(token, args[0]); err != nil {
				return err
			}
			if reason == "" {
				return cli.UsageErrorf("--reason is required: tell the operator what happened")
			}
			body := idem.SettleRequest{Key: &args[0], Token: &token, Reason: reason}
			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "doubt", Namespace: namespace, Key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "fencing token from reserve (required)")
	cmd.Flags().StringVar(&reason, "reason", "", "what happened, for the operator who investigates (required)")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

func extendCommand(a *cli.App) *cobra.Command {
	var (
		client           cli.APIClient
		namespace, token string
		lease            time.Duration
	)
	cmd := &cobra.Command{
		Use:   "extend KEY --token TOKEN",
		Short: "Extend the lease of a reserved key",
		Long: `Extend the lease of a reserved key, counted from now. Extend before the lease
expires, or the key becomes uncertain. An extension never shortens a lease, and
is capped at the namespace's maxLease.`,
		Example: `  onced extend order-0001 --token 1700000000000001
  onced extend order-0001 --token 1700000000000001 --lease 5m`,
		Args: requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFencingToken(token, args[0]); err != nil {
				return err
			}

			body := idem.SettleRequest{Key: &args[0], Token: &token}
			if cmd.Flags().Changed("lease") {
				body.Lease = lease.String()
			}
			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "extend", Namespace: namespace, Key: args[0]}, body, 0)
		},
	}

	cmd.Flags().SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "fencing token from reserve (required)")
	cmd.Flags().DurationVar(&lease, "lease", 0, "new lease, counted from now (default: the namespace's lease)")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

func cancelCommand(a *cli.App) *cobra.Command {
	var (
		client            cli.APIClient
		namespace, reason string
	)
	cmd := &cobra.Command{
		Use:   "cancel KEY --reason REASON",
		Short: "Cancel a key that has not started, so that it never runs",
		Long: `Cancel a key, so that a request that still arrives with it never runs. Only a key
that is unused or released can be cancelled. A key that is in flight, uncertain or
settled is reported and left unchanged. The cancel is written to the audit trail.`,
		Example: `  onced cancel order-0001 --reason 'the customer called the order off'`,
		Args:    requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if reason == "" {
				return cli.UsageErrorf("--reason is required for the audit trail")
			}
			body := idem.SettleRequest{Key: &args[0], Reason: reason}
			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "cancel", Namespace: namespace, Key: args[0]}, body, 0)
		},
	}

	cmd.Flags().SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&reason, "reason", "", "reason, for the audit trail (required)")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

// requireOneKeyArg checks that the only argument is a key.
func requireOneKeyArg(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return cli.UsageErrorf("which KEY?")
	case 1:
		return nil
	}
	return cli.UsageErrorf("expected one KEY, got %d arguments: put JSON in quotes", len(args))
}

// sendDataPlaneCallAndPrint sends a call of the data plane and prints the response.
func sendDataPlaneCallAndPrint(
	a *cli.App, cmd *cobra.Command, client *cli.APIClient, subject cli.ErrorHintSubject, body any, wait time.Duration,
) error {
	b, err := cli.MarshalBody(body)
	if err != nil {
		return err
	}
	r, err := client.Do(cmd.Context(), a, "POST", cli.NamespaceAPIPath(subject.Namespace, subject.Verb), b, wait)
	if err != nil {
		return a.ExplainCallError(err, subject, client.Out)
	}
	return printDataPlaneResponse(a, r, subject, client.Out, func(record *idem.Record) bool {
		return isRecordKeptForever(cmd.Context(), a, client, record)
	})
}

// printDataPlaneResponse prints the response to a call of the data plane.
func printDataPlaneResponse(
	a *cli.App, r *apicall.Response, subject cli.ErrorHintSubject, out cli.OutputFormat, keptForever func(*idem.Record) bool,
) error {
	var response idem.Answer
	if err := cli.UnmarshalResponse(r, &response); err != nil {
		return err
	}

	key := subject.Key
	if response.Record != nil {
		key = response.Record.Key
	}
	if response.Token != "" {
		a.LostOutputHint = fmt.Sprintf("claimed: key %s, token %s\n  run it and commit, or release it: %s",
			key, response.Token,
			subject.CommandLineWithNamespace(fmt.Sprintf("release %s --token %s", key, response.Token)))
	}
	if response.Token != "" && response.Redrives > 0 {
		a.LostOutputHint = fmt.Sprintf("claimed again: key %s, token %s\n  run it with the effect id %s and commit, or: %s",
			key, response.Token, response.EffectID,
			subject.CommandLineForKey("doubt", key, "--token", response.Token, "--reason 'not sent again'"))
	}
	if out.JSON {
		return a.PrintRawResponse(r)
	}

	lines := []string{response.Outcome + "\t" + key}
	if response.Outcome == "reserved" {
		lines = append(lines, "token\t"+response.Token)
		attempt := fmt.Sprintf("attempt\t%d, id %s", response.Attempt, response.AttemptID)
		if response.Resumed != nil && *response.Resumed {
			attempt += " (resumed)"
		}
		lines = append(lines, attempt, "lease\t"+response.LeaseRemaining)
		lines = append(lines, effectIDAndRedriveLines(response.EffectID, response.RedriveUntil, response.Redrives)...)
		if p := response.PreviousAttempt; p != nil && response.Redrives == 0 {
			lines = append(lines,
				fmt.Sprintf("before\tattempt %d %s, claimed %s: check whether it ran", p.Attempt, p.Ended, p.ClaimedAt))
		}
		cli.PrintTable(a.Stdout, lines...)
		printStepsAfterGrant(a, &response, subject, key)
		return nil
	}

	if response.LeaseRemaining != "" {
		lines = append(lines, "lease\t"+response.LeaseRemaining)
	}
	if response.Record != nil {
		response.Record.KeptForever = keptForever(response.Record)
		lines = append(lines, recordDetailLines(response.Record, r.Time())...)
	}
	return cli.PrintTable(a.Stdout, lines...)
}

// printStepsAfterGrant prints the commands that can end a granted attempt. None of them bars a key
// for good unless its comment says so: a declined card must leave its order payable.
func printStepsAfterGrant(a *cli.App, response *idem.Answer, subject cli.ErrorHintSubject, key string) {
	step := func(verb, comment string, flags ...string) {
		flags = append([]string{"--token", response.Token}, flags...)
		line := subject.CommandLineWithNamespace(verb + " " + key + " " + strings.Join(flags, " "))
		if strings.HasPrefix(key, "-") {
			line = subject.CommandLineForKey(verb, key, flags...)
		}
		fmt.Fprintf(a.Stdout, "  %s   # %s\n", line, comment)
	}

	run := "run it"
	if response.EffectID != "" {
		run = "run it with the effect id"
	}
	if response.Redrives > 0 {
		run = "an earlier attempt may have run, so the key must not be released; " + run
	}
	fmt.Fprintf(a.Stdout, "\n%s, then:\n", run)

	step("commit", "it ran", `--response '{"ok":true}'`)
	if response.Redrives == 0 {
		step("release", "it certainly did not run")
		step("release", "it was declined, and another request may follow, such as another card", "--unbound")
	} else {
		step("doubt", "it was declined; an operator can then allow another card: "+
			subject.CommandLineForKey("key get", key), "--reason declined")
		step("fail", "the receiver has stored a failure for the id, and no request may ever use this key again",
			"--error-code prohibited --all-attempts")
	}
	step("doubt", "the outcome is unknown", "--reason 'timed out'")
}

// requireFencingToken returns a usage error if the token is missing.
func requireFencingToken(token, key string) error {
	if token == "" {
		return cli.UsageErrorf("--token is required: use the fencing token from onced reserve %s", key)
	}
	return nil
}

// isRecordKeptForever reports whether the record in the response to a write is kept for ever. That
// response does not reflect the policy, so this reads the policy. The write has succeeded even if
// the read fails.
func isRecordKeptForever(ctx context.Context, a *cli.App, client *cli.APIClient, record *idem.Record) bool {
	if record.KeptForever || record.RetainedUntil == "" || record.Status == "released" {
		return record.KeptForever
	}
	r, err := client.Do(ctx, a, "GET", cli.NamespaceAPIPath(record.Namespace), nil, 0)
	if err != nil {
		return false
	}
	var ns idem.Namespace
	return cli.UnmarshalResponse(r, &ns) == nil && cli.PolicyKeepsKeysForever(&ns.Policy)
}
