package admin

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

func nsCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ns",
		Short:   "Manage namespaces and their policies",
		Example: "  onced ns ls\n  onced ns set payments --preset strict --ttl 72h",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(nsLsCommand(a), nsGetCommand(a), nsSetCommand(a), nsHoldCommand(a), nsOpenCommand(a), nsForgetCommand(a), nsRmCommand(a))
	return cmd
}

func nsLsCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the namespaces",
		Example: "  onced ns ls\n  onced ns ls -o json | jq -r '.namespaces[].name'",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := fetchAllNamespaces(cmd.Context(), a, &client)
			if err != nil {
				return err
			}
			if client.Out.JSON {
				return a.PrintJSON(map[string]any{"namespaces": all})
			}

			lines := []string{"NAME\tTTL\tRETENTION\tLEASE\tON LEASE EXPIRY\tON EXPIRED\tON DUPLICATE\t" +
				"MAX RECORDS\tVERSION\tHELD SINCE"}
			for _, raw := range all {
				var ns idem.Namespace
				if err := cli.UnmarshalResponse(&apicall.Response{Body: raw}, &ns); err != nil {
					return err
				}
				p := ns.Policy
				lines = append(lines, strings.Join([]string{
					ns.Name, cli.StringOrDash(p.TTL), formatRetention(&p), cli.StringOrDash(p.Lease), cli.StringOrDash(p.OnLeaseExpiry),
					cli.StringOrDash(p.OnExpired), cli.StringOrDash(p.OnDuplicate), formatQuota(p.MaxRecords),
					fmt.Sprint(ns.Version), cli.OrDash(ns.HeldSince),
				}, "\t"))
			}
			return cli.PrintTable(a.Stdout, lines...)
		},
	}

	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

// fetchAllNamespaces reads all pages, and returns the namespaces as raw JSON.
func fetchAllNamespaces(ctx context.Context, a *cli.App, client *cli.APIClient) ([]jsontext.Value, error) {
	all := []jsontext.Value{}
	query := url.Values{"limit": {strconv.Itoa(cli.MaxPageSize)}}
	for {
		r, err := client.Do(ctx, a, "GET", "/v1/namespaces?"+query.Encode(), nil, 0)
		if err != nil {
			return nil, a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "ns ls"}, client.Out)
		}
		var page struct {
			Namespaces []jsontext.Value `json:"namespaces"`
			NextCursor string           `json:"nextCursor"`
		}
		if err := cli.UnmarshalResponse(r, &page); err != nil {
			return nil, err
		}
		all = append(all, page.Namespaces...)
		if page.NextCursor == "" {
			return all, nil
		}
		query.Set("cursor", page.NextCursor)
	}
}

func nsGetCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "get NAME",
		Short:   "Show the policy of a namespace",
		Example: "  onced ns get default\n  onced ns get payments -o json | jq .policy",
		Args:    requireOneNamespaceArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := client.Do(cmd.Context(), a, "GET", cli.NamespaceAPIPath(args[0]), nil, 0)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "ns get", Namespace: args[0]}, client.Out)
			}
			return printNamespace(a, r, "", client.Out)
		},
	}
	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

func nsRmCommand(a *cli.App) *cobra.Command {
	var (
		client cli.APIClient
		force  bool
	)
	cmd := &cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Delete a namespace; its name cannot be reused",
		Long: `Delete a namespace. If it has records, the command fails unless --force deletes them
too; their outcomes are then no longer replayed. The name can never be reused, so that
an old key cannot run again under it. The namespace default cannot be deleted.`,
		Example: "  onced ns rm trial\n  onced ns rm trial --force",
		Args:    requireOneNamespaceArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			path := cli.NamespaceAPIPath(args[0])
			if force {
				path += "?force=true"
			}
			if _, err := client.Do(cmd.Context(), a, "DELETE", path, nil, 0); err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "ns rm", Namespace: args[0]}, client.Out)
			}

			if client.Out.JSON {
				return nil // the API responds with 204
			}
			_, err := fmt.Fprintf(a.Stdout, "retired  %s\n", args[0])
			return err
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().BoolVar(&force, "force", false, "also delete its records and their outcomes")
	client.AddFlags(cmd)
	return cmd
}

