package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/errcode"
)

// errorCodeExplanation is one code as explain -o json prints it.
type errorCodeExplanation struct {
	Code       idem.Code `json:"code"`
	Status     int       `json:"status"`
	Meaning    string    `json:"meaning"`
	Next       string    `json:"next"`
	Retryable  bool      `json:"retryable"`
	SafeNewKey bool      `json:"safeNewKey"`
	ExitCode   int       `json:"exitCode"`
}

func newErrorCodeExplanation(e *errcode.Entry) errorCodeExplanation {
	retryable := e.Code.Retryable()
	if e.Node == nil {
		retryable = e.Exit == exitUnavailable && e.Code != gateway.CodeUpstreamFailed // that request may have arrived
	}
	return errorCodeExplanation{e.Code, e.Status(), e.Causes, e.Remedy, retryable, e.Code.SafeNewKey(), e.Exit}
}

func (a *app) explainCommand() *cobra.Command {
	var out outputFormat
	codes := make([]string, len(errcode.All))
	for i, e := range errcode.All {
		codes[i] = string(e.Code)
	}

	cmd := &cobra.Command{
		Use:   "explain [CODE]",
		Short: "Explain an error code of a node or a gateway",
		Long: `Explain an error code of a node or a gateway: its causes, what to do, and whether
a retry or a new key is safe. Without CODE, list all codes. This works offline.`,
		Example: `  onced explain
  onced explain idempotency_uncertain
  onced explain uncertain                  # the prefix is optional`,
		Args:      cobra.MaximumNArgs(1),
		ValidArgs: codes,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.printAllErrorCodes(out)
			}

			e, ok := findErrorCode(args[0])
			if !ok {
				hint := "list them with: onced explain"
				if near := suggestSpelling(args[0], codes); near != "" {
					hint = "did you mean: onced explain " + near
				}
				if same := errorCodesWithHTTPStatus(args[0]); len(same) > 0 {
					hint = "use the response's field code; these have that HTTP status: " + strings.Join(same, ", ")
				}
				return &exitError{exitNotFound, "there is no code " + quote(args[0]), hint}
			}

			if out.json {
				return a.printJSON(newErrorCodeExplanation(e))
			}
			return a.printErrorCodeExplanation(newErrorCodeExplanation(e))
		},
	}

	out.addFlag(cmd)
	return cmd
}

func errorCodesWithHTTPStatus(status string) (codes []string) {
	for _, e := range errcode.All {
		if fmt.Sprint(e.Status()) == status {
			codes = append(codes, string(e.Code))
		}
	}
	return codes
}

func (a *app) printAllErrorCodes(out outputFormat) error {
	if out.json {
		all := make([]errorCodeExplanation, len(errcode.All))
		for i, e := range errcode.All {
			all[i] = newErrorCodeExplanation(e)
		}
		return a.printJSON(struct {
			Codes []errorCodeExplanation `json:"codes"`
		}{all})
	}
	lines := []string{"CODE\tHTTP\tEXIT\tRETRY\tMEANING"}
	for _, e := range errcode.All {
		x := newErrorCodeExplanation(e)
		first, _, _ := strings.Cut(x.Meaning, ". ")
		lines = append(lines, fmt.Sprintf("%s\t%d\t%d\t%s\t%s",
			x.Code, x.Status, x.ExitCode, yesNo(x.Retryable), strings.TrimSuffix(first, ".")))
	}
	printTable(a.stdout, lines...)
	_, err := fmt.Fprintln(a.stdout, "\nFor causes and remedies: onced explain CODE")
	return err
}

func (a *app) printErrorCodeExplanation(e errorCodeExplanation) error {
	safe := "no: check first whether this key ran"
	if e.SafeNewKey {
		safe = "yes: this key started nothing and never will"
	}
	retry := "no"
	if e.Retryable {
		retry = "yes: retry with the same key, attemptId or token"
	}
	_, err := fmt.Fprintf(a.stdout, "%s\n\n%s\n\n%s\n\n", e.Code, wrapText(e.Meaning), wrapText(e.Next))
	printTable(a.stdout,
		"HTTP status\t"+fmt.Sprint(e.Status),
		"exit code\t"+fmt.Sprint(e.ExitCode),
		"waiting helps\t"+retry,
		"safe to use a new key\t"+safe)
	return err
}

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}

// wrapText breaks a text into lines of at most 80 columns.
func wrapText(s string) string {
	var b strings.Builder
	column := 0
	for _, word := range strings.Fields(s) {
		switch {
		case column == 0:
		case column+1+len(word) > 80:
			b.WriteByte('\n')
			column = 0
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += len(word)
	}
	return b.String()
}
