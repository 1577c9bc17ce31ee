package keys

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/oncedtest"
)

func TestReconcilePrintsVerdictsThatResolveAccepts(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainRouteKeys(t))
	dir, saved := t.TempDir(), time.Now()
	save := func(name, text string, age time.Duration) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, saved, saved.Add(-age)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	export := save("open.csv", op.run("", "uncertain", "-o", "csv").Stdout, 0)
	log := save("log.csv", `request_id,customer,key,route,status
before,alice,order-0100,POST /orders/100/pay,201
request-1,alice,order-0001,POST /orders/1/pay,500
request-2,alice,order-0002,POST /orders/2/pay,500
after,alice,order-0101,POST /orders/101/pay,201
`, 0)
	const begins, ends = "customer,key,id\nalice,order-0100,p1\nalice,order-0001,p2\n", "alice,order-0101,p3\n"
	reconcile := func(ledger string, age time.Duration, flags ...string) clitest.Result {
		args := []string{"reconcile", export, "--log", log, "--ledger", save("ledger.csv", ledger, age)}
		return program.Run(t, nil, "", append(args, flags...)...)
	}
	const authoritative, stateless = "--ledger-is-authoritative", "--state-column=none"
	op.assertResultMatches(reconcile(begins+ends, 0, stateless),
		cli.ExitOK, `\n1 +committed .*\n29 +none +the log lacks.*\n1 +none .*`+authoritative+` was not given\n$`)
	op.assertResultMatches(reconcile(begins+ends, time.Second, authoritative, stateless), cli.ExitOK, `\n1 +none +the ledger is older`)
	op.assertResultMatches(reconcile(begins, 0, authoritative, stateless),
		cli.ExitOK, `the ledger lacks: 1\n.*\n5 +POST /orders/\*/pay +alice +order-0101\n$`)
	bad := reconcile(begins+"alice\n"+ends, 0, authoritative, stateless)
	if op.assertResultMatches(bad, cli.ExitUsage, "no verdicts were written: .*ledger.csv: line 4: "); bad.Stdout != "" {
		t.Errorf("reconcile with a malformed ledger printed %q, want no verdicts", bad.Stdout)
	}
	op.assertResultMatches(program.Run(t, nil, "", "reconcile", export, "--log", log), cli.ExitUsage, "--ledger are required")

	const mixed = "customer,key,state\nalice,order-0100,paid\nalice,order-0001,Gebucht\nalice,order-0002,\nalice,order-0101,paid\n"
	op.assertResultMatches(reconcile(mixed, 0, authoritative, "--state-column=state", "--done=paid"), cli.ExitOK, `^ref,.*\n(.*,,,.*\n)+KEYS`,
		`column state:\n.*\n1 +no +\(empty\)\n1 +no +Gebucht\n\n.*--done.*\nDo not remove`)
	op.assertResultMatches(reconcile(mixed, 0, "--state-column=state", "--done", "paid, gebucht"),
		cli.ExitOK, `\n1 +committed `, `\n1 +yes +Gebucht\n`)

	const responses = "customer,key,http_status,resultCode\nalice,order-0001,200,Refused\n"
	for flags, want := range map[string]string{
		"":                                  "--state-column is required",
		"--done=200":                        "--state-column is required",
		"--state-column= --done=200":        "--state-column is required",
		"--state-column=http_status":        "--done is required",
		"--state-column=none --done=paid":   "--state-column is none",
		"--state-column=state --done=paid,": "--done has an empty state",
		"--state-column=state --done=":      "--done has an empty state",
	} {
		got := reconcile(responses, 0, strings.Fields(flags)...)
		if got.Code != cli.ExitUsage || got.Stdout != "" || !strings.Contains(got.Stderr, want) {
			t.Errorf("reconcile %s: %+v, want exit code 2, no verdicts and %q", flags, got, want)
		}
	}
	op.assertResultMatches(reconcile(responses, 0, "--state-column=resultCode", "--done=Authorised"), cli.ExitOK, `\n1 +no +Refused\n`)
	for _, flags := range documentedReconcileFlags(t) {
		op.assertResultMatches(reconcile(responses, 0, flags...), cli.ExitUsage, `no column "state".* has http_status, resultCode`)
		op.assertResultMatches(reconcile("customer,key\nalice,order-0001\n", 0, flags...), cli.ExitUsage, `no column "state": save`)
		for state, done := range map[string]string{"completed": "yes", "200": "no", "Abgelehnt": "no"} {
			ledger := "customer,key,state\nalice,order-0100," + state + "\nalice,order-0001," + state + "\n"
			op.assertResultMatches(reconcile(ledger, 0, flags...), cli.ExitOK, `\n1 +`+done+` +`+state)
		}
	}

	verdicts := reconcile(begins+ends, 0, authoritative, stateless).Stdout
	op.assertResultMatches(op.run(verdicts, "resolve", "--from", "-", "--reason", "the ledger", "--actor", "alice", "--yes-all", "1"),
		cli.ExitOK)
	op.assertKeyStatuses("committed", "released", "uncertain")
	if got := string(op.getRecordWithGoClient("order-0001").Response); got != `{"id":"p2"}` {
		t.Errorf("response of the resolved key = %s, want the id p2 from the ledger", got)
	}
}