// requireOneNamespaceArg checks that the arguments are the name of one namespace.
func requireOneNamespaceArg(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return cli.NewExitError(cli.ExitUsage, "which NAME?", "list them with: onced ns ls")
	case 1:
		return nil
	}
	return cli.UsageErrorf("expected one NAME, got %d", len(args))
}

// printNamespace prints a namespace. did is what the command did to it, or "" if it
// only read it.
func printNamespace(a *cli.App, r *apicall.Response, did string, out cli.OutputFormat) error {
	if out.JSON {
		return a.PrintRawResponse(r)
	}
	var ns idem.Namespace
	if err := cli.UnmarshalResponse(r, &ns); err != nil {
		return err
	}

	if did == "" {
		did = "namespace"
	}
	p := ns.Policy
	redact := ""
	if p.Redact != nil {
		redact = map[bool]string{true: "on", false: "off"}[*p.Redact]
	}

	lines := []string{
		did + "\t" + ns.Name, "version\t" + fmt.Sprint(ns.Version), "created\t" + ns.CreatedAt,
		"changed\t" + ns.UpdatedAt,
	}
	if ns.HeldSince != "" {
		lines = append(lines, "held since\t"+ns.HeldSince+": "+ns.HoldReason)
	}
	// A hold begins at the restore, and the keys to import begin long before it.
	if after, restored := (&fsm.Namespace{HoldReason: ns.HoldReason}).UnknownAfter(); restored {
		lines = append(lines, "unknown after\t"+idem.Timestamp(after)+": import what ran since, beginning some minutes earlier")
	}

	for _, l := range [][2]string{
		{"ttl", cli.StringOrDash(p.TTL)},
		{"retention", cli.StringOrDash(p.Retention)},
		{"keepForever", map[bool]string{true: "on", false: "off"}[cli.PolicyKeepsKeysForever(&p)]},
		{"lease", cli.StringOrDash(p.Lease)},
		{"maxLease", cli.StringOrDash(p.MaxLease)},
		{"onLeaseExpiry", cli.StringOrDash(p.OnLeaseExpiry)},
		{"onExpired", cli.StringOrDash(p.OnExpired)},
		{"onDuplicate", cli.StringOrDash(p.OnDuplicate)},
		{"redact", redact},
		{"maxResponseBytes", numberOrDash(p.MaxResponseBytes)},
		{"maxRecords", formatQuota(p.MaxRecords)},
		{"maxBytes", formatQuota(p.MaxBytes)},
		{"fingerprintWindow", cli.StringOrDash(p.FingerprintWindow)},
		{"birthLead", cli.StringOrDash(p.BirthLead)},
		{"caller", cli.FormatCallerRule(p.Caller)},
	} {
		lines = append(lines, l[0]+"\t"+l[1])
	}

	if len(ns.FormerCallers) > 0 {
		formers := make([]string, len(ns.FormerCallers))
		for i := range formers {
			formers[i] = cli.FormatCallerRule(&ns.FormerCallers[i])
		}
		lines = append(lines, "former callers\t"+strings.Join(formers, ", ")+" (records are left of them)")
	}
	return cli.PrintTable(a.Stdout, lines...)
}

// numberOrDash and formatQuota format members of a policy. Nodes of another version may leave them out.
func numberOrDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return fmt.Sprint(*n)
}

func formatQuota(n *int64) string {
	if n != nil && *n == 0 {
		return "no limit"
	}
	return numberOrDash(n)
}

// policyFlag is the flag for one member of a policy.
type policyFlag struct {
	name  string
	usage string
	words []string                                 // the allowed values, if there is a list
	set   func(p *idem.Policy, value string) error // value is as the user typed it
}

// newPolicyStringFlag returns a flag for a text. If there are words, it must be one of them. The
// API checks everything else.
func newPolicyStringFlag(name, usage string, member func(*idem.Policy) **string, words ...string) policyFlag {
	return policyFlag{name, usage, words, func(p *idem.Policy, value string) error {
		if len(words) > 0 && !slices.Contains(words, value) {
			hint := ""
			if near := cli.SuggestSpelling(value, words); near != "" {
				hint = fmt.Sprintf("did you mean: --%s %s", name, near)
			}
			return cli.NewExitError(cli.ExitUsage, fmt.Sprintf("--%s %s: use %s or %s", name, strconv.Quote(value), words[0], words[1]), hint)
		}
		*member(p) = &value
		return nil
	}}
}

