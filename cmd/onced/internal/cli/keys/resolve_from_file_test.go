package keys

import (
	"encoding/csv"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

// operatorCLI runs an operator's commands against a cluster in memory.
type operatorCLI struct {
	t *testing.T
	*oncedtest.Cluster
	url string
}

func newOperatorCLI(t *testing.T, cluster *oncedtest.Cluster) *operatorCLI {
	node := httptest.NewServer(cluster)
	t.Cleanup(node.Close)
	return &operatorCLI{t, cluster, node.URL}
}

func (op *operatorCLI) run(typed string, args ...string) clitest.Result {
	return program.Run(op.t, []string{"ONCED_ENDPOINTS=" + op.url}, typed, args...)
}

// exportUncertainRefs exports the keys, and returns their refs.
func (op *operatorCLI) exportUncertainRefs(args ...string) (refs []string) {
	op.t.Helper()
	got := op.run("", append([]string{"uncertain", "-o", "csv"}, args...)...)
	rows, err := csv.NewReader(strings.NewReader(got.Stdout)).ReadAll()
	if got.Code != cli.ExitOK || err != nil {
		op.t.Fatalf("uncertain -o csv: %+v (%v), want exit code 0 and valid CSV", got, err)
	}
	for _, row := range rows[1:] {
		refs = append(refs, row[0])
	}
	return refs
}

func (op *operatorCLI) resolveFromFile(rows []string, typed string, flags ...string) clitest.Result {
	file := filepath.Join(op.t.TempDir(), "open.csv")
	if err := os.WriteFile(file, []byte("ref,verdict,response\n"+strings.Join(rows, "\n")+"\n"), 0o600); err != nil {
		op.t.Fatal(err)
	}
	return op.run(typed, append([]string{"resolve", "--from", file, "--reason", "the ledger", "--actor", "alice"}, flags...)...)
}

func (op *operatorCLI) getRecordWithGoClient(key string) *idem.Record {
	op.t.Helper()
	r, err := op.Client().Get(op.t.Context(), client.GetRequest{Key: key})
	if err != nil {
		op.t.Fatal(err)
	}
	return r
}

// assertKeyStatuses checks the statuses of order-0001 and on.
func (op *operatorCLI) assertKeyStatuses(statuses ...string) {
	op.t.Helper()
	for i, want := range statuses {
		if r := op.getRecordWithGoClient(fmt.Sprintf("order-%04d", i+1)); r.Status != want {
			op.t.Errorf("%s is %s, want %s", r.Key, r.Status, want)
		}
	}
}

// assertResultMatches checks the exit code, and that the output matches each expression.
func (op *operatorCLI) assertResultMatches(got clitest.Result, code int, expressions ...string) {
	op.t.Helper()
	if got.Code != code {
		op.t.Errorf("the command ended with %+v, want exit code %d", got, code)
	}
	for _, e := range expressions {
		if !regexp.MustCompile(e).MatchString(got.Stdout + got.Stderr) {
			op.t.Errorf("the command ended with %+v, want its output to match %#q", got, e)
		}
	}
}

func TestResolveFromFileAppliesEachVerdictOnce(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainKeys(t, 5))
	ref := op.exportUncertainRefs()
	rows := []string{
		ref[0] + `,committed,"{""id"":10.10}"`, ref[1] + ",failed,",
		ref[2] + ",not_applied,", ref[2] + ",not_applied,", ref[3] + ",,", "checked by alice,,",
	}
	op.assertResultMatches(op.resolveFromFile(rows, "", "--dry-run"), cli.ExitOK,
		`committed +1 +1 +0`, `no verdict, so they stay as they are: 1\n`, `without --dry-run 3 keys`)
	op.assertResultMatches(op.resolveFromFile(rows, "3\n"), cli.ExitUsage, "would free 1 keys")
	op.assertKeyStatuses("uncertain", "uncertain", "uncertain", "uncertain", "uncertain")

	op.assertResultMatches(op.resolveFromFile(rows, "1\n"), cli.ExitOK, `resolved +3\n +committed +1\n +failed +1\n +not_applied +1\n`)
	op.assertKeyStatuses("committed", "failed", "released", "uncertain", "uncertain")
	first := op.getRecordWithGoClient("order-0001")
	if string(first.Response) != `{"id":10.10}` || first.Resolution.Actor != "alice" {
		t.Errorf("the resolved record = %+v, want the response as in the file, and the actor alice", first)
	}

	op.assertResultMatches(op.resolveFromFile(rows, ""), cli.ExitOK, `resolved +0\n`, `had this verdict already +3\n`)
	op.assertResultMatches(op.resolveFromFile([]string{ref[0] + ",committed,7"}, ""),
		cli.ExitConflict, "line 2: order-0001: skipped: .*already_settled")
	if again := op.getRecordWithGoClient("order-0001"); again.Version != first.Version {
		t.Errorf("the record after repeated resolves = %+v, want still version %d", again, first.Version)
	}
}

