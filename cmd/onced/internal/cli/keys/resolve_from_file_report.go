package keys

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/cmdline"
)

// verdictFileReport says what resolve --from has found in its file, and what it has done.
type verdictFileReport struct {
	bulkResolveResult
	Verdicts       map[string]*verdictCount `json:"verdicts"`       // of the keys that are uncertain as they were exported
	Outdated       int                      `json:"outdated"`       // keys that have been resolved or have changed since
	WithoutVerdict int                      `json:"withoutVerdict"` // rows

	ChangedResponses []responseAlteredOnReplay `json:"changedResponses,omitempty"`
	SampleResponse   *sampleResponse           `json:"sampleResponse,omitempty"` // in a dry run
}

// sampleResponse lets an operator see what callers will get, such as a column that was not meant for them.
type sampleResponse struct {
	Line     int            `json:"line"`
	Response jsontext.Value `json:"response"`
}

// sampleLength is how many characters of a response are printed.
const sampleLength = 2000

// responseAlteredOnReplay is a response that callers will not get as the file has it.
type responseAlteredOnReplay struct {
	Line      int    `json:"line"`
	Namespace string `json:"namespace"`
	Key       string `json:"key"`
	Why       string `json:"why"`
}

type verdictCount struct {
	Keys         int `json:"keys"`
	WithResponse int `json:"withResponse"`
	WithEffectID int `json:"withEffectId"`
}

// countVerdicts counts the verdicts before any is sent.
func (f *verdictFileResolver) countVerdicts() *verdictFileReport {
	report := &verdictFileReport{
		Verdicts:         map[string]*verdictCount{},
		WithoutVerdict:   f.rowsWithoutVerdict,
		ChangedResponses: f.changedResponses,
	}
	report.Refused, report.DryRun = []keyWithResolveRefusal{}, f.dryRun
	for _, verdict := range verdicts {
		report.Verdicts[verdict] = &verdictCount{}
	}

	for _, key := range f.keys {
		if key.outdated {
			report.Outdated++
			continue
		}

		report.Uncertain++
		count := report.Verdicts[key.verdict.Verdict]
		count.Keys++
		if key.verdict.Response != nil {
			count.WithResponse++
		}
		if f.dryRun && key.verdict.Response != nil && report.SampleResponse == nil {
			report.SampleResponse = &sampleResponse{key.line, key.verdict.Response}
		}
		if key.hasEffectID {
			count.WithEffectID++
		}
	}
	return report
}

func (f *verdictFileResolver) warnOfMissingOrChangedResponses(report *verdictFileReport) {
	if count := report.Verdicts["committed"]; count.WithResponse < count.Keys {
		fmt.Fprintln(f.Stderr, strings.Replace(noResponseWarning, "A commit without --response records none",
			"For a committed row without a response none is recorded", 1))
	}
	for _, c := range f.changedResponses {
		fmt.Fprintf(f.Stderr, "warning: line %d: %s: %s\n", c.Line, c.Key, cmdline.Printable(c.Why))
	}
}

func (f *verdictFileResolver) printVerdictCounts(report *verdictFileReport) error {
	lines := []string{"VERDICT\tKEYS\tWITH A RESPONSE\tWITH AN EFFECT ID"}
	for _, verdict := range verdicts {
		count := report.Verdicts[verdict]
		lines = append(lines, verdict+"\t"+cli.FormatThousands(int64(count.Keys))+"\t"+
			cli.FormatThousands(int64(count.WithResponse))+"\t"+cli.FormatThousands(int64(count.WithEffectID)))
	}
	lines = append(lines, "")
	if sample := report.SampleResponse; sample != nil {
		lines = append(lines, fmt.Sprintf("a retry gets its row's response, such as that of line %d:", sample.Line),
			"  "+sample.printable(), "")
	}
	if report.WithoutVerdict > 0 {
		lines = append(lines, "no verdict, so they stay as they are: "+cli.FormatThousands(int64(report.WithoutVerdict)))
	}
	if len(f.changedResponses) > 0 {
		lines = append(lines, "warnings about responses, which cannot be replaced later: "+
			cli.FormatThousands(int64(len(f.changedResponses))))
	}
	if report.Outdated > 0 {
		lines = append(lines,
			"resolved or changed since the export, so they stay as they are: "+cli.FormatThousands(int64(report.Outdated)))
	}
	return cli.PrintTable(f.Stdout, lines...)
}

func (s *sampleResponse) printable() string {
	text := []rune(compactJSON(s.Response))
	shown := cmdline.Printable(string(text[:min(len(text), sampleLength)]))
	if more := len(text) - sampleLength; more > 0 {
		shown += " and " + cli.FormatThousands(int64(more)) + " more characters"
	}
	return shown
}

func (f *verdictFileResolver) printResult(report *verdictFileReport) error {
	if f.client.Out.JSON {
		return f.PrintJSON(report)
	}

	if f.dryRun {
		for _, key := range f.keys {
			if key.outdated {
				fmt.Fprintf(f.Stderr, "line %d: %s: resolved or changed since the export\n", key.line, key.Key)
			}
		}
		_, err := fmt.Fprintf(f.Stdout, "nothing has changed; without --dry-run %s keys are resolved\n",
			cli.FormatThousands(int64(report.Uncertain)))
		return err
	}

	for _, r := range report.Refused {
		fmt.Fprintf(f.Stderr, "line %d: %s: skipped: %s (%s)\n", r.Line, r.Key, r.Detail, r.Code)
	}

	lines := []string{"resolved\t" + cli.FormatThousands(int64(report.Resolved))}
	for _, verdict := range verdicts {
		if n := report.byVerdict[verdict]; n > 0 {
			lines = append(lines, "  "+verdict+"\t"+cli.FormatThousands(int64(n)))
		}
	}
	if report.Before > 0 {
		lines = append(lines, "had this verdict already\t"+cli.FormatThousands(int64(report.Before)))
	}
	return cli.PrintTable(f.Stdout, append(lines, report.unresolvedCountLines(len(f.keys))...)...)
}
