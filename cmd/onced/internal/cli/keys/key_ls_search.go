package keys

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

// keySearch is key ls --search: it follows the pages of a search, and prints what they find.
type keySearch struct {
	*cli.App
	client *cli.APIClient
	reader *cli.ReaderWithConsistencyFlag

	text, namespace, status, prefix string
	cursor                          string // where the scan goes on; "": at its beginning
	limit                           int

	found          int
	scanned, total int64
	exact          []idem.Record // printed before the scan
	rows           streamingTableAligner
	list           recordListJSONWriter
}

// searchPage is a page of GET /v1/search.
type searchPage struct {
	recordPage
	Scanned int64 `json:"scanned"`
	Total   int64 `json:"total"`
}

func (s *keySearch) run(ctx context.Context) error {
	resumed := s.cursor != ""
	if !s.client.Out.JSON && !resumed {
		if err := s.printExactMatches(ctx); err != nil {
			return err
		}
	}
	progress := searchProgressThrottle{reportedAt: time.Now()}
	for {
		page, at, err := s.fetchNextPage(ctx)
		if err != nil {
			return s.finishJSONAndExplainError(err)
		}
		if err := s.printPage(page, at); err != nil {
			return err
		}
		s.cursor, s.scanned, s.total = page.NextCursor, s.scanned+page.Scanned, max(s.total, page.Total)
		if s.cursor == "" || s.found >= s.limit {
			return s.printSummary(resumed)
		}
		if progress.isReportDue(s.scanned, s.total) {
			fmt.Fprintf(s.Stderr, "searched %s so far\n", s.describeScannedCount())
		}
	}
}

func (s *keySearch) nextPageQuery() url.Values {
	limit := strconv.Itoa(min(s.limit-s.found, cli.MaxPageSize))
	return cli.NewQuery("text", s.text, "namespace", s.namespace, "status", s.status, "prefix", s.prefix,
		"cursor", s.cursor, "limit", limit)
}

func (s *keySearch) fetchNextPage(ctx context.Context) (*searchPage, time.Time, error) {
	r, err := s.reader.Get(ctx, s.App, s.client, "/v1/search", s.nextPageQuery())
	if err != nil {
		return nil, time.Time{}, err
	}
	page := &searchPage{}
	return page, r.Time(), cli.UnmarshalResponse(r, page)
}

// printExactMatches prints the records whose key is the text, so that nobody waits for the scan to
// reach them. If they cannot be read, the scan finds them or reports the error.
func (s *keySearch) printExactMatches(ctx context.Context) error {
	key := strings.TrimSpace(s.text)
	if idem.CheckKey(key) != nil || !strings.HasPrefix(key, s.prefix) {
		return nil
	}
	lookup := keyLookup{cli.KeyFinder{App: s.App, Client: s.client, Reader: *s.reader}}
	found, at, _ := lookup.findInAllNamespaces(ctx, key)
	*s.reader = lookup.Reader
	s.exact = slices.DeleteFunc(found, func(r idem.Record) bool {
		return s.namespace != "" && s.namespace != r.Namespace || s.status != "" && s.status != r.Status
	})
	return s.printRows(s.exact, at)
}

func (s *keySearch) printPage(page *searchPage, at time.Time) error {
	s.found += len(page.Records)
	if s.client.Out.JSON {
		return s.list.writeRecords(s.Stdout, page.Records)
	}
	var records []idem.Record
	for _, raw := range page.Records {
		r, err := cli.UnmarshalRecord(raw)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(s.exact, func(e idem.Record) bool { return e.Namespace == r.Namespace && e.Key == r.Key }) {
			records = append(records, r)
		}
	}
	return s.printRows(records, at)
}

func (s *keySearch) printRows(records []idem.Record, at time.Time) error {
	if len(records) == 0 {
		return nil
	}
	var rows [][]string
	if s.rows.widths == nil {
		rows = append(rows, []string{"NAMESPACE", "KEY", "STATUS", "REQUEST ID", "OPERATION"})
	}
	for _, r := range records {
		rows = append(rows, []string{
			r.Namespace, r.Key, describeRecordStatus(&r, at), cli.OrDash(r.CorrelationID), cli.OrDash(r.Operation),
		})
	}
	return cli.PrintTable(s.Stdout, s.rows.formatRows(rows)...)
}

