package keys

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/execchild"
	"github.com/onced/onced/idem"
)

// httpOperation matches the operation that a gateway or middleware gives to a request.
var httpOperation = regexp.MustCompile(`^[A-Z]+ /`)

// checkResponseIsReplayable refuses the response of a verdict if the retries of r would get an error in its
// place. A response cannot be replaced later. The console has the same rules, in replayable.js.
func checkResponseIsReplayable(verdict *idem.SettleRequest, r *idem.Record, ns *idem.Namespace) error {
	response := verdict.Response
	if response == nil {
		return nil
	}
	if redacts := ns.Policy.Redact; redacts != nil && *redacts {
		if _, pointers, err := idem.Redact(response); err == nil && len(pointers) > 0 {
			return fmt.Errorf("the response has what looks like a secret at %.200q, which the namespace %s redacts, "+
				"so a gateway, middleware or client library would not replay it: leave that value out", pointers, ns.Name)
		}
	}
	if limit, size := ns.Policy.MaxResponseBytes, int64(len(compactJSON(response))); limit != nil && size > *limit {
		return fmt.Errorf("the response has %s bytes, and the namespace %s keeps only %s (maxResponseBytes): "+
			"shorten it, or give none", cli.FormatThousands(size), ns.Name, cli.FormatThousands(*limit))
	}
	if response.Kind() == 'n' && (r.SentKey != "" || httpOperation.MatchString(r.Operation)) {
		return errors.New("a gateway or middleware cannot replay the response null: give a body, or no response")
	}
	isExec := r.Operation == "exec" || strings.HasSuffix(r.Holder, execHolderSuffix)
	if isExec && verdict.Verdict == "committed" && !isExecResult(response) {
		return errors.New(`onced exec cannot replay this response, and would exit with 125: ` +
			`write it as {"exitCode":0,"stdout":"text"}, or give none`)
	}
	return nil
}

func isExecResult(response jsontext.Value) bool {
	var result execchild.Result
	if json.Unmarshal(response, &result) != nil || result.ExitCode < 0 || result.ExitCode > 255 {
		return false
	}
	_, _, err := result.Output()
	return err == nil
}

// refuseUnreplayableResponse checks the response of one verdict for uncertain records of one namespace.
func refuseUnreplayableResponse(
	ctx context.Context, a *cli.App, client *cli.APIClient, subject cli.ErrorHintSubject, verdict *idem.SettleRequest, records []idem.Record,
) error {
	if verdict.Response == nil {
		return nil
	}
	lookup := cli.NewStrongKeyFinder(a, client)
	ns, err := lookup.FetchNamespace(ctx, subject.Namespace)
	if err != nil {
		return a.ExplainCallError(err, subject, client.Out)
	}
	for i := range records {
		if err := checkResponseIsReplayable(verdict, &records[i], ns); err != nil {
			return cli.UsageErrorf("nothing has changed: %s: %v", records[i].Key, err)
		}
	}
	if rule := ns.Policy.OnDuplicate; rule != nil && *rule == "reject" {
		fmt.Fprintf(a.Stderr, "warning: the namespace %s rejects duplicates, so retries get idempotency_duplicate, and not this response\n", ns.Name)
	}
	return nil
}

// refuseUnreplayableResponseForKey is refuseUnreplayableResponse for the key of subject. If that key is not
// uncertain, the resolve itself says what has become of it.
func refuseUnreplayableResponseForKey(
	ctx context.Context, a *cli.App, client *cli.APIClient, subject cli.ErrorHintSubject, verdict *idem.SettleRequest,
) error {
	if verdict.Response == nil {
		return nil
	}
	record, err := client.FetchRecordIfExists(ctx, a, subject.Namespace, subject.Key)
	if err != nil {
		return a.ExplainCallError(err, subject, client.Out)
	}
	if record == nil || record.Status != "uncertain" && record.Status != "released" {
		return nil
	}
	return refuseUnreplayableResponse(ctx, a, client, subject, verdict, []idem.Record{*record})
}
