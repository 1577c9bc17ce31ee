package main

import (
	"encoding/csv"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

// desk runs an operator's commands against a cluster in memory.
type desk struct {
	t *testing.T
	*oncedtest.Cluster
	url string
}

func newDesk(t *testing.T, cluster *oncedtest.Cluster) *desk {
	node := httptest.NewServer(cluster)
	t.Cleanup(node.Close)
	return &desk{t, cluster, node.URL}
}

func (d *desk) run(typed string, args ...string) ran {
	return runCommand(d.t, []string{"ONCED_ENDPOINTS=" + d.url}, typed, args...)
}

// refs exports the keys, and returns their refs.
func (d *desk) refs(args ...string) (refs []string) {
	d.t.Helper()
	got := d.run("", append([]string{"uncertain", "-o", "csv"}, args...)...)
	rows, err := csv.NewReader(strings.NewReader(got.stdout)).ReadAll()
	if got.code != exitOK || err != nil {
		d.t.Fatalf("uncertain -o csv: %+v (%v), want exit code 0 and valid CSV", got, err)
	}
	for _, row := range rows[1:] {
		refs = append(refs, row[0])
	}
	return refs
}

func (d *desk) resolve(rows []string, typed string, flags ...string) ran {
	file := filepath.Join(d.t.TempDir(), "open.csv")
	if err := os.WriteFile(file, []byte("ref,verdict,response\n"+strings.Join(rows, "\n")+"\n"), 0o600); err != nil {
		d.t.Fatal(err)
	}
	return d.run(typed, append([]string{"resolve", "--from", file, "--reason", "the ledger", "--actor", "alice"}, flags...)...)
}

func (d *desk) record(key string) *idem.Record {
	d.t.Helper()
	r, err := d.Client().Get(d.t.Context(), client.GetRequest{Key: key})
	if err != nil {
		d.t.Fatal(err)
	}
	return r
}

// wants checks the statuses of order-0001 and on.
func (d *desk) wants(statuses ...string) {
	d.t.Helper()
	for i, want := range statuses {
		if r := d.record(fmt.Sprintf("order-%04d", i+1)); r.Status != want {
			d.t.Errorf("%s is %s, want %s", r.Key, r.Status, want)
		}
	}
}

// ends checks the exit code, and that the output matches each expression.
func (d *desk) ends(got ran, code int, expressions ...string) {
	d.t.Helper()
	if got.code != code {
		d.t.Errorf("the command ended with %+v, want exit code %d", got, code)
	}
	for _, e := range expressions {
		if !regexp.MustCompile(e).MatchString(got.stdout + got.stderr) {
			d.t.Errorf("the command ended with %+v, want its output to match %#q", got, e)
		}
	}
}

func TestResolveFromAnExport(t *testing.T) {
	t.Parallel()
	d := newDesk(t, uncertainKeys(t, 5))
	ref := d.refs()
	rows := []string{
		ref[0] + `,committed,"{""id"":10.10}"`, ref[1] + ",failed,",
		ref[2] + ",not_applied,", ref[2] + ",not_applied,", ref[3] + ",,", "checked by alice,,",
	}
	d.ends(d.resolve(rows, "", "--dry-run"), exitOK, `committed +1 +1 +0`, `no verdict, so they stay as they are: 1\n`, `without --dry-run 3 keys`)
	d.ends(d.resolve(rows, "3\n"), exitUsage, "would free 1 keys")
	d.wants("uncertain", "uncertain", "uncertain", "uncertain", "uncertain")

	d.ends(d.resolve(rows, "1\n"), exitOK, `resolved +3\n +committed +1\n +failed +1\n +not_applied +1\n`)
	d.wants("committed", "failed", "released", "uncertain", "uncertain")
	first := d.record("order-0001")
	if string(first.Response) != `{"id":10.10}` || first.Resolution.Actor != "alice" {
		t.Errorf("the resolved record = %+v, want the response as in the file, and the actor alice", first)
	}

	d.ends(d.resolve(rows, ""), exitOK, `resolved +0\n`, `had this verdict already +3\n`)
	d.ends(d.resolve([]string{ref[0] + ",committed,7"}, ""), exitConflict, "line 2: order-0001: skipped: .*already_settled")
	if again := d.record("order-0001"); again.Version != first.Version {
		t.Errorf("the record after repeated resolves = %+v, want still version %d", again, first.Version)
	}
}

func TestTheDryRunShowsOneResponse(t *testing.T) {
	t.Parallel()
	d := newDesk(t, uncertainKeys(t, 3))
	ref := d.refs()
	rows := []string{ref[0] + ",not_applied,", ref[1] + ",committed,\"{\n\"\"balance\"\": \"\"9\u202e\"\"}\"", ref[2] + ",committed,7"}
	d.ends(d.resolve(rows, "", "--dry-run"), exitOK, `line 3:\n  \{"balance":"9\\u202e"\}\n\nnothing has changed`)
	d.ends(d.resolve(rows, "", "--dry-run", "-o", "json"), exitOK, `"sampleResponse":\{"line":3,"response":\{"balance":`)
	long := []string{ref[0] + ",committed," + strings.Repeat("7", sampleLength+5)}
	d.ends(d.resolve(long, "", "--dry-run"), exitOK, `7 and 5 more characters\n`)
}

func TestAFileFreesNoKeyOfAHeldNamespace(t *testing.T) {
	t.Parallel()
	d := newDesk(t, uncertainKeys(t, 2))
	ref := d.refs()
	d.ends(d.run("", "ns", "hold", "default", "--reason", "restored", "--actor", "alice"), exitOK)
	d.ends(d.resolve([]string{ref[0] + ",committed,", ref[1] + ",not_applied,"}, "", "--yes-all", "1"), exitUsage, "line 3: the namespace is held")
	d.wants("uncertain", "uncertain")
	d.ends(d.resolve([]string{ref[0] + ",committed,"}, ""), exitOK, "For a committed row without a response none is recorded")
	d.wants("committed", "uncertain")
}

func TestAnInterruptedResolveIsRepeatedWithTheSameNumber(t *testing.T) {
	t.Parallel()
	d := newDesk(t, uncertainKeys(t, 3))
	var rows []string
	for _, ref := range d.refs() {
		rows = append(rows, ref+",not_applied,")
	}
	d.ends(d.resolve(rows[:1], "", "--yes-all", "1"), exitOK)
	for _, wrong := range []string{"1", "4"} {
		d.ends(d.resolve(rows, "", "--yes-all", wrong), exitUsage, "would free 2 keys, and the number given is "+wrong)
	}
	d.ends(d.resolve(rows, ""), exitUsage, `confirm: \n`, "would free 2 keys, and that number was not confirmed", "--yes-all 2")
	d.wants("released", "uncertain", "uncertain")
	d.ends(d.resolve(rows, "", "--yes-all", "3"), exitOK, `resolved +2\n`, `had this verdict already +1\n`)
	d.wants("released", "released", "released")
}

func TestAnOldExportNeverChangesANewAttempt(t *testing.T) {
	t.Parallel()
	for _, verdict := range verdicts {
		d := newDesk(t, uncertainKeys(t, 3))
		ref := d.refs()
		d.ends(d.resolve([]string{ref[0] + ",not_applied,"}, "1\n"), exitOK)
		callCluster(t, d.Cluster, "reserve", `{"key":"order-0001","lease":"1s"}`)
		callCluster(t, d.Cluster, "extend", `{"key":"order-0002","lease":"1s","token":"`+recordToken(t, d, "order-0002")+`"}`)
		d.Advance(time.Minute)
		rows := []string{ref[0] + "," + verdict + ",", ref[1] + "," + verdict + ",", ref[2] + ",failed,"}
		d.ends(d.resolve(rows, "", "--dry-run"), exitOK, "line 2: order-0001: resolved or changed", "without --dry-run 1 keys")
		d.ends(d.resolve(rows, ""), exitConflict, "line 2: order-0001: .*stale_token", "line 3: order-0002: .*stale_version")
		d.wants("uncertain", "uncertain", "failed")
	}
}

func TestOneBadRowChangesNothing(t *testing.T) {
	t.Parallel()
	d := newDesk(t, uncertainKeys(t, 2))
	callCluster(t, d.Cluster, "reserve", `{"key":"order-0003","lease":"1s","redriveFor":"1h"}`)
	d.Advance(time.Minute)
	callCluster(t, d.Cluster, "reserve", `{"key":"order-0004","lease":"30s"}`)
	callCluster(t, d.Cluster, "doubt", `{"key":"order-0004","reason":"502","token":"`+recordToken(t, d, "order-0004")+`"}`)
	d.ends(d.run("", "uncertain", "-o", "csv"), exitOK, "1 with a lease that still runs", "1 with an effect id")
	ref := d.refs()
	d.Advance(time.Minute) // the end of the lease does not make the old export good

	good := ref[0] + ",committed,"
	for row, why := range map[string]string{
		strings.Replace(ref[1], "order-0002", "order-0001", 1) + ",failed,": "changed or cut short",
		"order-0002,failed,":     "is not a ref",
		",failed,":               "is not a ref",
		ref[1] + ",yes,":         `the verdict is "yes"`,
		ref[0] + ",failed,":      "line 2 says committed",
		ref[0] + ",committed,7":  "line 2 has another response",
		ref[2] + ",not_applied,": "add --all-attempts",
		ref[3] + ",not_applied,": "the lease still ran",
	} {
		d.ends(d.resolve([]string{good, row}, "1\n"), exitUsage, "line 3: .*"+why, "nothing has changed")
	}
	for _, flags := range [][]string{
		{"--sure"},
		{"--verdict", "failed"},
		{"--all-of", "default"},
		{"--pattern", "x"},
		{"order-0001"},
		{"--reason", reasonPlaceholder},
		{"--actor", "a\nb"},
		{"-n", "other"},
	} {
		d.ends(d.resolve([]string{good}, "", flags...), exitUsage)
	}
	d.wants("uncertain", "uncertain", "uncertain", "uncertain")

	rows := []string{ref[1] + ",not_applied,", ref[2] + ",not_applied,", ref[3] + ",committed,"}
	d.ends(d.resolve(rows, "2\n", "--all-attempts"), exitOK, "1 of the 2 keys to free have an effect id")
	d.wants("uncertain", "released", "released", "committed")
}

func TestExportAndResolveSpanPagesAndNamespaces(t *testing.T) {
	t.Parallel()
	d := newDesk(t, uncertainKeys(t, maxPageSize+2))
	d.ends(d.run("", "ns", "set", "mail"), exitOK)
	d.ends(d.run("", "reserve", "order-0001", "-n", "mail", "--lease", "1s"), exitOK)
	d.Advance(time.Minute)
	var rows []string
	for _, ref := range d.refs() {
		rows = append(rows, ref+",failed,")
	}
	d.ends(d.resolve(rows[:len(rows)-1], ""), exitOK, "250 of 1,002", `resolved +1,002`)
	d.ends(d.run("", "uncertain", "-n", "default"), exitOK, "^nothing is uncertain in default\nin all namespaces, 1 uncertain: mail 1")
	d.ends(d.resolve(rows, "", "-o", "json"), exitOK, `"resolved":1,"before":1002,`)
}

// routeKeys leaves 30 keys of one route uncertain, and one of a route that looks like it.
func routeKeys(t *testing.T) *oncedtest.Cluster {
	cluster := oncedtest.New(t)
	for i := 1; i <= 31; i++ {
		order := strings.Replace(fmt.Sprint(i), "31", "bulk", 1)
		callCluster(t, cluster, "reserve", fmt.Sprintf(
			`{"key":"order-%04d","sentKey":"sent %d","operation":"POST /orders/%s/pay",`+
				`"correlationId":"request-%d","lease":"1s"}`, i, i/2, order, i))
	}
	cluster.Advance(time.Minute)
	return cluster
}

func TestGroupsSelectTheirKeys(t *testing.T) {
	t.Parallel()
	for _, old := range []bool{false, true} {
		d := newDesk(t, routeKeys(t))
		if old {
			d.url = withoutPatterns(t, d)
		}
		d.ends(d.run("", "uncertain"), exitOK, `\n30 .* POST /orders/\*/pay .*\n1 .* POST /orders/bulk/pay`)
		all := []string{"resolve", "--all-of", "default", "--verdict", "failed", "--reason", "r", "--actor", "alice"}
		for _, filter := range [][]string{
			{"--operation", "POST /orders/*/pay"},
			{"--pattern", "POST /orders/{id}/pay"},
			{"--holder", "nobody"},
			{"--older-than", "1h"},
		} {
			d.ends(d.run("", append(all, filter...)...), exitOK, "^31 uncertain: .*\n0 of them match\n")
			d.ends(d.run("", append(append(all, "-o", "json"), filter...)...), exitOK, `"unmatched":31`)
		}
		d.ends(d.run("", append(all, "--pattern", "")...), exitUsage)
		d.ends(d.run("", append(all, "--pattern", "POST /orders/*/pay")...), exitOK, `failed +30\n`)
		if left := d.refs(); len(left) != 1 || !strings.Contains(left[0], "order-0031") {
			t.Errorf("uncertain keys after resolve --pattern = %q, want only order-0031", left)
		}
	}
}

// withoutPatterns returns the URL of a node that lists uncertain keys as those of 0.3.0 do.
func withoutPatterns(t *testing.T, cluster http.Handler) string {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("pattern") || r.URL.Query().Has("search") {
			t.Errorf("the command requested %s, want no pattern or search, which an old node refuses", r.URL)
		}
		answer := httptest.NewRecorder()
		cluster.ServeHTTP(answer, r)
		for name, values := range answer.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(answer.Code)
		fmt.Fprint(w, strings.Replace(answer.Body.String(), `"patterns":`, `"whatever":`, 1))
	}))
	t.Cleanup(node.Close)
	return node.URL
}

