package cli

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

// OutputFormat is the -o flag: text for people, or the HTTP API's JSON for programs.
type OutputFormat struct{ JSON bool }

func (o *OutputFormat) AddFlag(cmd *cobra.Command) {
	cmd.Flags().VarP(o, "output", "o", "output format: text or json")
	_ = cmd.RegisterFlagCompletionFunc("output",
		cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
}

// String returns the format. With Set and Type it makes output a flag value.
func (o *OutputFormat) String() string {
	if o.JSON {
		return "json"
	}
	return "text"
}

// Set parses the flag's argument.
func (o *OutputFormat) Set(s string) error {
	switch s {
	case "json":
		o.JSON = true
	case "text":
		o.JSON = false
	default:
		return fmt.Errorf("use text or json")
	}
	return nil
}

// Type returns the name of the argument in help texts.
func (o *OutputFormat) Type() string { return "text|json" }

// PrintJSON writes v as one line.
func (a *App) PrintJSON(v any) error {
	b, err := json.Marshal(v, json.Deterministic(true))
	if err != nil {
		return &ExitError{ExitInternal, err.Error(), ""}
	}
	_, err = fmt.Fprintf(a.Stdout, "%s\n", b)
	return err
}

// PrintRawResponse writes a node's response as it was sent.
func (a *App) PrintRawResponse(r *apicall.Response) error {
	_, err := fmt.Fprintf(a.Stdout, "%s\n", bytes.TrimRight(r.Body, "\r\n"))
	return err
}

// PrintTable writes lines of tab-separated cells in columns. A caller that writes more
// afterwards must check the error, because the reader may be gone.
func PrintTable(w io.Writer, lines ...string) error {
	out := bufio.NewWriter(w) // a tabwriter writes each cell and each gap on its own
	tw := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, line := range lines {
		fmt.Fprintln(tw, cmdline.Printable(ReplaceBidiControls(line)))
	}
	return cmp.Or(tw.Flush(), out.Flush())
}

// ReplaceBidiControls replaces the characters that change the direction of text. Otherwise the name
// of a holder could make the line around it look like another one.
func ReplaceBidiControls(line string) string {
	return strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII && unicode.Is(unicode.Bidi_Control, r) {
			return unicode.ReplacementChar
		}
		return r
	}, line)
}

// PrintTableFittedToTerminal writes a table with a heading and many rows. If the terminal is too narrow,
// it cuts prose, in the widest column first. It never cuts a name, because the user may
// want to copy it.
func PrintTableFittedToTerminal(w io.Writer, lines ...string) error {
	if columns, _ := TerminalSizeOfWriter(w); columns > 0 {
		lines = truncateCellsToWidth(lines, columns)
	}
	return PrintTable(w, lines...)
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

func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// FormatNumberIfKnown returns n with its unit, or "-" if n is negative, which means unknown.
func FormatNumberIfKnown(n int64, unit string) string {
	if n < 0 {
		return "-"
	}
	return fmt.Sprint(n) + unit
}

// HumanDuration returns a duration in one unit, rounded down, such as "12 min".
func HumanDuration(d time.Duration) string {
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

// HumanDurationSince returns the time from stamp, a time from the API, to now. If stamp is not a
// time, it returns stamp itself.
func HumanDurationSince(stamp string, now time.Time) string {
	at, err := time.Parse(time.RFC3339, stamp)
	if err != nil {
		return OrDash(stamp)
	}
	return HumanDuration(now.Sub(at))
}

// TrimFractionalSeconds removes the fraction of the second from a time of the API.
func TrimFractionalSeconds(stamp string) string {
	if whole, _, found := strings.Cut(stamp, "."); found {
		return whole + "Z"
	}
	return stamp
}

// FormatThousands formats a number with commas, such as 3,259.
func FormatThousands(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Pluralize returns n, followed by the words that agree with it.
func Pluralize(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return FormatThousands(int64(n)) + " " + many
}

// MaxSampleKeys is the largest number of keys that a dry run or a prompt lists.
const MaxSampleKeys = 10

func JoinUpToTenNames(names []string) string {
	if more := len(names) - 10; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:10], ", "), more)
	}
	return strings.Join(names, ", ")
}

// StringOrDash formats a member of a policy. Nodes of another version may leave it out.
func StringOrDash(s *string) string {
	if s == nil {
		return "-"
	}
	return *s
}

func EncryptionStatusLine(e *idem.Encryption) string {
	if e.CurrentKey == "" {
		return "Encryption is off: responses are stored in clear."
	}
	return "Encryption is on, with key " + e.CurrentKey + "."
}

// progressInterval is the time between two lines of progress, and before the first.
const progressInterval = 2 * time.Second

// NewThrottledProgressPrinter returns a function that writes a line to standard error, if one is due.
func (a *App) NewThrottledProgressPrinter() func(line func() string) {
	last := time.Now()
	return func(line func() string) {
		if time.Since(last) >= progressInterval {
			last = time.Now()
			fmt.Fprintln(a.Stderr, line())
		}
	}
}
