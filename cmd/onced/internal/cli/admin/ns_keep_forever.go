package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
)

// formatRetention says for how long a namespace keeps a verdict after the ttl.
func formatRetention(p *idem.Policy) string {
	if cli.PolicyKeepsKeysForever(p) {
		return "forever"
	}
	return cli.StringOrDash(p.Retention)
}

// warnThatRetentionForgetsNothing is for a change that names a retention, as one that creates a forgetting namespace does.
func warnThatRetentionForgetsNothing(a *cli.App, patch *idem.Policy, ns *idem.Namespace) {
	if patch.Retention != nil && patch.KeepForever == nil && cli.PolicyKeepsKeysForever(&ns.Policy) {
		fmt.Fprintf(a.Stderr, "warning: %s keeps its keys for ever, also after this retention. "+
			"To forget them then, so that they can run again, add --keep-forever=false\n", ns.Name)
	}
}

// keepForeverPrompt asks before keepForever makes something permanent that would otherwise end.
type keepForeverPrompt struct {
	*cli.App
	client *cli.APIClient
	ns     *idem.Namespace // before the change; it has only its name if it is new
	patch  *idem.Policy
}

// confirm shows what becomes permanent. If there is anything, it returns an error unless the user
// agrees, or has agreed with --yes.
func (p *keepForeverPrompt) confirm(ctx context.Context, yes bool) error {
	lines, err := p.failedKeyAndCallerRuleWarnings(ctx)
	if err != nil {
		return err
	}
	if len(lines) == 0 {
		return nil
	}
	fmt.Fprintf(p.Stderr, "If %s keeps its keys for ever:\n- %s\n", p.ns.Name, strings.Join(lines, "\n- "))
	if yes {
		return nil
	}
	if askForYes(p.App, "Only onced ns forget removes a kept key. Type yes to confirm: ") {
		return nil
	}
	return cli.NewExitError(
		cli.ExitUsage,
		"nothing has changed: --keep-forever was not confirmed",
		"to confirm it without a question, add --yes",
	)
}

// failedKeyAndCallerRuleWarnings names the failed keys and the former caller rules.
func (p *keepForeverPrompt) failedKeyAndCallerRuleWarnings(ctx context.Context) (lines []string, err error) {
	if p.ns.Version == 0 {
		return nil, nil
	}
	var stats struct {
		Namespaces map[string]httpapi.NamespaceStats `json:"namespaces"`
	}
	if err := p.getJSON(ctx, "/v1/stats", &stats); err != nil {
		return nil, err
	}

	counts, counted := stats.Namespaces[p.ns.Name]
	_, truncated := stats.Namespaces[fsm.OtherNamespaces]
	if failed := counts.Failed + counts.ExpiredFailed; failed > 0 {
		examples, err := p.failedKeyExamples(ctx)
		if err != nil {
			return nil, err
		}
		lines = append(lines,
			"Failed keys stay failed, and cannot be used again. There are now "+cli.FormatThousands(failed)+examples)
	} else if !counted && truncated {
		lines = append(lines,
			"Failed keys stay failed, and cannot be used again. The cluster has too many namespaces to count them.")
	}

	var formers []string
	if counts.Bytes+counts.Kept > 0 && p.patch.Caller != nil && cli.FormatCallerRule(p.patch.Caller) != cli.FormatCallerRule(p.ns.Policy.Caller) {
		formers = append(formers, cli.FormatCallerRule(p.ns.Policy.Caller))
	}
	for i := range p.ns.FormerCallers {
		formers = append(formers, cli.FormatCallerRule(&p.ns.FormerCallers[i]))
	}
	if len(formers) > 0 {
		lines = append(lines, "These former caller rules last as long as their keys, so gateways must go on applying them: "+
			strings.Join(formers, ", ")+".")
	}
	return lines, nil
}

// failedKeyExamples returns the end of a sentence with the first few failed keys. It reads one
// page of each status that they can have, so it may find none.
func (p *keepForeverPrompt) failedKeyExamples(ctx context.Context) (string, error) {
	var keys []string
	for _, status := range []string{"failed", "expired"} {
		var page idem.RecordList
		query := url.Values{"status": {status}, "limit": {strconv.Itoa(cli.MaxPageSize)}}
		if err := p.getJSON(ctx, cli.NamespaceAPIPath(p.ns.Name, "records")+"?"+query.Encode(), &page); err != nil {
			return "", err
		}
		for _, r := range page.Records {
			if cmp.Or(r.Verdict, r.Status) == "failed" && len(keys) < cli.MaxSampleKeys {
				keys = append(keys, r.Key)
			}
		}
	}
	if len(keys) == 0 {
		return ".", nil
	}
	return ", such as: " + strings.Join(keys, ", "), nil
}

func (p *keepForeverPrompt) getJSON(ctx context.Context, path string, into any) error {
	r, err := p.client.Do(ctx, p.App, "GET", path, nil, 0)
	if err != nil {
		return p.ExplainCallError(err, cli.ErrorHintSubject{Verb: "ns set", Namespace: p.ns.Name}, p.client.Out)
	}
	return cli.UnmarshalResponse(r, into)
}