func TestAnUncertainKeyIsFoundByItsRequest(t *testing.T) {
	t.Parallel()
	d := newDesk(t, routeKeys(t))
	callCluster(t, d.Cluster, "doubt", `{"key":"order-0004","reason":"status 507","token":"`+recordToken(t, d, "order-0004")+`"}`)
	d.ends(d.run("", "uncertain", "--search", "sent 2"), exitOK, "2 of them match", "order-0004 .* sent 2 +request-4 +status 507\n")
	d.ends(d.run("", "key", "get", "--search", "request-4"), exitOK, "key +order-0004\n", "sent as +sent 2\n", "status 507")
	d.ends(d.run("", "key", "get", "--search", "sent 2"), exitOK, "^2 uncertain keys match", "order-0005")
	d.ends(d.run("", "key", "get", "--search", "sent 2", "-o", "json"), exitUsage)
	d.ends(d.run("", "key", "get", "--search", "request"), exitNotFound, "none of the 31 uncertain keys")
	d.ends(d.run("", "key", "get", "--search", "request-4", "--sent", "sent 2"), exitUsage)
	d = newDesk(t, uncertainKeys(t, 1))
	d.ends(d.run("", "uncertain", "--search", "sent 2"), exitOK, "0 of them match", "from feature level 6 on")
}