func TestResolveDryRunShowsOneSampleResponse(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainKeys(t, 3))
	ref := op.exportUncertainRefs()
	rows := []string{ref[0] + ",not_applied,", ref[1] + ",committed,\"{\n\"\"balance\"\": \"\"9\u202e\"\"}\"", ref[2] + ",committed,7"}
	op.assertResultMatches(op.resolveFromFile(rows, "", "--dry-run"),
		cli.ExitOK, `line 3:\n  \{"balance":"9\\u202e"\}\n\nnothing has changed`)
	op.assertResultMatches(op.resolveFromFile(rows, "", "--dry-run", "-o", "json"),
		cli.ExitOK, `"sampleResponse":\{"line":3,"response":\{"balance":`)
	long := []string{ref[0] + ",committed," + strings.Repeat("7", sampleLength+5)}
	op.assertResultMatches(op.resolveFromFile(long, "", "--dry-run"), cli.ExitOK, `7 and 5 more characters\n`)
}

func TestResolveFromFileFreesNoKeyOfAHeldNamespace(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainKeys(t, 2))
	ref := op.exportUncertainRefs()
	op.assertResultMatches(op.run("", "ns", "hold", "default", "--reason", "restored", "--actor", "alice"), cli.ExitOK)
	op.assertResultMatches(op.resolveFromFile([]string{ref[0] + ",committed,", ref[1] + ",not_applied,"}, "", "--yes-all", "1"),
		cli.ExitUsage, "line 3: the namespace is held")
	op.assertKeyStatuses("uncertain", "uncertain")
	op.assertResultMatches(op.resolveFromFile([]string{ref[0] + ",committed,"}, ""),
		cli.ExitOK, "For a committed row without a response none is recorded")
	op.assertKeyStatuses("committed", "uncertain")
}

func TestRepeatedResolveAcceptsTheOriginalYesAllCount(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainKeys(t, 3))
	var rows []string
	for _, ref := range op.exportUncertainRefs() {
		rows = append(rows, ref+",not_applied,")
	}
	op.assertResultMatches(op.resolveFromFile(rows[:1], "", "--yes-all", "1"), cli.ExitOK)
	for _, wrong := range []string{"1", "4"} {
		op.assertResultMatches(op.resolveFromFile(rows, "", "--yes-all", wrong),
			cli.ExitUsage, "would free 2 keys, and the number given is "+wrong)
	}
	op.assertResultMatches(op.resolveFromFile(rows, ""),
		cli.ExitUsage, `confirm: \n`, "would free 2 keys, and that number was not confirmed", "--yes-all 2")
	op.assertKeyStatuses("released", "uncertain", "uncertain")
	op.assertResultMatches(op.resolveFromFile(rows, "", "--yes-all", "3"), cli.ExitOK, `resolved +2\n`, `had this verdict already +1\n`)
	op.assertKeyStatuses("released", "released", "released")
}

