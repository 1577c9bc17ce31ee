package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/apicall"
)

// An operator who looked for keys only from the start of the hold would import none.
func TestHeldNamespaceShowsTheTimeToImportFrom(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]string{
		"restored, and what was decided after 2026-12-17T09:00:00.000Z is not known": "2026-12-17T09:00:00.000Z",
		"the keys of last week are imported":                                         "",
	} {
		var stdout strings.Builder
		a := &cli.App{Stdout: &stdout}
		body := fmt.Sprintf(`{"name":"payments","heldSince":"2026-12-17T13:00:00.000Z","holdReason":%q}`, reason)
		if err := printNamespace(a, &apicall.Response{Body: []byte(body)}, "", cli.OutputFormat{}); err != nil {
			t.Fatal(err)
		}
		got := ""
		if line := regexp.MustCompile(`(?m)^unknown after +(\S+): `).FindStringSubmatch(stdout.String()); line != nil {
			got = line[1]
		}
		if got != want {
			t.Errorf("unknown after %q, want %q:\n%s", got, want, &stdout)
		}
	}
}

// ifMatchRecordingHandler keeps the method and If-Match of each call.
func ifMatchRecordingHandler(h http.Handler, into *[]string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		*into = append(*into, r.Method+" "+r.Header.Get("If-Match"))
		h.ServeHTTP(w, r)
	})
}

// ns set changes only the version that it read.
func TestNsSetSendsIfMatchWithTheVersionItRead(t *testing.T) {
	t.Parallel()
	node := clitest.NewFixedResponseNode(t, 200, `{"name":"x","version":7,"createdAt":"","updatedAt":"","policy":{}}`)
	var matches []string
	inner := node.Config.Handler
	node.Config.Handler = ifMatchRecordingHandler(inner, &matches)
	if got := program.Run(t, nil, "", "ns", "set", "x", "--ttl", "1h", "--redact", "false", "--max-records", "0", "--endpoints", node.URL); got.Code != cli.ExitOK {
		t.Fatalf("ns set: %+v, want exit code 0", got)
	}
	if want := []string{"GET ", `PUT "7"`}; fmt.Sprint(matches) != fmt.Sprint(want) {
		t.Errorf("sent %q, want %q", matches, want)
	}
	if want := `{"ttl":"1h","redact":false,"maxRecords":0}`; node.Bodies[1] != want {
		t.Errorf("sent %s, want %s", node.Bodies[1], want)
	}
}

// The one response serves as the namespace after the change, a page of its records, and the cluster's status.
func TestNsSetWarnsThatALongerRetentionMissesStoredKeysOnlyBelowLevel9(t *testing.T) {
	t.Parallel()
	for level, wantWarning := range map[int]bool{8: true, 9: false} {
		var changed atomic.Bool
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			retention := "168h"
			if changed.Load() || r.Method == http.MethodPut {
				changed.Store(true)
				retention = "1440h"
			}
			w.Header().Set("Onced-Node", "n1")
			fmt.Fprintf(w, `{"name":"shop","version":1,"policy":{"ttl":"24h","retention":%q},`+
				`"records":[{"status":"committed"}],"nodes":[],"upgrade":{"active":%d}}`, retention, level)
		}))
		defer node.Close()
		got := program.Run(t, nil, "", "ns", "set", "shop", "--retention", "60d", "--endpoints", node.URL)
		if got.Code != cli.ExitOK || strings.Contains(got.Stderr, "onced upgrade finish") != wantWarning {
			t.Errorf("a longer retention at level %d: %+v, want a warning: %t", level, got, wantWarning)
		}
	}
}