func newPolicyNumberFlag(name, usage string, member func(*idem.Policy) **int64) policyFlag {
	return policyFlag{name, usage, nil, func(p *idem.Policy, value string) error {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil || n < 0 {
			return cli.UsageErrorf("--%s %s: use a whole number, 0 or more", name, strconv.Quote(value))
		}
		*member(p) = &n
		return nil
	}}
}

var policyFlags = []policyFlag{
	newPolicyStringFlag("preset",
		"reset the policy, except for the caller rule, --keep-forever and --max-response-bytes, to strict or gateway; "+
			"then apply the other flags",
		func(p *idem.Policy) **string { return &p.Preset }, "strict", "gateway"),
	newPolicyStringFlag("ttl", "how long an outcome is replayed after it is settled, such as 24h",
		func(p *idem.Policy) **string { return &p.TTL }),
	newPolicyStringFlag("retention", "how long the whole record stays after the ttl; a new namespace then FORGETS the key",
		func(p *idem.Policy) **string { return &p.Retention }),
	newPolicyStringFlag("lease", "default lease of a reserve", func(p *idem.Policy) **string { return &p.Lease }),
	newPolicyStringFlag("max-lease", "maximum lease; longer ones are capped",
		func(p *idem.Policy) **string { return &p.MaxLease }),
	newPolicyStringFlag("on-lease-expiry", "when a lease expires: uncertain, or rerun (MAY RUN A KEY TWICE)",
		func(p *idem.Policy) **string { return &p.OnLeaseExpiry }, "uncertain", "rerun"),
	newPolicyStringFlag("on-expired", "for an expired key: reject, or rerun it as a new key",
		func(p *idem.Policy) **string { return &p.OnExpired }, "reject", "rerun"),
	newPolicyStringFlag("on-duplicate", "for a duplicate: replay the outcome, or reject",
		func(p *idem.Policy) **string { return &p.OnDuplicate }, "replay", "reject"),
	{"redact", "true or false: remove secrets from responses before they are stored", nil, func(p *idem.Policy, value string) error {
		on, err := strconv.ParseBool(value)
		if err != nil {
			return cli.UsageErrorf("--redact %s: use true or false", strconv.Quote(value))
		}
		p.Redact = &on
		return nil
	}},
	newPolicyNumberFlag("max-response-bytes",
		"largest stored response, in bytes of encoded JSON, up to 1048576 (a new namespace has 262144); "+
			"for a larger one only the verdict is stored",
		func(p *idem.Policy) **int64 { return &p.MaxResponseBytes }),
	newPolicyNumberFlag("max-records", "quota: reject new keys above this many records, not counting kept keys; 0 is no limit",
		func(p *idem.Policy) **int64 { return &p.MaxRecords }),
	newPolicyNumberFlag("max-bytes", "quota: reject new keys above this many bytes, not counting kept keys; 0 is no limit",
		func(p *idem.Policy) **int64 { return &p.MaxBytes }),
	newPolicyStringFlag("fingerprint-window",
		"how long after it is settled a trade with the same fingerprint is a duplicate",
		func(p *idem.Policy) **string { return &p.FingerprintWindow }),
	newPolicyStringFlag("birth-lead",
		"how far a UUIDv7 key's timestamp may be ahead of the cluster's clock: "+
			"24h, or 1m if clients have accurate clocks",
		func(p *idem.Policy) **string { return &p.BirthLead }),
	newPolicyStringFlag("caller", "how gateways identify callers, such as header:X-User-Id; none for a single tenant",
		func(p *idem.Policy) **string { return &p.Caller }),
}

