package watch

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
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
		retryable = e.Exit == cli.ExitUnavailable && e.Code != gateway.CodeUpstreamFailed // that request may have arrived
	}
	return errorCodeExplanation{e.Code, e.Status(), e.Causes, e.Remedy, retryable, e.Code.SafeNewKey(), e.Exit}
}

func explainCommand(a *cli.App) *cobra.Command {
	var out cli.OutputFormat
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
				return printAllErrorCodes(a, out)
			}

			e, ok := cli.FindErrorCode(args[0])
			if !ok {
				hint := "list them with: onced explain"
				if near := cli.SuggestSpelling(args[0], codes); near != "" {
					hint = "did you mean: onced explain " + near
				}
				if same := errorCodesWithHTTPStatus(args[0]); len(same) > 0 {
					hint = "use the response's field code; these have that HTTP status: " + strings.Join(same, ", ")
				}
				return cli.NewExitError(cli.ExitNotFound, "there is no code "+strconv.Quote(args[0]), hint)
			}

			if out.JSON {
				return a.PrintJSON(newErrorCodeExplanation(e))
			}
			return printErrorCodeExplanation(a, newErrorCodeExplanation(e))
		},
	}

	out.AddFlag(cmd)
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

func printAllErrorCodes(a *cli.App, out cli.OutputFormat) error {
	if out.JSON {
		all := make([]errorCodeExplanation, len(errcode.All))
		for i, e := range errcode.All {
			all[i] = newErrorCodeExplanation(e)
		}
		return a.PrintJSON(struct {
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
	cli.PrintTable(a.Stdout, lines...)
	_, err := fmt.Fprintln(a.Stdout, "\nFor causes and remedies: onced explain CODE")
	return err
}

func printErrorCodeExplanation(a *cli.App, e errorCodeExplanation) error {
	safe := "no: check first whether this key ran"
	if e.SafeNewKey {
		safe = "yes: this key started nothing and never will"
	}
	retry := "no"
	if e.Retryable {
		retry = "yes: retry with the same key, attemptId or token"
	}
	_, err := fmt.Fprintf(a.Stdout, "%s\n\n%s\n\n%s\n\n", e.Code, wrapText(e.Meaning), wrapText(e.Next))
	cli.PrintTable(a.Stdout,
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