// describeScannedCount says how many records the search has read.
func (s *keySearch) describeScannedCount() string {
	if s.total > s.scanned && s.prefix == "" {
		return fmt.Sprintf("%s of %s records", cli.FormatThousands(s.scanned), cli.FormatThousands(s.total))
	}
	return cli.FormatThousands(s.scanned) + " records"
}

func (s *keySearch) resumeHint() string {
	return "to go on from there, repeat the command with --cursor " + cmdline.Quote(s.cursor)
}

// printSummary ends a scan that has reached its end or its limit. Only a whole scan of a current
// state may say that nothing matches.
func (s *keySearch) printSummary(resumed bool) error {
	switch {
	case s.client.Out.JSON:
		return s.list.finish(s.Stdout, s.cursor)
	case s.cursor != "":
		fmt.Fprintf(s.Stderr,
			"\nstopped at the limit, after %s; there may be more: use a longer text, --limit N or --all\n  %s\n",
			s.describeScannedCount(), s.resumeHint())
	case s.found+len(s.exact) > 0:
		fmt.Fprintln(s.Stderr, "\nthe search is complete; inspect a record with: onced key get KEY -n NAMESPACE")
	case s.reader.NoLeaderErr != nil:
		return s.ExplainCallError(s.reader.NoLeaderErr, cli.ErrorHintSubject{Verb: "key ls", Namespace: s.namespace}, s.client.Out)
	case resumed:
		fmt.Fprintln(s.Stderr, "the search is complete, and has found nothing after the cursor")
	case s.status != "":
		fmt.Fprintf(s.Stderr, "no match for %s with the status %s\n", strconv.Quote(s.text), s.status)
		fmt.Fprintln(s.Stderr, "  search again without --status: after its ttl, a committed or failed key has the status expired")
	default:
		fmt.Fprintf(s.Stderr, "no match for %s in the key, operation or request id of %s records\n",
			strconv.Quote(s.text), cli.FormatThousands(s.scanned))
		fmt.Fprintln(s.Stderr,
			"  a guard may have stored the key as a digest; look it up with: onced key get --sent KEY --caller-id ID")
		fmt.Fprintln(s.Stderr, "  an operator sees the uncertain keys as they were sent with: onced uncertain")
	}
	return nil
}

// finishJSONAndExplainError returns the error of a search that cannot go on. If JSON output has begun, it
// completes that, with the cursor.
func (s *keySearch) finishJSONAndExplainError(err error) error {
	out := s.client.Out
	if s.list.begun {
		if err := s.list.finish(s.Stdout, s.cursor); err != nil {
			return err
		}
		out.JSON = false
	}
	explained := s.ExplainCallError(err, cli.ErrorHintSubject{Verb: "key ls", Namespace: s.namespace}, out)
	exit, ok := errors.AsType[*cli.ExitError](explained)
	if !ok {
		return explained
	}
	if s.cursor != "" && !cli.HasErrorCode(err, idem.CodeInvalidRequest) {
		exit.Message = fmt.Sprintf("the search is not complete, after %s: %s", s.describeScannedCount(), exit.Message)
		exit.Hint = strings.TrimSpace(exit.Hint + "\n  " + s.resumeHint())
	}
	return exit
}

// searchProgressThrottle says when a scan reports its progress: after each tenth, and every few seconds.
type searchProgressThrottle struct {
	tenths     int64
	reportedAt time.Time
}

func (p *searchProgressThrottle) isReportDue(scanned, total int64) bool {
	tenths := min(10, 10*scanned/max(total, 1))
	if tenths == p.tenths && time.Since(p.reportedAt) < 5*time.Second {
		return false
	}
	p.tenths, p.reportedAt = tenths, time.Now()
	return true
}

// streamingTableAligner lays out a table that is printed in parts. A column never gets narrower.
type streamingTableAligner struct{ widths []int }

func (a *streamingTableAligner) formatRows(rows [][]string) []string {
	if a.widths == nil {
		a.widths = make([]int, len(rows[0]))
	}
	for _, row := range rows {
		for i, cell := range row {
			a.widths[i] = max(a.widths[i], len(cell))
		}
	}
	lines := make([]string, len(rows))
	for n, row := range rows {
		last := len(row) - 1
		for i, cell := range row[:last] {
			lines[n] += fmt.Sprintf("%-*s  ", a.widths[i], cell)
		}
		lines[n] += row[last]
	}
	return lines
}
