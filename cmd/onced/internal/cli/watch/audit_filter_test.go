package watch

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

func TestAuditFiltersEntriesOnTheClientSide(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		switch r.URL.RawQuery {
		case "limit=1000&order=newest":
			fmt.Fprint(w, `{"nextCursor":"3","entries":[
				{"sequence":4,"time":"2026-11-30T10:00:00.000Z","action":"redrive","key":"order-4","credential":"shop"},
				{"sequence":3,"time":"2026-11-30T00:00:00.000Z","action":"resolve","key":"order-3","credential":"alice","actor":"shop"}]}`)
		case "cursor=3&limit=1000&order=newest":
			fmt.Fprint(w, `{"entries":[{"sequence":2,"time":"2026-11-29T23:59:59.999Z","action":"cancel","key":"order-2","credential":"shop"}]}`)
		default:
			t.Errorf("audit requested %s, want only the parameters limit, order and cursor", r.URL)
		}
	}))
	defer node.Close()

	for flags, want := range map[string]string{
		"--credential shop":                    "[order-2 order-4]",
		"--since 2026-11-30":                   "[order-3 order-4]",
		"--since 2026-11-30T11:00:00+01:00":    "[order-4]",
		"--since 2026-11-30 --credential shop": "[order-4]",
		"--people":                             "[order-3]",
	} {
		got := program.Run(t, nil, "", strings.Fields("audit --endpoints "+node.URL+" "+flags)...)
		if shown := fmt.Sprint(regexp.MustCompile(`order-\d`).FindAllString(got.Stdout, -1)); shown != want {
			t.Errorf("%s shows %s, want %s: %s", flags, shown, want, got.Stderr)
		}
	}

	if got := program.Run(t, nil, "", "audit", "--since", "2020-01-01", "--endpoints", node.URL); !strings.Contains(got.Stderr, "keeps entries for 90 days") {
		t.Errorf("audit --since a time before the trail: %+v, want a notice that entries are kept for 90 days", got)
	}
}

func TestParseSince(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)
	for text, age := range map[string]time.Duration{
		"7d": 168 * time.Hour, "90m": 90 * time.Minute,
		"2026-11-30": 12 * time.Hour, "2026-11-30 12:00:00+01:00": time.Hour,
	} {
		if at, err := cli.ParsePastTime("--since", text, now); err != nil || now.Sub(at) != age {
			t.Errorf("parsePastTime(%q) = %v, %v; want %v", text, at, err, now.Add(-age))
		}
	}
	for _, text := range []string{"", "7", "0", "-1h", "yesterday", "01/02/2026", "2026-11-30T10:00:00"} {
		if at, err := cli.ParsePastTime("--since", text, now); err == nil {
			t.Errorf("parsePastTime(%q) = %v, want an error", text, at)
		}
	}
}

func TestAuditRefusesAnUnknownAction(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	for action, meant := range map[string]string{
		"resolved": "resolve", "delete": "namespace.delete", "Redact": "redact",
		"token.revoke": "token.rm", "revoke": "token.rm", "token-create": "token.add", "node.rm": "node.remove",
		"token.ls": "", "token.delete": "", "reserve": "", "add": "",
	} {
		got := program.Run(t, nil, "", "audit", "--action", action, "--endpoints", n.url)
		_, suggested, _ := strings.Cut(got.Stderr, "did you mean: --action ")
		if got.Code != cli.ExitUsage || !strings.Contains(got.Stderr, "token.rotate, token.rm") || strings.TrimSpace(suggested) != meant {
			t.Errorf("audit --action %s: %+v, want exit code 2, the list of actions and the suggestion %q",
				action, got, meant)
		}
	}
}

// An action that the list lacks could not be asked for.
func TestAuditActionsAreThoseOfTheStateMachine(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("../../../../../fsm/*.go")
	action := regexp.MustCompile(`(?:\(c, |}, |action :?= |action = \S+ )"([a-z.]+)"`)
	var written []string
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range action.FindAllSubmatch(source, -1) {
			written = append(written, string(found[1]))
		}
	}
	slices.Sort(written)
	if written, known := slices.Compact(written), slices.Sorted(slices.Values(auditActions)); !slices.Equal(written, known) {
		t.Errorf("package fsm writes the audit actions\n%v\nand the command knows\n%v\nwant the same", written, known)
	}
}