func nsSetCommand(a *cli.App) *cobra.Command {
	var (
		client   cli.APIClient
		policy   string
		expected uint64
		yes      bool
	)
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Create a namespace, or update its policy",
		Long: `Create a namespace, or update its policy. Without --preset, settings that you do not
name keep their values. --preset resets them to the preset's values, except for the
caller rule, --keep-forever and --max-response-bytes: only their own flags change those.

The update applies only if the policy has not changed since the command read it, so
concurrent updates cannot overwrite each other (exit code 5).

A new namespace keeps its keys for ever: after the ttl, a repeat is rejected as expired.
It forgets them if you create it with --retention, a rerun rule, --preset gateway or
--keep-forever=false. A key is then forgotten after its ttl and retention, and CAN RUN
AGAIN. A longer retention also covers the stored keys, and a shorter one only new keys.

In an existing namespace, only --keep-forever changes that choice, also for the stored
keys. If there are failed keys or former caller rules, which would stay, the command
shows them and asks first. --keep-forever=false removes no key that is already kept:
onced ns forget does. See docs/keys/lifetime.md.

--on-lease-expiry rerun lets the next caller run when the holder's lease expires.
The holder may have run too, so the work can run twice. Keep the value uncertain
unless a double run is harmless.`,
		Example: `  onced ns set payments                     # the preset strict, and keys are kept for ever
  onced ns set payments --ttl 72h --max-records 1000000
  onced ns set events --retention 30d --keep-forever=false
  onced ns set orders --preset gateway
  onced ns set orders --caller header:X-User-Id
  onced ns set orders --policy '{"ttl":"10m","redact":true}'
  onced ns set orders --policy @orders.json`,
		Args: requireOneNamespaceArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			p, err := policyFromFlags(a, cmd, policy)
			if err != nil {
				return err
			}

			subject := cli.ErrorHintSubject{Verb: "ns set", Namespace: name}
			pinned := cmd.Flags().Changed("expected-version")
			ns := idem.Namespace{Name: name}
			mustRead := !pinned || p.Preset != nil || cli.PolicyKeepsKeysForever(p)
			if mustRead || p.TTL != nil || p.Retention != nil { // the former periods serve only a warning
				r, err := client.Do(cmd.Context(), a, "GET", cli.NamespaceAPIPath(name), nil, 0)
				switch problem, _ := errors.AsType[*apicall.Refusal](err); {
				case err == nil:
					if err := cli.UnmarshalResponse(r, &ns); err != nil {
						return err
					}
					if !pinned {
						expected = ns.Version
					}
					if p.Preset != nil && p.Caller == nil {
						p.Caller = ns.Policy.Caller // nodes up to 0.3.0 would remove it
					}
				case problem != nil && problem.Problem.Code == idem.CodeNamespaceNotFound:
				case mustRead:
					return a.ExplainCallError(err, subject, client.Out)
				}
			}

			if cli.PolicyKeepsKeysForever(p) && !cli.PolicyKeepsKeysForever(&ns.Policy) {
				question := keepForeverPrompt{a, &client, &ns, p}
				if err := question.confirm(cmd.Context(), yes); err != nil {
					return err
				}
			}

			body, err := cli.MarshalBody(p)
			if err != nil {
				return err
			}
			client.IfMatch = expected
			r, err := client.Do(cmd.Context(), a, "PUT", cli.NamespaceAPIPath(name), body, 0)
			if err != nil {
				return a.ExplainCallError(err, subject, client.Out)
			}
			made := r.Status == http.StatusCreated
			var changed idem.Namespace
			if err := cli.UnmarshalResponse(r, &changed); err != nil {
				return err
			}
			if err := printNamespace(a, r, map[bool]string{true: "made", false: "changed"}[made], client.Out); err != nil {
				return err
			}

			if made || p.KeepForever != nil {
				a.SayWhenKeysAreForgotten(&changed, client.Out)
			}
			warnThatRetentionForgetsNothing(a, p, &changed)
			if ns.Version != 0 {
				warnThatStoredKeysKeepTheirPeriods(cmd.Context(), a, &client, &ns, &changed)
			}
			return nil
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	for _, f := range policyFlags {
		flags.String(f.name, "", f.usage)
		if len(f.words) > 0 {
			_ = cmd.RegisterFlagCompletionFunc(f.name, cobra.FixedCompletions(f.words, cobra.ShellCompDirectiveNoFileComp))
		}
	}
	flags.Bool("keep-forever", false,
		"never forget a committed, failed or cancelled key, as a new namespace does; --keep-forever=false turns it off")
	flags.BoolVar(&yes, "yes", false, "confirm --keep-forever without a question")
	flags.StringVar(&policy, "policy", "",
		"policy with the API's field names, or the output of ns get -o json: JSON, @FILE, or - for standard input")
	flags.Uint64Var(&expected, "expected-version", 0,
		"update only if the policy has this version (default: the version just read)")
	client.AddFlags(cmd)
	return cmd
}