func TestResolveFromAStaleExportNeverChangesANewAttempt(t *testing.T) {
	t.Parallel()
	for _, verdict := range verdicts {
		op := newOperatorCLI(t, clusterWithUncertainKeys(t, 3))
		ref := op.exportUncertainRefs()
		op.assertResultMatches(op.resolveFromFile([]string{ref[0] + ",not_applied,"}, "1\n"), cli.ExitOK)
		clitest.PostToCluster(t, op.Cluster, "reserve", `{"key":"order-0001","lease":"1s"}`)
		clitest.PostToCluster(t, op.Cluster, "extend",
			`{"key":"order-0002","lease":"1s","token":"`+fetchFencingTokenOfKey(t, op, "order-0002")+`"}`)
		op.Advance(time.Minute)
		rows := []string{ref[0] + "," + verdict + ",", ref[1] + "," + verdict + ",", ref[2] + ",failed,"}
		op.assertResultMatches(op.resolveFromFile(rows, "", "--dry-run"),
			cli.ExitOK, "line 2: order-0001: resolved or changed", "without --dry-run 1 keys")
		op.assertResultMatches(op.resolveFromFile(rows, ""),
			cli.ExitConflict, "line 2: order-0001: .*stale_token", "line 3: order-0002: .*stale_version")
		op.assertKeyStatuses("uncertain", "uncertain", "failed")
	}
}

func TestResolveFromFileChangesNothingIfARowIsBad(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainKeys(t, 2))
	clitest.PostToCluster(t, op.Cluster, "reserve", `{"key":"order-0003","lease":"1s","redriveFor":"1h"}`)
	op.Advance(time.Minute)
	clitest.PostToCluster(t, op.Cluster, "reserve", `{"key":"order-0004","lease":"30s"}`)
	clitest.PostToCluster(t, op.Cluster, "doubt",
		`{"key":"order-0004","reason":"502","token":"`+fetchFencingTokenOfKey(t, op, "order-0004")+`"}`)
	op.assertResultMatches(op.run("", "uncertain", "-o", "csv"), cli.ExitOK, "1 with a lease that still runs", "1 with an effect id")
	ref := op.exportUncertainRefs()
	op.Advance(time.Minute) // the end of the lease does not make the old export good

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
		op.assertResultMatches(op.resolveFromFile([]string{good, row}, "1\n"), cli.ExitUsage, "line 3: .*"+why, "nothing has changed")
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
		op.assertResultMatches(op.resolveFromFile([]string{good}, "", flags...), cli.ExitUsage)
	}
	op.assertKeyStatuses("uncertain", "uncertain", "uncertain", "uncertain")

	rows := []string{ref[1] + ",not_applied,", ref[2] + ",not_applied,", ref[3] + ",committed,"}
	op.assertResultMatches(op.resolveFromFile(rows, "2\n", "--all-attempts"), cli.ExitOK, "1 of the 2 keys to free have an effect id")
	op.assertKeyStatuses("uncertain", "released", "released", "committed")
}

func TestExportAndResolveSpanPagesAndNamespaces(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainKeys(t, cli.MaxPageSize+2))
	op.assertResultMatches(op.run("", "ns", "set", "mail"), cli.ExitOK)
	op.assertResultMatches(op.run("", "reserve", "order-0001", "-n", "mail", "--lease", "1s"), cli.ExitOK)
	op.Advance(time.Minute)
	var rows []string
	for _, ref := range op.exportUncertainRefs() {
		rows = append(rows, ref+",failed,")
	}
	op.assertResultMatches(op.resolveFromFile(rows[:len(rows)-1], ""), cli.ExitOK, "250 of 1,002", `resolved +1,002`)
	op.assertResultMatches(op.run("", "uncertain", "-n", "default"),
		cli.ExitOK, "^nothing is uncertain in default\nin all namespaces, 1 uncertain: mail 1")
	op.assertResultMatches(op.resolveFromFile(rows, "", "-o", "json"), cli.ExitOK, `"resolved":1,"before":1002,`)
}

// clusterWithUncertainRouteKeys leaves 30 keys of one route uncertain, and one of a route that looks like it.
func clusterWithUncertainRouteKeys(t *testing.T) *oncedtest.Cluster {
	cluster := oncedtest.New(t)
	for i := 1; i <= 31; i++ {
		order := strings.Replace(fmt.Sprint(i), "31", "bulk", 1)
		clitest.PostToCluster(t, cluster, "reserve", fmt.Sprintf(
			`{"key":"order-%04d","sentKey":"sent %d","operation":"POST /orders/%s/pay",`+
				`"correlationId":"request-%d","lease":"1s"}`, i, i/2, order, i))
	}
	cluster.Advance(time.Minute)
	return cluster
}

