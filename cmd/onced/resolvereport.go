package main

import (
	"fmt"
	"strings"

	"github.com/onced/onced/internal/cmdline"
)

// fileReport says what resolve --from has found in its file, and what it has done.
type fileReport struct {
	resolvedAll
	Verdicts       map[string]*verdictCount `json:"verdicts"`       // of the keys that are uncertain as they were exported
	Outdated       int                      `json:"outdated"`       // keys that have been resolved or have changed since
	WithoutVerdict int                      `json:"withoutVerdict"` // rows

	ChangedResponses []changedResponse `json:"changedResponses,omitempty"`
}

// changedResponse is a response that callers will not get as the file has it.
type changedResponse struct {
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

// plan counts the verdicts before any is sent.
func (f *resolveFile) plan() *fileReport {
	report := &fileReport{Verdicts: map[string]*verdictCount{}, WithoutVerdict: f.empty, ChangedResponses: f.changed}
	report.Refused, report.DryRun = []refusedKey{}, f.dryRun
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
		if key.hasEffectID {
			count.WithEffectID++
		}
	}
	return report
}

func (f *resolveFile) warnOfResponses(report *fileReport) {
	if count := report.Verdicts["committed"]; count.WithResponse < count.Keys {
		fmt.Fprintln(f.stderr, strings.Replace(withoutResponse, "A commit without --response records none", "For a committed row without a response none is recorded", 1))
	}
	for _, c := range f.changed {
		fmt.Fprintf(f.stderr, "warning: line %d: %s: %s\n", c.Line, c.Key, cmdline.Printable(c.Why))
	}
}

func (f *resolveFile) printPlan(report *fileReport) error {
	lines := []string{"VERDICT\tKEYS\tWITH A RESPONSE\tWITH AN EFFECT ID"}
	for _, verdict := range verdicts {
		count := report.Verdicts[verdict]
		lines = append(lines, verdict+"\t"+grouped(int64(count.Keys))+"\t"+grouped(int64(count.WithResponse))+"\t"+grouped(int64(count.WithEffectID)))
	}
	lines = append(lines, "")
	if report.WithoutVerdict > 0 {
		lines = append(lines, "no verdict, so they stay as they are: "+grouped(int64(report.WithoutVerdict)))
	}
	if len(f.changed) > 0 {
		lines = append(lines, "warnings about responses, which cannot be replaced later: "+grouped(int64(len(f.changed))))
	}
	if report.Outdated > 0 {
		lines = append(lines, "resolved or changed since the export, so they stay as they are: "+grouped(int64(report.Outdated)))
	}
	return table(f.stdout, lines...)
}

func (f *resolveFile) printResult(report *fileReport) error {
	if f.client.out.json {
		return f.printJSON(report)
	}
	if f.dryRun {
		for _, key := range f.keys {
			if key.outdated {
				fmt.Fprintf(f.stderr, "line %d: %s: resolved or changed since the export\n", key.line, key.Key)
			}
		}
		_, err := fmt.Fprintf(f.stdout, "nothing has changed; without --dry-run %s keys are resolved\n", grouped(int64(report.Uncertain)))
		return err
	}
	for _, r := range report.Refused {
		fmt.Fprintf(f.stderr, "line %d: %s: skipped: %s (%s)\n", r.Line, r.Key, r.Detail, r.Code)
	}
	lines := []string{"resolved\t" + grouped(int64(report.Resolved))}
	for _, verdict := range verdicts {
		if n := report.byVerdict[verdict]; n > 0 {
			lines = append(lines, "  "+verdict+"\t"+grouped(int64(n)))
		}
	}
	if report.Before > 0 {
		lines = append(lines, "had this verdict already\t"+grouped(int64(report.Before)))
	}
	return table(f.stdout, append(lines, report.unchangedLines(len(f.keys))...)...)
}
