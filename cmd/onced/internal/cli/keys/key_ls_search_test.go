package keys

import (
	"context"
	"encoding/json/v2"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/testio"
)

// endpointsFlagOfPagingNode responds with the page for each cursor, and with refusal where it has none.
func endpointsFlagOfPagingNode(t *testing.T, pages map[string]string, refusal http.HandlerFunc) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		page, ok := pages[r.FormValue("cursor")]
		if r.URL.Path == "/v1/find" {
			page, ok = `{"records":[`+clitest.UncertainBody+`]}`, true
		}
		if !ok {
			refusal(w, r)
			return
		}
		io.WriteString(w, page)
	}))
	t.Cleanup(s.Close)
	return "--endpoints=" + s.URL
}

func fixedResponseHandler(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

const emptyFirstPage = `{"records":[],"scanned":4000,"total":9000,"nextCursor":"a~k1"}`

func parseRecordList(t *testing.T, got clitest.Result) (list idem.RecordList) {
	t.Helper()
	if err := json.Unmarshal([]byte(got.Stdout), &list); err != nil {
		t.Fatalf("key ls: %+v (%v), want a JSON list of records", got, err)
	}
	return list
}

func TestSearchGoesOnAfterEmptyPages(t *testing.T) {
	t.Parallel()
	node := endpointsFlagOfPagingNode(t, map[string]string{
		"":     emptyFirstPage,
		"a~k1": `{"records":[` + clitest.UncertainBody + `],"scanned":4000,"nextCursor":"a~k2"}`,
		"a~k2": `{"records":[],"scanned":1000}`,
	}, nil)
	for _, text := range []string{"0001", "order-0001"} {
		got := program.Run(t, nil, "", "key", "ls", "--search", text, node)
		if got.Code != cli.ExitOK || strings.Count(got.Stdout, "order-0001") != 1 || !strings.Contains(got.Stderr, "searched 4,000 of 9,000 records so far") {
			t.Errorf("key ls --search %s: %+v, want exit code 0, order-0001 once, and the progress", text, got)
		}
	}
	for _, more := range []string{"--search=0001", "--status=uncertain"} {
		if list := parseRecordList(t, program.Run(t, nil, "", "key", "ls", more, "-o=json", node)); len(list.Records) != 1 || list.NextCursor != "" {
			t.Errorf("key ls %s as JSON: %+v, want one record and no cursor", more, list)
		}
	}
}

func TestUnfinishedSearchNeverSaysNoMatch(t *testing.T) {
	t.Parallel()
	withoutLeader := func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("consistency") != "local" {
			fixedResponseHandler(503, clitest.UnavailableBody)(w, r)
			return
		}
		io.WriteString(w, `{"records":[],"scanned":1}`)
	}

	first := map[string]string{"": emptyFirstPage}
	for _, c := range []struct {
		node string
		code int
		says string
	}{
		{endpointsFlagOfPagingNode(t, first, fixedResponseHandler(503, clitest.UnavailableBody)), cli.ExitUnavailable, "not complete, after 4,000 of 9,000 records"},
		{endpointsFlagOfPagingNode(t, first, withoutLeader), cli.ExitUnavailable, "idempotency_unavailable"},
	} {
		for _, format := range []string{"-o=text", "-o=json"} {
			got := program.Run(t, nil, "", "key", "ls", "--search=7001", format, c.node)
			if got.Code != c.code || !strings.Contains(got.Stderr, c.says) ||
				strings.Contains(got.Stderr, "no match") || strings.Contains(got.Stdout, `"records":[]}`) {
				t.Errorf("unfinished search with %s: %+v, want exit code %d with %q, and no claim that nothing matches",
					format, got, c.code, c.says)
			}
		}
	}
}

func TestInterruptedSearchPrintsItsCursor(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"-o=text", "-o=json"} {
		ctx, interrupt := context.WithCancel(t.Context())
		node := endpointsFlagOfPagingNode(t, map[string]string{"": emptyFirstPage}, func(_ http.ResponseWriter, r *http.Request) {
			interrupt()
			<-r.Context().Done()
		})
		var stdout, stderr testio.Buffer
		a := &cli.App{Stdout: &stdout, Stderr: &stderr}
		got := clitest.Result{Command: "onced key ls", Code: a.Run(ctx, program, "key", "ls", "--search=order-0001", format, node), Stdout: stdout.String(), Stderr: stderr.String()}
		if got.Code != cli.ExitInterrupted || !strings.Contains(got.Stderr, "a~k1") {
			t.Errorf("interrupted search: %+v, want exit code %d and the cursor a~k1", got, cli.ExitInterrupted)
		}
		if format == "-o=json" && parseRecordList(t, got).NextCursor != "a~k1" {
			t.Errorf("interrupted search as JSON: %+v, want nextCursor a~k1", got)
		}
		if format == "-o=text" && !strings.Contains(got.Stdout, "order-0001") {
			t.Errorf("interrupted search: %+v, want the exact match printed before the scan", got)
		}
	}
}