func TestResponsesThatAreNotReplayedAsWrittenAreNamed(t *testing.T) {
	t.Parallel()
	d := newDesk(t, uncertainKeys(t, 6))
	d.ends(d.run("", "ns", "set", "default", "--max-response-bytes", "40"), exitOK)
	long := strings.Repeat("x ", 16)
	responses := []string{
		`{"id":"` + long + `"}`, // one byte too many
		`{ "id": "` + long[1:] + `" }`,
		`" {\"id\":1}"`,
		`{"password":"` + long + `"}`, // it fits once it is redacted
		`"{not JSON"`,
		`{"id":"` + long + long + `"}`,
	}
	var rows []string
	for i, ref := range d.refs() {
		rows = append(rows, ref+`,committed,"`+strings.ReplaceAll(responses[i], `"`, `""`)+`"`)
	}

	const warnings = `^warning: line 2: order-0001: .*larger than the 40 bytes.*\n` +
		`warning: line 4: order-0003: .*string with JSON in it.*\n` +
		`warning: line 5: order-0004: .*REDACTED.*/password.*\n` +
		`warning: line 7: order-0006: .*larger.*\n$`
	d.ends(d.resolve(rows, "", "--dry-run", "-o", "json"), exitOK, `"changedResponses":\[\{"line":2,"namespace":"default","key":"order-0001"`)
	for _, flags := range [][]string{{"--dry-run"}, nil} {
		got := d.resolve(rows, "", flags...)
		d.ends(got, exitOK, "cannot be replaced later: 4\n")
		d.ends(ran{stderr: got.stderr}, exitOK, warnings)
	}

	for i, want := range []string{"", compactJSON([]byte(responses[1])), responses[2], `{"password":"[REDACTED]"}`, responses[4], ""} {
		if r := d.record(fmt.Sprintf("order-%04d", i+1)); string(r.Response) != want {
			t.Errorf("%s replays %s, want %s", r.Key, r.Response, want)
		}
	}
	d.ends(d.run("key,verdict,response\norder-0007,committed,\"\"\""+long+long+"\"\"\"\n",
		"import", "--from", "-", "--dry-run", "--reason", "r"), exitOK, "line 2: the response is larger")
}
