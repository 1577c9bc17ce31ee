package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// mostCompared is how many keys a dry run looks up. Each takes a connection.
const mostCompared = 2000

// rehearsal is what a dry run of settle adds to the counts.
type rehearsal struct {
	DryRun      bool         `json:"dryRun,omitzero"`
	NotCompared int          `json:"notCompared,omitzero"` // counted as recorded without a look at the cluster
	Samples     []toldSample `json:"samples,omitempty"`

	verdicts map[string]string // that the compared keys would have by now
}

type toldSample struct {
	Line    int    `json:"line"`
	Key     string `json:"key"`
	Caller  string `json:"caller,omitempty"`
	Verdict string `json:"verdict"`
	Stored  string `json:"stored"`
}

// foresee returns what the cluster would answer to rows. Only one call runs at a time.
func (t *telling) foresee(ctx context.Context, rows []toldRow) (told idem.ToldAnswer, err error) {
	for _, row := range rows {
		if len(t.Samples) < shownKeys {
			t.Samples = append(t.Samples, toldSample{row.Line, row.Key, row.Caller, row.Verdict, row.stored})
		}
		status, known := t.verdicts[row.stored]
		switch {
		case known:
		case len(t.verdicts) < mostCompared:
			if status, err = t.standing(ctx, row.stored); err != nil {
				return told, err
			}
			t.verdicts[row.stored] = cmp.Or(status, row.Verdict)
		default:
			t.NotCompared++
		}
		if status == statusRedriven && row.Verdict == "committed" {
			status, t.verdicts[row.stored] = "", row.Verdict
		}
		switch status {
		case statusRedriven:
			told.Refused = append(told.Refused, idem.ToldError{Key: row.stored, Code: idem.CodeUncertain, Detail: "the key was redriven, and an earlier attempt may have succeeded; below feature level 4 it would be recorded regardless"})
		case "":
			told.Recorded++
		case row.Verdict:
			told.Unchanged++
		case "pending":
			told.Refused = append(told.Refused, idem.ToldError{Key: row.stored, Code: idem.CodeInFlight, Detail: "an attempt holds the key"})
		default:
			told.Refused = append(told.Refused, idem.ToldError{Key: row.stored, Code: idem.CodeAlreadySettled, Detail: "the key is " + status + ", and this says " + row.Verdict})
		}
	}
	return told, nil
}

// statusRedriven stands for a key without an outcome that an import may commit, but not fail.
const statusRedriven = "redriven"

// standing returns the status of a key, or "" if settle would give it any outcome.
func (t *telling) standing(ctx context.Context, key string) (string, error) {
	r, err := t.client.do(ctx, t.app, "GET", namespacePath(t.namespace, "records", key), nil, 0)
	if p, ok := errors.AsType[*apicall.Refusal](err); ok && p.Problem.Code == idem.CodeNotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	record, err := readRecord(r.Body)
	reruns := t.ns.Policy.OnExpired != nil && *t.ns.Policy.OnExpired == "rerun"
	open := slices.Contains([]string{"uncertain", "released", "cancelled"}, record.Status)
	if open && record.Redrives > 0 {
		return statusRedriven, err
	}
	if open || record.Status == "expired" && reruns && !record.KeptForever {
		return "", err
	}
	return cmp.Or(record.Verdict, record.Status), err
}

// printRehearsal prints what stands above the counts of a dry run.
func (t *telling) printRehearsal() error {
	lines := []string{"LINE\tKEY\tCALLER\tVERDICT\tSTORED AS"}
	for _, s := range t.Samples {
		lines = append(lines, fmt.Sprintf("%d\t%s\t%s\t%s\t%s", s.Line, s.Key, orDash(s.Caller), s.Verdict, s.Stored))
	}
	lines = append(lines, "")
	if t.NotCompared > 0 {
		lines = append(lines, "only the first "+grouped(mostCompared)+" keys were looked up in the cluster; the others count as new")
	}
	if t.ns.HeldSince == "" {
		lines = append(lines, "the namespace must be held first: onced ns hold "+t.namespace+" --reason WHY")
	}
	return table(t.stdout, append(lines, "nothing has changed; without --dry-run:")...)
}
