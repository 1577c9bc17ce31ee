package keys

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
)

var verdicts = []string{"committed", "failed", "not_applied"}

// reasonPlaceholder stands for the reason in the commands that are printed for a key. resolve
// refuses it, because a user who pastes such a command unchanged has not checked anything yet.
const reasonPlaceholder = "HOW YOU KNOW"

func resolveCommand(a *cli.App) *cobra.Command {
	var (
		client                              cli.APIClient
		namespace, token, verdict, reason   string
		actor, response, errorCode          string
		responseFlag, codeFlag, verdictFlag = "response", "error-code", "verdict"
		sure, allAttempts, unbound          bool
		version                             uint64
		probe                               resolveProbeFlags
		all                                 resolveAllRunner
		from                                string
	)
	cmd := &cobra.Command{
		Use:   "resolve KEY --token TOKEN --verdict VERDICT --reason REASON --actor ACTOR",
		Short: "Resolve uncertain keys: record whether their work ran",
		Long: `Resolve an uncertain key: its holder reported an unknown outcome, or its lease expired
without one. First check what the attempt did in the affected system (the bank
statement, the exchange's order list). Then give a verdict:

  committed     it ran, and this is its --response
  failed        it ran and failed permanently, or it must never run
  not_applied   it did not run AND WILL NOT: the key is free, the next caller runs

` + noResponseWarning + `
After failed without --response, a gateway or middleware also responds 409
idempotency_duplicate. A client library reports the error Failed (in Go, FailedError).

A response that retries could not get is refused: one that is larger than the namespace
keeps or has a secret in it, null for a gateway or middleware, and for a key of onced
exec anything but an object such as {"exitCode":0,"stdout":"text"}.

DANGER: a wrong not_applied causes a double run. Give it only if the request has had no
effect, and can no longer take effect anywhere: nothing is still working on it, and it
is not waiting in a queue or a proxy. onced cannot check that for you. If you are
unsure, leave the key uncertain.

If the holder reported the unknown outcome, as a gateway does after a 5xx or a timeout,
the holder may be healthy. Stopping it does not stop a request that it has sent, so check
the service that it called. If the lease expired without a report, check the holder
too: it may only be slow or disconnected, and still do the work.

failed cannot be undone. If the key is an order, nobody can pay that order while the key
is remembered. So a declined card or an outage of the bank is not_applied.

Until the lease expires, the request may still be running. So not_applied is rejected
until then (exit code 6), unless you add --sure.

--token is the fencing token of the attempt that you checked; onced key get KEY shows
it. If another attempt has the key by now, the error is idempotency_stale_token and
nothing changes. The error says so if you have recorded this verdict before, and a
retry has run since. With --expected-version, nothing changes either if the same holder
has come back since you looked. Every resolve is written to the audit trail.

If the key has an effect id, look for that id at the receiver. not_applied then
needs --all-attempts, and so does failed after a redrive.

After not_applied the key still belongs to its request: another request, such as one with
another card, is a conflict. --unbound lifts that. Give it with not_applied, or repeat
the same command with it later.

--probe asks the service and records its verdict. The service responds with
{"verdict":"committed","response":{...}}, see docs/keys/probes.md.

To resolve many keys, give --all-of NAMESPACE instead of KEY and --token. Filter with
--operation, --pattern, --holder and --older-than, and preview with --dry-run. Keys
that change meanwhile are skipped and counted (exit code 5). not_applied asks you to
type the number of keys; scripts give --yes-all N.

To give each key a verdict of its own, export them with onced uncertain -o csv, fill in
the columns verdict and response, and give the file to --from. Only the column ref
names a key. An optional column errorCode is read too, and all others are ignored.
A row without a verdict changes nothing. The whole file is checked before the first
change. A key that has changed since the export is skipped and listed (exit code 5).
It is safe to run the command again. The dry run shows one response as a sample.
onced reconcile writes such a file from a ledger.`,
		Example: `  onced key get order-0001                 # status uncertain, its token
  onced resolve order-0001 --token 1700000000000001 --verdict committed \
    --response '{"chargeId":"ch_81"}' --reason 'found in the statement' --actor alice
  onced resolve order-0001 --token 1700000000000001 --verdict failed \
    --error-code order_withdrawn --reason 'not charged, and called off' --actor alice
  onced resolve order-0001 --probe http://127.0.0.1:8080/orders/by-key/order-0001 --actor alice
  onced resolve --all-of payments --operation charges.create --older-than 10m \
    --verdict not_applied --reason 'the bank took nothing' --actor alice --dry-run
  onced resolve --from open.csv --reason 'statement of 3 May' --actor alice --dry-run`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch hasFile := cmd.Flags().Changed("from"); {
			case hasFile && len(args) > 0:
				return cli.UsageErrorf("KEY and --from cannot be used together")
			case hasFile:
			case all.namespace == "":
				return requireOneKeyArg(cmd, args)
			case len(args) > 0:
				return cli.UsageErrorf("KEY and --all-of cannot be used together")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			changed := cmd.Flags().Changed
			if unbound && (len(args) == 0 || verdict != "not_applied") {
				return cli.UsageErrorf("--unbound requires one KEY and --verdict not_applied")
			}

			if changed("from") {
				file := &verdictFileResolver{App: a, client: &client, bulkResolveFlags: all.bulkResolveFlags, path: from}
				file.common = idem.SettleRequest{Reason: reason, Actor: actor, AllAttempts: allAttempts}
				if changed("namespace") {
					file.namespace = namespace
				}
				return file.run(cmd)
			}

			if err := all.checkFlags(cmd); err != nil {
				return err
			}
			if probe.url != "" {
				if token+verdict+reason+response+errorCode != "" || sure || allAttempts || version != 0 || actor == "" {
					return cli.UsageErrorf("--probe can only be combined with --actor: the service gives the verdict")
				}
				probe.actor = actor
				return resolveByProbe(cmd.Context(), a, &client,
					cli.ErrorHintSubject{Verb: "resolve", Namespace: namespace, Key: args[0]}, probe)
			}

			switch {
			case token == "" && all.namespace == "":
				return cli.NewExitError(
					cli.ExitUsage,
					"--token is required: the fencing token of the attempt that you checked",
					"see it with: "+cli.ErrorHintSubject{Namespace: namespace}.CommandLineForKey("key get", args[0]),
				)
			case verdict == "":
				return cli.UsageErrorf("--verdict is required: committed, failed or not_applied")
			}
			if err := requireReasonAndActor(reason, actor); err != nil {
				return err
			}
			if sure && verdict != "not_applied" {
				return cli.UsageErrorf("--sure requires --verdict not_applied")
			}

			switch verdict {
			case "committed":
				if changed(codeFlag) {
					return cli.UsageErrorf("--error-code requires --verdict failed")
				}
			case "failed":
			case "not_applied":
				if changed(responseFlag) || changed(codeFlag) {
					return cli.UsageErrorf("--verdict not_applied takes no --response and no --error-code: there was no outcome")
				}
			default:
				e := &cli.ExitError{
					Code:    cli.ExitUsage,
					Message: "--" + verdictFlag + " " + strconv.Quote(verdict) + ": use committed, failed or not_applied",
				}
				if near := cli.SuggestSpelling(verdict, verdicts); near != "" {
					e.Hint = "did you mean: --" + verdictFlag + " " + near
				}
				return e
			}

			body := idem.SettleRequest{
				Verdict:     verdict,
				Reason:      reason,
				Actor:       actor,
				ErrorCode:   errorCode,
				Sure:        sure,
				AllAttempts: allAttempts,
				Unbound:     unbound,
			}
			if changed(responseFlag) {
				var err error
				if body.Response, err = a.ReadJSONArgument("--response", response); err != nil {
					return err
				}
			}
			if all.namespace != "" {
				return all.run(cmd.Context(), a, &client, body)
			}

			subject := cli.ErrorHintSubject{Verb: "resolve", Namespace: namespace, Key: args[0]}
			if err := refuseUnreplayableResponseForKey(cmd.Context(), a, &client, subject, &body); err != nil {
				return err
			}
			warnOfCommitWithoutResponse(a, &body)
			body.Key, body.Token = &args[0], &token
			if version != 0 {
				body.ExpectedVersion = &version
			}
			return sendDataPlaneCallAndPrint(a, cmd, &client, subject, body, 0)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	flags.StringVar(&token, "token", "", "fencing token of the attempt that you checked (required with KEY)")
	flags.Uint64Var(&version, "expected-version", 0,
		"version of the record that you checked; if the record has changed since, nothing is resolved")
	flags.StringVar(&verdict, verdictFlag, "", "committed, failed or not_applied (required)")
	flags.StringVar(&reason, "reason", "", "evidence for the verdict, for the audit trail (required)")
	flags.StringVar(&actor, "actor", "", "your name, for the audit trail (required)")
	flags.StringVar(&response, responseFlag, "",
		"response to record with committed or failed: JSON, @FILE, or - for standard input")
	flags.StringVar(&errorCode, codeFlag, "", "machine-readable code of the failure, with failed")
	flags.BoolVar(&sure, "sure", false,
		"allow not_applied before the lease expires; confirms that no sent request can still take effect")
	flags.BoolVar(&unbound, "unbound", false, "with not_applied: the next claim of the key may have another request")
	addAllAttemptsFlag(cmd, &allAttempts)

	flags.StringVar(&probe.url, "probe", "", "URL at which the service reports the key's outcome, instead of --verdict")
	flags.StringVar(&probe.headerFile, "probe-header-file", "",
		"file with headers for the probe request, such as Authorization: Bearer TOKEN")
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	flags.StringVar(&from, "from", "",
		"resolve the keys in this file, instead of KEY: an export of onced uncertain -o csv with verdicts, "+
			"or - for standard input")
	cmdline.RefuseSecondValue(cmd, "from", "nothing was resolved; run the command once for each file")
	all.addFlags(cmd)
	client.AddFlags(cmd)
	_ = cmd.RegisterFlagCompletionFunc(verdictFlag, cobra.FixedCompletions(verdicts, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// requireReasonAndActor refuses a verdict that would not say in the audit trail who gave it, and why.
func requireReasonAndActor(reason, actor string) error {
	switch {
	case reason == "":
		return cli.UsageErrorf("--reason is required for the audit trail")
	case reason == reasonPlaceholder:
		return cli.NewExitError(
			cli.ExitUsage,
			"nothing has changed: --reason is still the placeholder",
			"write what you checked, and where, instead of "+reasonPlaceholder,
		)
	case actor == "":
		return cli.NewExitError(cli.ExitUsage, "--actor is required for the audit trail", "give your name, for example: --actor alice")
	}
	return nil
}

// resolveProbeFlags has the flags for asking the service what happened to a key.
type resolveProbeFlags struct {
	url, headerFile, actor string
}

// resolveByProbe asks the service, prints its response, and settles the key if the response
// is certain. The rules are those of a gateway's probe, with one difference: if the
// service does not know the key, no waiting time makes the key free. Only a person can
// decide that.
func resolveByProbe(ctx context.Context, a *cli.App, api *cli.APIClient, subject cli.ErrorHintSubject, p resolveProbeFlags) error {
	endpoints, err := api.LoadEndpointsAndToken(a)
	if err != nil {
		return err
	}
	if err := idem.CheckProbe(p.url); err != nil {
		return cli.UsageErrorf("--probe %s: use a URL such as http://127.0.0.1:8080/orders/by-key/%s",
			strconv.Quote(p.url), subject.Key)
	}
	question := &client.Question{URL: p.url}
	if p.headerFile != "" {
		question.Header = gatewayserver.HeaderFile(p.headerFile).Header
	}

	log, report := newDeferredClientWarningLogger(a)
	defer report()
	cl, err := client.New(append(api.TrustFlags.ClientOptions(a), client.WithEndpoints(endpoints...),
		client.WithNamespace(subject.Namespace), client.WithoutDiscovery(),
		client.WithLogger(log),
		a.APITokenClientOption(api.TokenFile), client.WithBudget(api.Timeout))...)
	if err != nil {
		return cli.UsageErrorf("%v", err)
	}
	defer cl.Close()

	var finding *client.Finding
	ask := func(ctx context.Context, rec *idem.Record) (client.Finding, error) {
		ctx, cancel := context.WithTimeout(ctx, api.Timeout)
		defer cancel()
		found, err := question.Ask(ctx, rec)
		if err == nil {
			finding = &found
		}
		return found, err
	}
	rec, err := cl.Probe(ctx, subject.Key, &client.Probe{Name: p.actor, Ask: ask})

	if finding != nil {
		fmt.Fprintf(a.Stderr, "the service says:\n%s\n\n", finding.Said)
	}
	if err != nil {
		return probeDidNotSettleError(a, err, rec, subject)
	}

	if api.Out.JSON {
		return a.PrintJSON(rec)
	}
	if finding == nil {
		return cli.PrintTable(a.Stdout, rec.Status+"\t"+rec.Key+"\tthe key is not uncertain, so the service was not asked")
	}
	return cli.PrintTable(a.Stdout, "resolved\t"+rec.Key+"\t"+rec.Status)
}

// probeDidNotSettleError returns the error that says why the service's response did not settle the
// key.
func probeDidNotSettleError(a *cli.App, err error, rec *idem.Record, subject cli.ErrorHintSubject) error {
	problem, ok := errors.AsType[*idem.Error](err)
	if !ok {
		return cli.NewExitError(cli.ExitInternal, err.Error(), "")
	}
	hint := a.HintForErrorCode(&apicall.Refusal{Problem: idem.Problem{Code: problem.Code}}, subject)
	if problem.Code == idem.CodeUncertain && rec != nil {
		hint = "check in another way, then resolve the key: " +
			subject.CommandLineForKey("resolve", subject.Key,
				"--token "+rec.Token+" --verdict committed|failed|not_applied --reason WHY --actor YOU")
	}
	return cli.NewExitError(cli.ExitCodeForProblem(problem.Code, 0), "not settled: "+err.Error(), hint)
}
