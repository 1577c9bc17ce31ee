package keys

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

func TestALongImportShowsProgress(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	imp := &importer{App: &cli.App{Stderr: &stderr}, client: &cli.APIClient{}}
	for range 100 {
		imp.addToTotals(idem.ToldAnswer{Recorded: 200, Unchanged: 50})
	}
	if got := stderr.String(); got != "10,000 rows so far\n20,000 rows so far\n" {
		t.Errorf("an import of 25,000 rows printed %q, want a line at 10,000 and at 20,000", got)
	}
}

// A restore holds default too, so an import there would succeed, and protect no key of another namespace.
func TestImportNeedsANamespace(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	api := httptest.NewServer(cluster)
	defer api.Close()
	clitest.PostToCluster(t, cluster, "hold", `{"reason":"import","actor":"ann"}`)
	importKey := func(flags ...string) clitest.Result {
		return program.Run(t, nil, "key,verdict\norder-0001,committed\n",
			append([]string{"import", "--from", "-", "--endpoints", api.URL, "--timeout", "1m", "-o", "json"}, flags...)...)
	}

	importKey().AssertExitAndOutput(t, cli.ExitUsage, "-n is required")
	importKey("-n", "").AssertExitAndOutput(t, cli.ExitUsage, "-n is required")
	importKey("-n", "payments", "-n", "default").AssertExitAndOutput(t, cli.ExitUsage, "--namespace can be given only once")
	importKey("-n", "default").AssertExitAndOutput(t, cli.ExitOK, `"recorded":1`)
}

// A row is recorded under each name that a guard may ask for, or under none.
func TestImportRefusesToMarkARedrivenKeyFailed(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	api := httptest.NewServer(cluster)
	defer api.Close()
	for range 2 {
		clitest.PostToCluster(t, cluster, "reserve", `{"key":"order-0001","redriveFor":"1h"}`)
		cluster.Advance(time.Minute)
	}
	clitest.PostToCluster(t, cluster, "hold", `{"reason":"import","actor":"ann"}`)
	const file = `[{"key":"order-0001","verdict":"failed"},{"key":"order-0002","verdict":"failed"}]`
	for _, dry := range []bool{true, false} {
		r := program.Run(t, nil, file, "settle", "-n", "default", "--from", "-", "--endpoints", api.URL, fmt.Sprint("--dry-run=", dry))
		if r.Code != cli.ExitConflict || !strings.Contains(r.Stderr, "order-0001: line 1: the key was redriven") {
			t.Errorf("import of a redriven key as failed, --dry-run=%v: %+v, want exit code 5 and the cause", dry, r)
		}
	}
	w := httptest.NewRecorder()
	cluster.ServeHTTP(w, httptest.NewRequest("GET", api.URL+"/v1/namespaces/default/records?status=failed", nil))
	var page struct{ Records []struct{ Key string } }
	if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil || fmt.Sprint(page.Records) != "[{order-0002} {order-0002:live}]" {
		t.Errorf("failed records after the import: %s (%v), want only order-0002 and order-0002:live", w.Body, err)
	}
}

// An imported record does not say who may see its response, and a caller rule does not change that.
func TestImportedResponseIsNotReplayedToAnIdentifiedCaller(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		rule, caller, authorization, want string
	}{
		"a caller rule":           {"header:X-User-Id", "alice", "", "idempotency_duplicate"},
		"no rule":                 {"", "", "Bearer alice", "idempotency_duplicate"},
		"no rule, no credentials": {"", "", "", "ch_81"},
		"the rule none":           {"none", "", "Bearer alice", "ch_81"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := oncedtest.New(t)
			api := httptest.NewServer(cluster)
			defer api.Close()
			at := []string{"--endpoints", api.URL, "--timeout", "1m"}
			file := fmt.Sprintf(`{"key":"order-0001","caller":%q,"verdict":"committed","response":{"chargeId":"ch_81"}}`, row.caller)
			program.Run(t, nil, "", append([]string{"ns", "set", "default", "--caller", row.rule}, at...)...).AssertExitAndOutput(t, cli.ExitOK)
			clitest.PostToCluster(t, cluster, "hold", `{"reason":"import","actor":"ann"}`)
			program.Run(t, nil, file, append([]string{"import", "-n", "default", "--from", "-"}, at...)...).AssertExitAndOutput(t, cli.ExitOK)
			clitest.PostToCluster(t, cluster, "open", `{"reason":"all are in","actor":"ann"}`)

			rule := gateway.Rule{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}}
			guard, err := gateway.New(gateway.Config{Client: cluster.Client(), Rules: []gateway.Rule{rule}})
			if err != nil {
				t.Fatal(err)
			}
			service := guard.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the imported key ran again") }))

			retry := httptest.NewRequest("POST", "/charges", strings.NewReader("{}"))
			retry.RemoteAddr = "127.0.0.1:1"
			for header, value := range map[string]string{"Idempotency-Key": "order-0001", "X-User-Id": row.caller, "Authorization": row.authorization} {
				if value != "" {
					retry.Header.Set(header, value)
				}
			}
			w := httptest.NewRecorder()
			service.ServeHTTP(w, retry)
			if got := w.Body.String(); !strings.Contains(got, row.want) || row.want != "ch_81" && strings.Contains(got, "ch_81") {
				t.Errorf("the retry got %d %s, want only %s", w.Code, got, row.want)
			}
		})
	}
}
