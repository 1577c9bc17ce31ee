package keys

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

// maxDryRunLookups is how many keys a dry run looks up. Each takes a connection.
const maxDryRunLookups = 2000

// importDryRunReport is what a dry run adds to the counts.
type importDryRunReport struct {
	DryRun      bool                 `json:"dryRun,omitzero"`
	NotCompared int                  `json:"notCompared,omitzero"` // counted as recorded without asking the cluster
	Samples     []importDryRunSample `json:"samples,omitempty"`

	verdicts map[string]string // that the compared keys would have by now
}

type importDryRunSample struct {
	Line    int    `json:"line"`
	Key     string `json:"key"`
	Caller  string `json:"caller,omitempty"`
	Verdict string `json:"verdict"`
	Stored  string `json:"stored"`
}

// predictDryRunResponse returns the response that the cluster would give to rows. Only one call runs at a time.
func (im *importer) predictDryRunResponse(ctx context.Context, rows []importRow) (result idem.ToldAnswer, err error) {
	for _, row := range rows {
		if len(im.Samples) < cli.MaxSampleKeys {
			im.Samples = append(im.Samples, importDryRunSample{row.Line, row.Key, row.Caller, row.Verdict, row.stored})
		}

		status, known := im.verdicts[row.stored]
		switch {
		case known:
		case len(im.verdicts) < maxDryRunLookups:
			if status, err = im.fetchKeyStatusForDryRun(ctx, row.stored); err != nil {
				return result, err
			}
			im.verdicts[row.stored] = cmp.Or(status, row.Verdict)
		default:
			im.NotCompared++
		}
		if status == statusRedriven && row.Verdict == "committed" {
			status, im.verdicts[row.stored] = "", row.Verdict
		}

		switch status {
		case statusRedriven:
			result.Refused = append(result.Refused, idem.ToldError{
				Key:  row.stored,
				Code: idem.CodeUncertain,
				Detail: "the key was redriven, and an earlier attempt may have succeeded; " +
					"below feature level 4 it would be recorded regardless",
			})
		case "":
			result.Recorded++
		case row.Verdict:
			result.Unchanged++
		case "pending":
			result.Refused = append(result.Refused, idem.ToldError{
				Key:    row.stored,
				Code:   idem.CodeInFlight,
				Detail: "an attempt holds the key",
			})
		default:
			result.Refused = append(result.Refused, idem.ToldError{
				Key:    row.stored,
				Code:   idem.CodeAlreadySettled,
				Detail: "the key is " + status + ", and this says " + row.Verdict,
			})
		}
	}
	return result, nil
}

// statusRedriven stands for a key without an outcome that an import may commit, but not fail.
const statusRedriven = "redriven"

// fetchKeyStatusForDryRun returns the status of a key, or "" if an import could give it any outcome.
func (im *importer) fetchKeyStatusForDryRun(ctx context.Context, key string) (string, error) {
	record, err := im.client.FetchRecordIfExists(ctx, im.App, im.namespace, key)
	if record == nil {
		return "", err
	}
	reruns := im.ns.Policy.OnExpired != nil && *im.ns.Policy.OnExpired == "rerun"
	open := slices.Contains([]string{"uncertain", "released", "cancelled"}, record.Status)
	if open && record.Redrives > 0 {
		return statusRedriven, err
	}
	if open || record.Status == "expired" && reruns && !record.KeptForever {
		return "", err
	}
	return cmp.Or(record.Verdict, record.Status), err
}

// printDryRunSamples prints the first rows and the caveats of a dry run, above its counts.
func (im *importer) printDryRunSamples() error {
	lines := []string{"LINE\tKEY\tCALLER\tVERDICT\tSTORED AS"}
	for _, s := range im.Samples {
		lines = append(lines, fmt.Sprintf("%d\t%s\t%s\t%s\t%s", s.Line, s.Key, cli.OrDash(s.Caller), s.Verdict, s.Stored))
	}
	lines = append(lines, "")
	if im.NotCompared > 0 {
		lines = append(lines, "only the first "+cli.FormatThousands(maxDryRunLookups)+
			" keys were looked up in the cluster; the others count as new")
	}
	if im.ns.HeldSince == "" {
		lines = append(lines, "the namespace must be held first: onced ns hold "+im.namespace+" --reason WHY")
	}
	return cli.PrintTable(im.Stdout, append(lines, "nothing has changed; without --dry-run:")...)
}