// policyFromFlags returns the policy from --policy and the other flags, which win.
func policyFromFlags(a *cli.App, cmd *cobra.Command, text string) (*idem.Policy, error) {
	p := &idem.Policy{}
	if cmd.Flags().Changed("policy") {
		v, err := a.ReadJSONArgument("--policy", text)
		if err != nil {
			return nil, err
		}
		if p, err = parsePolicy(v); err != nil {
			return nil, cli.NewExitError(
				cli.ExitUsage,
				fmt.Sprintf("--policy: %v", err),
				"see the fields with: onced ns get default -o json",
			)
		}
	}

	for _, f := range policyFlags {
		if !cmd.Flags().Changed(f.name) {
			continue
		}
		value, _ := cmd.Flags().GetString(f.name)
		if err := f.set(p, value); err != nil {
			return nil, err
		}
	}
	if cmd.Flags().Changed("keep-forever") {
		keep, _ := cmd.Flags().GetBool("keep-forever")
		p.KeepForever = &keep
	}

	if p.Retention != nil && idem.MeansForever(*p.Retention) {
		return nil, cli.NewExitError(
			cli.ExitUsage,
			"retention "+strconv.Quote(*p.Retention)+": use a duration, of at most 365d",
			"to keep keys for ever, use: --keep-forever",
		)
	}
	return p, nil
}

// parsePolicy parses a policy, or a whole namespace as ns get prints it.
func parsePolicy(v jsontext.Value) (*idem.Policy, error) {
	var members map[string]jsontext.Value
	var ns idem.Namespace
	var into any = &ns.Policy
	if json.Unmarshal(v, &members) == nil && members["policy"] != nil {
		into = &ns
	}
	return &ns.Policy, json.Unmarshal(v, into, json.RejectUnknownMembers(true))
}

func nsHoldCommand(a *cli.App) *cobra.Command {
	return nsHoldOrOpenCommand(a, "hold", "Hold a namespace: reject unknown keys until it is opened",
		`Hold a namespace. While it is held, an unknown key is treated as one that may have
run: reserving it fails with idempotency_held. Outcomes are still replayed, and holders
can still settle their keys. If birthLead is below its default of 24h, UUIDv7 keys
created at least that long after the hold began are still granted.

Hold a namespace while you import keys from another system (onced import). A restored
or recovered cluster starts with all namespaces held.`,
		"the keys of last week are imported")
}

func nsOpenCommand(a *cli.App) *cobra.Command {
	return nsHoldOrOpenCommand(a, "open", "Open a held namespace: accept unknown keys again",
		`Open a held namespace.

DANGER: from now on, unknown keys are granted. First import the keys that ran before
the hold (onced import), and make sure that no holder from before a restore is still
running. A key that was not imported runs again when it is retried.`,
		"all outcomes are in")
}

func nsHoldOrOpenCommand(a *cli.App, verb, short, long, reason string) *cobra.Command {
	var (
		client cli.APIClient
		why    cli.ReasonAndActor
	)
	cmd := &cobra.Command{
		Use:     verb + " NAME --reason REASON",
		Short:   short,
		Long:    long,
		Example: "  onced ns " + verb + " payments --reason '" + reason + "'",
		Args:    requireOneNamespaceArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := why.RequireReason(); err != nil {
				return err
			}
			body, err := cli.MarshalBody(why)
			if err != nil {
				return err
			}

			r, err := client.Do(cmd.Context(), a, "POST", cli.NamespaceAPIPath(args[0], verb), body, 0)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "ns " + verb, Namespace: args[0]}, client.Out)
			}
			return printNamespace(a, r, map[string]string{"hold": "held", "open": "opened"}[verb], client.Out)
		},
	}

	cmd.Flags().SortFlags = false
	why.AddFlags(cmd)
	client.AddFlags(cmd)
	return cmd
}