// documentedReconcileFlags returns what follows the files in each command of the page and of the help.
func documentedReconcileFlags(t *testing.T) (all [][]string) {
	t.Helper()
	command := regexp.MustCompile(`onced reconcile .*--ledger \S+([^>]*)>`)
	page := strings.Join(manual.Read(t, "../../../../../docs/keys/outage.md").ShellBlocks(), "")

	for _, text := range []string{page, reconcileCommand(new(cli.App)).Example} {
		found := command.FindAllStringSubmatch(strings.ReplaceAll(text, "\\\n", ""), -1)
		if len(found) == 0 {
			t.Fatalf("got no command onced reconcile, want one in\n%s", text)
		}
		for _, match := range found {
			all = append(all, strings.Fields(match[1]))
		}
	}
	return all
}

func TestReconcileReadsTheClusterForKeysThatTheLogLacks(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	op := newOperatorCLI(t, cluster)
	claim := func(customer, key string) string {
		stored := idem.StoredKey(key, customer)
		clitest.PostToCluster(t, cluster, "reserve", fmt.Sprintf(`{"key":%q,"sentKey":%q,"operation":"POST /payments","lease":"1s"}`, stored, key))
		return stored
	}
	pay := func(customer, key string) {
		stored := claim(customer, key)
		clitest.PostToCluster(t, cluster, "commit", fmt.Sprintf(`{"key":%q,"token":%q}`, stored, op.getRecordWithGoClient(stored).Token))
	}
	pay("carol", "before")
	paid, unpaid := claim("alice", "1"), claim("bob", "1")
	cluster.Advance(time.Minute)
	dir := t.TempDir()
	save := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	export := save("open.csv", op.run("", "uncertain", "-o", "csv").Stdout)
	pay("carol", "after")
	args := []string{
		"reconcile", export, "--ledger-is-authoritative", "--state-column=none",
		"--log", save("log.csv", "request_id,customer,key,route,status,time\n"+
			",,before,POST /payments,201,2031-01-01 09:00:00\n,,after,POST /payments,201,2031-01-01 09:01:00\n"),
		"--ledger", save("ledger.csv", "customer,key,id\ncarol,before,p1\nalice,1,p2\ncarol,after,p3\n"),
	}

	op.assertResultMatches(op.run("", args...), cli.ExitOK, paid+`\S*,committed,"\{""id"":""p2""\}",.*,alice,`, unpaid+`\S*,not_applied,`)
	op.assertResultMatches(op.run("", append(args, "--lineage", strings.Repeat("0", 32))...), cli.ExitOK,
		paid+`\S*,committed,`, unpaid+`\S*,,,"the cluster could not be read`, `\nthe cluster could not be read: .*lineage`)
}