func TestResolveRefusesResponsesThatCannotBeReplayed(t *testing.T) {
	t.Parallel()
	cluster := clusterWithUncertainKeys(t, 2)
	clitest.PostToCluster(t, cluster, "reserve", `{"key":"order-0003","lease":"1s","operation":"POST /pay"}`)
	clitest.PostToCluster(t, cluster, "reserve", `{"key":"order-0004","lease":"1s","operation":"backup","holder":"`+execHolderName()+`"}`)
	cluster.Advance(time.Minute)
	op := newOperatorCLI(t, cluster)
	op.assertResultMatches(op.run("", "ns", "set", "default", "--max-response-bytes", "40"), cli.ExitOK)
	refs, long := op.exportUncertainRefs(), strings.Repeat("x ", 16)
	row := func(i int, response string) string {
		return refs[i] + `,committed,"` + strings.ReplaceAll(response, `"`, `""`) + `"`
	}

	for _, v := range []struct {
		i             int
		response, why string
	}{
		{0, `{"id":"` + long + `"}`, "has 41 bytes.*keeps only 40"},
		{1, `{"password":"x"}`, "looks like a secret.*/password"},
		{2, `null`, "cannot replay the response null"},
		{3, `"done"`, "would exit with 125"},
		{3, `{"stdoutBase64":"?"}`, "would exit with 125"},
	} {
		key := fmt.Sprintf("order-%04d", v.i+1)
		verdict := []string{"--verdict", "committed", "--response", v.response, "--reason", "seen", "--actor", "alice"}
		op.assertResultMatches(op.run("", append([]string{"resolve", key, "--token", fetchFencingTokenOfKey(t, cluster, key)}, verdict...)...), cli.ExitUsage, v.why)
		op.assertResultMatches(op.run("", append([]string{"resolve", "--all-of", "default"}, verdict...)...), cli.ExitUsage, v.why)
		if v.response != "null" { // in a file, that is no response
			op.assertResultMatches(op.resolveFromFile([]string{row(v.i, v.response)}, ""), cli.ExitUsage, "line 2: .*"+v.why)
		}
	}
	op.assertKeyStatuses("uncertain", "uncertain", "uncertain", "uncertain")

	rows := []string{row(0, `{ "id": "`+long[1:]+`" }`), row(1, `" {\"id\":1}"`), row(2, `"{not JSON"`), row(3, `{"exitCode":3}`)}
	op.assertResultMatches(op.resolveFromFile(rows, "", "--dry-run", "-o", "json"),
		cli.ExitOK, `"changedResponses":\[\{"line":3,"namespace":"default","key":"order-0002"`)
	op.assertResultMatches(op.resolveFromFile(rows, ""), cli.ExitOK, "cannot be replaced later: 1\n", "line 3: order-0002: .*string with JSON in it")
	if got, want := string(op.getRecordWithGoClient("order-0001").Response), `{"id":"`+long[1:]+`"}`; got != want {
		t.Errorf("the response at the limit is replayed as %s, want %s", got, want)
	}
	op.assertResultMatches(op.run("key,verdict,response\norder-0007,committed,\"\"\""+long+long+"\"\"\"\n",
		"import", "-n", "default", "--from", "-", "--dry-run", "--reason", "r"), cli.ExitOK, "line 2: the response is larger")
}

func TestResolveSaysThatARepeatedVerdictWasRecorded(t *testing.T) {
	t.Parallel()
	cluster := clusterWithUncertainKeys(t, 1)
	op := newOperatorCLI(t, cluster)
	rows, token := []string{op.exportUncertainRefs()[0] + ",not_applied,"}, fetchFencingTokenOfKey(t, cluster, "order-0001")
	op.assertResultMatches(op.resolveFromFile(rows, "", "--yes-all", "1"), cli.ExitOK)
	clitest.PostToCluster(t, cluster, "reserve", `{"key":"order-0001"}`)

	op.assertResultMatches(op.resolveFromFile(rows, "", "--yes-all", "1"), cli.ExitOK, `had this verdict already +1`)
	op.assertResultMatches(op.run("", "resolve", "order-0001", "--token", token, "--verdict", "not_applied", "--reason", "seen", "--actor", "alice"),
		cli.ExitConflict, "not_applied was already recorded.*a retry has since claimed the key")
	op.assertKeyStatuses("pending")
}
