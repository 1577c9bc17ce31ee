package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/gatewayserver"
)

var verdicts = []string{"committed", "failed", "not_applied"}

// howYouKnow takes the place of the reason in the commands that are printed for a key.
// resolve refuses it, because a user who pastes such a command unchanged has not looked
// yet.
const howYouKnow = "HOW YOU KNOW"

func (a *app) resolveCommand() *cobra.Command {
	var (
		client                              apiClient
		namespace, token, verdict, reason   string
		actor, response, errorCode          string
		responseFlag, codeFlag, verdictFlag = "response", "error-code", "verdict"
		sure, allAttempts                   bool
		version                             uint64
		ask                                 probing
		all                                 resolveAll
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

DANGER: a wrong not_applied causes a double run. The holder must be dead or cut off
from the affected system, and none of its requests may still be in flight. onced cannot
check that for you. If you are unsure, wait, or use failed, which runs nothing.

A stopped holder may have sent a request that still takes effect. So not_applied is
rejected until the lease expires (exit code 6), unless you add --sure.

--token is the fencing token of the attempt that you checked; onced key get KEY shows
it. If another attempt has the key by now, the error is idempotency_stale_token and
nothing changes. With --expected-version, nothing changes either if the same holder
has come back since you looked. Every resolve is written to the audit trail.

If the key has an effect id, look for that id at the receiver. not_applied then
needs --all-attempts, and so does failed after a redrive.

--probe asks the service and records its verdict. The service responds with
{"verdict":"committed","response":{...}}, see docs/probes.md.

To resolve many keys, give --all-of NAMESPACE instead of KEY and --token. Filter with
--operation, --holder and --older-than, and preview with --dry-run. Keys that change
meanwhile are skipped and counted (exit code 5). not_applied asks you to type the
number of keys; scripts give --yes-all N.`,
		Example: `  onced key get order-0001                 # status uncertain, its token
  onced resolve order-0001 --token 1700000000000001 --verdict committed \
    --response '{"chargeId":"ch_81"}' --reason 'found in the statement' --actor alice
  onced resolve order-0001 --token 1700000000000001 --verdict failed \
    --error-code never_arrived --reason 'not in the statement after 2 days' --actor alice
  onced resolve order-0001 --probe http://127.0.0.1:8080/orders/by-key/order-0001 --actor alice
  onced resolve --all-of payments --operation charges.create --older-than 10m \
    --verdict failed --reason 'the bank was down' --actor alice --dry-run`,
		Args: func(cmd *cobra.Command, args []string) error {
			if all.namespace == "" {
				return oneKey(cmd, args)
			}
			if len(args) > 0 {
				return usagef("KEY and --all-of cannot be used together")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			changed := cmd.Flags().Changed
			if err := all.check(cmd); err != nil {
				return err
			}
			if ask.url != "" {
				if token+verdict+reason+response+errorCode != "" || sure || allAttempts || version != 0 || actor == "" {
					return usagef("--probe can only be combined with --actor: the service gives the verdict")
				}
				ask.actor = actor
				return a.resolveByProbe(cmd.Context(), &client, called{verb: "resolve", namespace: namespace, key: args[0]}, ask)
			}
			switch {
			case token == "" && all.namespace == "":
				return &exitError{exitUsage, "--token is required: the fencing token of the attempt that you checked", "see it with: " + called{namespace: namespace}.onKey("key get", args[0])}
			case verdict == "":
				return usagef("--verdict is required: committed, failed or not_applied")
			case reason == "":
				return usagef("--reason is required for the audit trail")
			case reason == howYouKnow:
				return &exitError{exitUsage, "nothing has changed: --reason is still the placeholder", "write what you checked, and where, instead of " + howYouKnow}
			case actor == "":
				return &exitError{exitUsage, "--actor is required for the audit trail", "give your name, for example: --actor alice"}
			}
			if sure && verdict != "not_applied" {
				return usagef("--sure requires --verdict not_applied")
			}
			switch verdict {
			case "committed":
				if changed(codeFlag) {
					return usagef("--error-code requires --verdict failed")
				}
			case "failed":
			case "not_applied":
				if changed(responseFlag) || changed(codeFlag) {
					return usagef("--verdict not_applied takes no --response and no --error-code: there was no outcome")
				}
			default:
				e := &exitError{code: exitUsage, msg: "--" + verdictFlag + " " + quote(verdict) + ": use committed, failed or not_applied"}
				if near := nearest(verdict, verdicts); near != "" {
					e.hint = "did you mean: --" + verdictFlag + " " + near
				}
				return e
			}
			body := idem.SettleRequest{Verdict: verdict, Reason: reason, Actor: actor, ErrorCode: errorCode, Sure: sure, AllAttempts: allAttempts}
			if changed(responseFlag) {
				var err error
				if body.Response, err = a.jsonArgument("--response", response); err != nil {
					return err
				}
			}
			if all.namespace != "" {
				return all.run(cmd.Context(), a, &client, body)
			}
			body.Key, body.Token = &args[0], &token
			if version != 0 {
				body.ExpectedVersion = &version
			}
			return a.settle(cmd, &client, called{verb: "resolve", namespace: namespace, key: args[0]}, body, 0)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	flags.StringVar(&token, "token", "", "fencing token of the attempt that you checked (required with KEY)")
	flags.Uint64Var(&version, "expected-version", 0, "version of the record that you checked; if the record has changed since, nothing is resolved")
	flags.StringVar(&verdict, verdictFlag, "", "committed, failed or not_applied (required)")
	flags.StringVar(&reason, "reason", "", "evidence for the verdict, for the audit trail (required)")
	flags.StringVar(&actor, "actor", "", "your name, for the audit trail (required)")
	flags.StringVar(&response, responseFlag, "", "response to record with committed or failed: JSON, @FILE, or - for standard input")
	flags.StringVar(&errorCode, codeFlag, "", "machine-readable code of the failure, with failed")
	flags.BoolVar(&sure, "sure", false, "allow not_applied before the lease expires; confirms that no sent request can still take effect")
	addAllAttemptsFlag(cmd, &allAttempts)
	flags.StringVar(&ask.url, "probe", "", "URL at which the service reports the key's outcome, instead of --verdict")
	flags.StringVar(&ask.headerFile, "probe-header-file", "", "file with headers for the probe request, such as Authorization: Bearer TOKEN")
	a.acceptSent(cmd, &client, &namespace)
	all.addFlags(cmd)
	client.addFlags(cmd)
	_ = cmd.RegisterFlagCompletionFunc(verdictFlag, cobra.FixedCompletions(verdicts, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// resolveAll settles many uncertain keys of a namespace with one verdict.
type resolveAll struct {
	namespace string
	filter    uncertainFilter
	dryRun    bool
	yesAll    int
}

func (all *resolveAll) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&all.namespace, "all-of", "", "resolve the uncertain keys of this namespace, instead of KEY")
	all.filter.addFlags(cmd)
	cmd.Flags().BoolVar(&all.dryRun, "dry-run", false, "with --all-of: list the matching keys, and change nothing")
	cmd.Flags().IntVar(&all.yesAll, "yes-all", 0, "with --all-of and not_applied: confirm the number of keys, without a prompt")
}

// check refuses flags that would have no effect. Some are only for --all-of, and others
// only for a KEY.
func (all *resolveAll) check(cmd *cobra.Command) error {
	wrong, with := []string{"operation", "holder", "older-than", "dry-run", "yes-all"}, "requires --all-of NAMESPACE"
	if all.namespace != "" {
		wrong, with = []string{"token", "expected-version", "namespace", "sure", "probe"}, "is for one KEY, not for --all-of"
	}
	for _, name := range wrong {
		if cmd.Flags().Changed(name) {
			return usagef("--%s %s", name, with)
		}
	}
	for _, name := range []string{"operation", "holder"} {
		if f := cmd.Flags().Lookup(name); f.Changed && f.Value.String() == "" {
			return usagef("--%s is empty, and nothing has changed: give it a value, or leave it out", name)
		}
	}
	if all.filter.olderThan < 0 {
		return usagef("--older-than is negative, and nothing has changed: use a duration such as 10m")
	}
	return nil
}

// doubtful is an uncertain key, with the attempt and the version that the verdict is
// for.
type doubtful struct {
	key, token  string
	version     uint64
	hasEffectID bool
}

// resolvedAll says what happened to the keys.
type resolvedAll struct {
	Uncertain int              `json:"uncertain"` // the number of keys at the start
	Resolved  int              `json:"resolved"`
	Before    int              `json:"before,omitzero"` // somebody else had already given the same verdict
	Refused   []idem.ToldError `json:"refused"`         // these stay as they are
	DryRun    bool             `json:"dryRun,omitzero"`
}

// run settles the keys that are uncertain now. It names each with the attempt and the
// version that it has read. So if a key changes after that, it is not settled.
func (all *resolveAll) run(ctx context.Context, a *app, client *apiClient, verdict idem.SettleRequest) error {
	c := called{verb: "settle", namespace: all.namespace}
	page, at, err := a.uncertain(ctx, client, &reading{consistency: "strong"}, all.filter.query(all.namespace), 1<<31-1)
	if err != nil {
		return a.callError(err, c, client.out)
	}
	keys := make([]doubtful, len(page.Records))
	for i, raw := range page.Records {
		r, err := readRecord(raw)
		if err != nil {
			return err
		}
		if r.Token == "" {
			return &exitError{exitDenied, "your API token can read the keys, but not resolve them", "resolving needs the role operator; an admin can list the roles: onced token ls"}
		}
		keys[i] = doubtful{r.Key, r.Token, r.Version, r.EffectID != ""}
	}
	if !client.out.json {
		if err := all.show(a, page, at); err != nil {
			return err
		}
	}
	done := &resolvedAll{Uncertain: len(keys), Refused: []idem.ToldError{}, DryRun: all.dryRun}
	if len(keys) > 0 && !all.dryRun {
		if verdict.Verdict == "not_applied" {
			if err := all.confirm(a, len(keys)); err != nil {
				return err
			}
		}
		err = all.settle(ctx, a, client, verdict, keys, done)
	}
	if told := all.tell(a, client.out, done, verdict.Verdict); told != nil {
		return told
	}
	if err != nil {
		return a.callError(err, c, output{})
	}
	if len(done.Refused) > 0 {
		return &exitError{exitConflict, grouped(int64(len(done.Refused))) + " keys were not resolved, and are unchanged", "list the remaining keys: " + c.command("uncertain")}
	}
	return nil
}

// shownKeys is the largest number of keys that a dry run lists.
const shownKeys = 10

// show prints how many keys the verdict is for. In a dry run it also lists them.
func (all *resolveAll) show(a *app, page *uncertainPage, at time.Time) error {
	n := int64(len(page.Records))
	page.Total, page.Namespaces = n, []idem.UncertainNamespace{{Name: all.namespace, Count: n}}
	if n > 0 {
		oldest, err := readRecord(page.Records[0])
		if err != nil {
			return err
		}
		page.Oldest = oldest.UncertainSince
	}
	if _, err := fmt.Fprintln(a.stdout, uncertainLine(page, at)); err != nil || !all.dryRun {
		return err
	}
	if n > shownKeys {
		page.Records, page.NextCursor = page.Records[:shownKeys], "more"
	}
	return a.printUncertain(page, at)
}

// confirm returns an error unless the user gives the number of keys that not_applied
// would free. Without --yes-all it asks for the number.
func (all *resolveAll) confirm(a *app, n int) error {
	typed := all.yesAll
	if typed == 0 {
		fmt.Fprintf(a.stderr, "\nnot_applied frees these keys: the next caller of each RUNS. If one of them ran, or its request\nis still in flight, that is a double run. Type the number of keys to confirm: ")
		line, _ := bufio.NewReader(a.stdin).ReadString('\n')
		typed, _ = strconv.Atoi(strings.ReplaceAll(strings.TrimSpace(line), ",", ""))
	}
	if typed == n {
		return nil
	}
	return &exitError{
		exitUsage, fmt.Sprintf("nothing has changed: not_applied would free %d keys, and the number given is %d", n, typed),
		fmt.Sprintf("if all of them certainly did not run, and will not: --yes-all %d", n),
	}
}

// tell prints what happened to the keys.
func (all *resolveAll) tell(a *app, out output, done *resolvedAll, verdict string) error {
	switch {
	case out.json:
		return a.printJSON(done)
	case done.Uncertain == 0:
		return nil
	case all.dryRun:
		_, err := fmt.Fprintf(a.stdout, "\nnothing has changed; without --dry-run %s keys are resolved as %s\n", grouped(int64(done.Uncertain)), verdict)
		return err
	}
	reasons := map[idem.Code]int{}
	for _, r := range done.Refused {
		reasons[r.Code]++
	}
	lines := []string{fmt.Sprintf("%s\t%s", verdict, grouped(int64(done.Resolved)))}
	if done.Before > 0 {
		lines = append(lines, fmt.Sprintf("%s before you said so\t%s", verdict, grouped(int64(done.Before))))
	}
	for _, code := range slices.Sorted(maps.Keys(reasons)) {
		lines = append(lines, fmt.Sprintf("unchanged, %s\t%s", code, grouped(int64(reasons[code]))))
	}
	if left := done.Uncertain - done.decided(); left > 0 {
		lines = append(lines, "not decided\t"+grouped(int64(left)))
	}
	return table(a.stdout, lines...)
}

// settle sends the keys in batches, one after the other.
func (all *resolveAll) settle(ctx context.Context, a *app, client *apiClient, verdict idem.SettleRequest, keys []doubtful, done *resolvedAll) error {
	size := max(1, min(toldAtOnce, toldBytes/(len(verdict.Response)+len(verdict.Reason)+512)))
	for part := range slices.Chunk(keys, size) {
		if err := all.batch(ctx, a, client, verdict, part, done); err != nil {
			return err
		}
		if !client.out.json && len(keys) > size {
			fmt.Fprintf(a.stderr, "%s of %s\n", grouped(int64(done.decided())), grouped(int64(len(keys))))
		}
	}
	return nil
}

// batchOperation is one item of a batch.
type batchOperation struct {
	Op string `json:"op"`
	idem.SettleRequest
}

// batch settles some keys. If a node cannot decide, it asks the next one. That is safe,
// because the same verdict on the same attempt changes nothing the second time.
func (all *resolveAll) batch(ctx context.Context, a *app, client *apiClient, verdict idem.SettleRequest, keys []doubtful, done *resolvedAll) error {
	operations := make([]batchOperation, len(keys))
	for i := range keys {
		operations[i] = batchOperation{"resolve", verdict}
		operations[i].AllAttempts = verdict.AllAttempts && keys[i].hasEffectID // older nodes refuse the member
		operations[i].Key, operations[i].Token, operations[i].ExpectedVersion = &keys[i].key, &keys[i].token, &keys[i].version
	}
	body, err := marshalBody(map[string]any{"operations": operations})
	if err != nil {
		return err
	}
	endpoints, err := client.endpoints(a)
	if err != nil {
		return err
	}
	earlier := *done
	for i := range endpoints {
		ask := *client
		ask.endpointList = strings.Join(endpoints[i:], ",")
		var r *apicall.Answer
		if r, err = ask.do(ctx, a, "POST", namespacePath(all.namespace, "batch"), body, 0); err != nil {
			return err
		}
		*done = earlier // what the node before this one has settled is told again
		if err = done.add(r, keys, verdict); exitOf(err) != exitUnavailable {
			return err
		}
	}
	return err
}

// decided returns the number of keys that got an answer.
func (done *resolvedAll) decided() int { return done.Resolved + done.Before + len(done.Refused) }

// says reports whether this verdict settled the record in body, and not an equal one of
// somebody else. If body has no record, it assumes so.
func says(body jsontext.Value, verdict idem.SettleRequest) bool {
	var answer idem.Answer
	if unmarshalReply(&apicall.Answer{Body: body}, &answer) != nil || answer.Record == nil {
		return true
	}
	by := answer.Record.Resolution
	return by != nil && by.Actor == verdict.Actor && by.Reason == verdict.Reason
}

// add counts the answers to a batch. If the node could not decide about some of the
// keys, it returns that problem.
func (done *resolvedAll) add(r *apicall.Answer, keys []doubtful, verdict idem.SettleRequest) error {
	var answer idem.BatchAnswer
	if err := unmarshalReply(r, &answer); err != nil {
		return err
	}
	if len(answer.Results) != len(keys) {
		return &exitError{exitInternal, fmt.Sprintf("the node returned %d results for %d keys", len(answer.Results), len(keys)), "see what is left with: onced uncertain"}
	}
	var undecided error
	for i, result := range answer.Results {
		if result.Status/100 == 2 {
			if says(result.Body, verdict) {
				done.Resolved++
			} else {
				done.Before++
			}
			continue
		}
		problem := &apicall.Refusal{Status: result.Status}
		if err := unmarshalReply(&apicall.Answer{Body: result.Body}, &problem.Problem); err != nil {
			return err
		}
		if exitOf(problem) == exitUnavailable {
			undecided = problem
			continue
		}
		done.Refused = append(done.Refused, idem.ToldError{Key: keys[i].key, Code: problem.Problem.Code, Detail: problem.Problem.Detail})
	}
	return undecided
}

// probing has the flags for asking the service what happened to a key.
type probing struct {
	url, headerFile, actor string
}

// resolveByProbe asks the service, prints its answer, and settles the key if the answer
// is certain. The rules are those of a gateway's probe, with one difference: if the
// service does not know the key, no waiting time makes the key free. Only a person can
// decide that.
func (a *app) resolveByProbe(ctx context.Context, api *apiClient, c called, p probing) error {
	endpoints, err := api.endpoints(a)
	if err != nil {
		return err
	}
	if err := idem.CheckProbe(p.url); err != nil {
		return usagef("--probe %s: use a URL such as http://127.0.0.1:8080/orders/by-key/%s", quote(p.url), c.key)
	}
	question := &client.Question{URL: p.url}
	if p.headerFile != "" {
		question.Header = gatewayserver.HeaderFile(p.headerFile).Header
	}
	log, report := a.clientLogger()
	defer report()
	cl, err := client.New(append(api.trust.options(a), client.WithEndpoints(endpoints...), client.WithNamespace(c.namespace), client.WithoutDiscovery(),
		client.WithLogger(log),
		a.clientToken(api.tokenFile), client.WithBudget(api.timeout))...)
	if err != nil {
		return usagef("%v", err)
	}
	defer cl.Close()
	var said *client.Finding
	rec, err := cl.Probe(ctx, c.key, &client.Probe{Name: p.actor, Ask: func(ctx context.Context, rec *idem.Record) (client.Finding, error) {
		ctx, cancel := context.WithTimeout(ctx, api.timeout)
		defer cancel()
		found, err := question.Ask(ctx, rec)
		if err == nil {
			said = &found
		}
		return found, err
	}})
	if said != nil {
		fmt.Fprintf(a.stderr, "the service says:\n%s\n\n", said.Said)
	}
	if err != nil {
		return a.probeError(err, rec, c)
	}
	if api.out.json {
		return a.printJSON(rec)
	}
	if said == nil {
		return table(a.stdout, rec.Status+"\t"+rec.Key+"\tthe key is not uncertain, so the service was not asked")
	}
	return table(a.stdout, "resolved\t"+rec.Key+"\t"+rec.Status)
}

// probeError returns the error that says why the service's answer did not settle the
// key.
func (a *app) probeError(err error, rec *idem.Record, c called) error {
	problem, ok := errors.AsType[*idem.Error](err)
	if !ok {
		return &exitError{exitInternal, err.Error(), ""}
	}
	hint := a.problemHint(&apicall.Refusal{Problem: idem.Problem{Code: problem.Code}}, c)
	if problem.Code == idem.CodeUncertain && rec != nil {
		hint = "check in another way, then resolve the key: " + c.onKey("resolve", c.key, "--token "+rec.Token+" --verdict committed|failed|not_applied --reason WHY --actor YOU")
	}
	return &exitError{exitFor(problem.Code, 0), "not settled: " + err.Error(), hint}
}
