package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
)

// outputFormat is the -o flag: text for people, or the HTTP API's JSON for programs.
type outputFormat struct{ json bool }

func (o *outputFormat) addFlag(cmd *cobra.Command) {
	cmd.Flags().VarP(o, "output", "o", "output format: text or json")
	_ = cmd.RegisterFlagCompletionFunc("output",
		cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
}

// String returns the format. With Set and Type it makes output a flag value.
func (o *outputFormat) String() string {
	if o.json {
		return "json"
	}
	return "text"
}

// Set parses the flag's argument.
func (o *outputFormat) Set(s string) error {
	switch s {
	case "json":
		o.json = true
	case "text":
		o.json = false
	default:
		return fmt.Errorf("use text or json")
	}
	return nil
}

// Type returns the name of the argument in help texts.
func (o *outputFormat) Type() string { return "text|json" }

// printJSON writes v as one line.
func (a *app) printJSON(v any) error {
	b, err := json.Marshal(v, json.Deterministic(true))
	if err != nil {
		return &exitError{exitInternal, err.Error(), ""}
	}
	_, err = fmt.Fprintf(a.stdout, "%s\n", b)
	return err
}

// printRawResponse writes a node's response as it was sent.
func (a *app) printRawResponse(r *apicall.Response) error {
	_, err := fmt.Fprintf(a.stdout, "%s\n", bytes.TrimRight(r.Body, "\r\n"))
	return err
}

// printTable writes lines of tab-separated cells in columns. A caller that writes more
// afterwards must check the error, because the reader may be gone.
func printTable(w io.Writer, lines ...string) error {
	out := bufio.NewWriter(w) // a tabwriter writes each cell and each gap on its own
	tw := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, line := range lines {
		fmt.Fprintln(tw, cmdline.Printable(replaceBidiControls(line)))
	}
	return cmp.Or(tw.Flush(), out.Flush())
}

// replaceBidiControls replaces the characters that change the direction of text. Otherwise the name
// of a holder could make the line around it look like another one.
func replaceBidiControls(line string) string {
	return strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII && unicode.Is(unicode.Bidi_Control, r) {
			return unicode.ReplacementChar
		}
		return r
	}, line)
}

// printTableFittedToTerminal writes a table with a heading and many rows. If the terminal is too narrow,
// it cuts prose, in the widest column first. It never cuts a name, because the user may
// want to copy it.
func printTableFittedToTerminal(w io.Writer, lines ...string) error {
	if columns, _ := terminalSizeOfWriter(w); columns > 0 {
		lines = truncateCellsToWidth(lines, columns)
	}
	return printTable(w, lines...)
}

// minTruncatedCellWidth is the shortest length to which a cell is cut.
const minTruncatedCellWidth = 12

// truncateCellsToWidth cuts cells that contain spaces, until no line is wider than columns or nothing is
// left to cut.
func truncateCellsToWidth(lines []string, columns int) []string {
	rows := make([][]string, len(lines))
	var widths, names []int // for each column: the widest cell, and the widest name
	for i, line := range lines {
		rows[i] = strings.Split(line, "\t")
		for j, cell := range rows[i] {
			if j == len(widths) {
				widths, names = append(widths, 0), append(names, minTruncatedCellWidth)
			}
			size := utf8.RuneCountInString(cell)
			widths[j] = max(widths[j], size)
			if i == 0 || !strings.Contains(cell, " ") {
				names[j] = max(names[j], size)
			}
		}
	}

	over := 2*(len(widths)-1) - columns
	for _, width := range widths {
		over += width
	}
	for ; over > 0; over-- {
		widest := -1
		for j := range widths {
			if widths[j] > names[j] && (widest < 0 || widths[j] > widths[widest]) {
				widest = j
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
	}

	out := make([]string, len(rows))
	for i, row := range rows {
		for j, cell := range row {
			if r := []rune(cell); len(r) > widths[j] {
				row[j] = string(r[:widths[j]-1]) + "…"
			}
		}
		out[i] = strings.Join(row, "\t")
	}
	return out
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// formatNumberIfKnown returns n with its unit, or "-" if n is negative, which means unknown.
func formatNumberIfKnown(n int64, unit string) string {
	if n < 0 {
		return "-"
	}
	return fmt.Sprint(n) + unit
}

// humanDuration returns a duration in one unit, rounded down, such as "12 min".
func humanDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return "less than 1 s"
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

// humanDurationSince returns the time from stamp, a time from the API, to now. If stamp is not a
// time, it returns stamp itself.
func humanDurationSince(stamp string, now time.Time) string {
	at, err := time.Parse(time.RFC3339, stamp)
	if err != nil {
		return orDash(stamp)
	}
	return humanDuration(now.Sub(at))
}

// trimFractionalSeconds removes the fraction of the second from a time of the API.
func trimFractionalSeconds(stamp string) string {
	if whole, _, found := strings.Cut(stamp, "."); found {
		return whole + "Z"
	}
	return stamp
}

// formatThousands formats a number with commas, such as 3,259.
func formatThousands(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// pluralize returns n, followed by the words that agree with it.
func pluralize(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return formatThousands(int64(n)) + " " + many
}

// maxSampleKeys is the largest number of keys that a dry run or a prompt lists.
const maxSampleKeys = 10

func joinUpToTenNames(names []string) string {
	if more := len(names) - 10; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:10], ", "), more)
	}
	return strings.Join(names, ", ")
}

// stringOrDash formats a member of a policy. Nodes of another version may leave it out.
func stringOrDash(s *string) string {
	if s == nil {
		return "-"
	}
	return *s
}

func encryptionStatusLine(e *idem.Encryption) string {
	if e.CurrentKey == "" {
		return "Encryption is off: responses are stored in clear."
	}
	return "Encryption is on, with key " + e.CurrentKey + "."
}

// progressInterval is the time between two lines of progress, and before the first.
const progressInterval = 2 * time.Second

// newThrottledProgressPrinter returns a function that writes a line to standard error, if one is due.
func (a *app) newThrottledProgressPrinter() func(line func() string) {
	last := time.Now()
	return func(line func() string) {
		if time.Since(last) >= progressInterval {
			last = time.Now()
			fmt.Fprintln(a.stderr, line())
		}
	}
}
