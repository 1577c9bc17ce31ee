package keys

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
)

// With thousands of namespaces, a summary of them all would fill the screen.
func TestUncertainSummaryListsAtMostFiveNamespaces(t *testing.T) {
	t.Parallel()
	page := &cli.RawUncertainList{UncertainList: idem.UncertainList{Total: 2500}}
	for i := range 2500 {
		page.Namespaces = append(page.Namespaces, idem.UncertainNamespace{Name: fmt.Sprintf("team-%04d", i), Count: 1})
	}
	want := "2,500 uncertain: team-0000 1, team-0001 1, team-0002 1, team-0003 1, team-0004 1, and 2,495 more namespaces; oldest "
	if got := cli.UncertainSummaryLine(page, time.Now()); !strings.HasPrefix(got, want) {
		t.Errorf("summary of 2,500 namespaces = %.200q, want it to begin with %q", got, want)
	}
}

func TestUncertainGroupPatternSelectsKeysToResolve(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainRouteKeys(t))
	op.assertResultMatches(op.run("", "uncertain"), cli.ExitOK, `\n30 .* POST /orders/\*/pay .*\n1 .* POST /orders/bulk/pay`)
	all := []string{"resolve", "--all-of", "default", "--verdict", "failed", "--reason", "r", "--actor", "alice"}
	for _, filter := range [][]string{
		{"--operation", "POST /orders/*/pay"},
		{"--pattern", "POST /orders/{id}/pay"},
		{"--holder", "nobody"},
		{"--older-than", "1h"},
	} {
		op.assertResultMatches(op.run("", append(all, filter...)...), cli.ExitOK, "^31 uncertain: .*\n0 of them match\n")
		op.assertResultMatches(op.run("", append(append(all, "-o", "json"), filter...)...), cli.ExitOK, `"unmatched":31`)
	}
	op.assertResultMatches(op.run("", append(all, "--pattern", "")...), cli.ExitUsage)
	op.assertResultMatches(op.run("", append(all, "--pattern", "POST /orders/*/pay")...), cli.ExitOK, `failed +30\n`)
	if left := op.exportUncertainRefs(); len(left) != 1 || !strings.Contains(left[0], "order-0031") {
		t.Errorf("uncertain keys after resolve --pattern = %q, want only order-0031", left)
	}
}

func TestSearchFindsAnUncertainKeyBySentKeyOrRequestID(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainRouteKeys(t))
	clitest.PostToCluster(t, op.Cluster, "doubt",
		`{"key":"order-0004","reason":"status 507","token":"`+fetchFencingTokenOfKey(t, op, "order-0004")+`"}`)
	op.assertResultMatches(op.run("", "uncertain", "--search", "sent 2"),
		cli.ExitOK, "2 of them match", "order-0004 .* sent 2 +request-4 +status 507\n")
	op.assertResultMatches(op.run("", "key", "get", "--search", "request-4"),
		cli.ExitOK, "key +order-0004\n", "sent as +sent 2\n", "status 507")
	op.assertResultMatches(op.run("", "key", "get", "--search", "sent 2"), cli.ExitOK, "^2 uncertain keys match", "order-0005")
	op.assertResultMatches(op.run("", "key", "get", "--search", "sent 2", "-o", "json"), cli.ExitUsage)
	op.assertResultMatches(op.run("", "key", "get", "--search", "request"), cli.ExitNotFound, "none of the 31 uncertain keys")
	op.assertResultMatches(op.run("", "key", "get", "--search", "request-4", "--sent", "sent 2"), cli.ExitUsage)
	op = newOperatorCLI(t, clusterWithUncertainKeys(t, 1))
	op.assertResultMatches(op.run("", "uncertain", "--search", "sent 2"), cli.ExitOK, "0 of them match", "from feature level 6 on")
}

func TestUncertainPrintsTheAdviceOfABareRefusalBelowItsTable(t *testing.T) {
	t.Parallel()
	op := newOperatorCLI(t, clusterWithUncertainRouteKeys(t))
	const reason = "the service responded with 429 without Retry-After"
	clitest.PostToCluster(t, op.Cluster, "doubt",
		`{"key":"order-0004","reason":"`+reason+`","token":"`+fetchFencingTokenOfKey(t, op, "order-0004")+`"}`)
	op.assertResultMatches(op.run("", "uncertain", "--search", "sent 2"), cli.ExitOK, "\n\n"+reason+"\n")
}
