package keys

import (
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

// What is sent is what was typed: digits, member order and escapes.
func TestJSONArgumentsAreSentVerbatim(t *testing.T) {
	t.Parallel()
	const typed = `{"b":9007199254740993,"a":1.50,"e":"\u0041\/"}`
	good := clitest.NewFixedResponseNode(t, 201, clitest.ReservedBody)
	for _, args := range [][]string{
		{"reserve", "order-0001", "-n", "pay", "--request", typed, "--lease", "90s", "--ttl", "24h", "--wait", "2s", "--operation", "op"},
		{"reserve", "order-0001", "-n", "pay", "--request", "-"},
		{"commit", "order-0001", "-n", "pay", "--token", "17", "--response", typed},
	} {
		if got := program.Run(t, nil, typed, append(args, "--endpoints", good.URL)...); got.Code != cli.ExitOK {
			t.Fatalf("onced %v: %+v, want exit code 0", args, got)
		}
	}
	for i, body := range good.Bodies {
		if !strings.Contains(body, typed) {
			t.Errorf("call %d sent %s, want the JSON as it was typed: %s", i, body, typed)
		}
	}
	if want := "POST /v1/namespaces/pay/reserve"; good.Paths[0] != want {
		t.Errorf("asked %s, want %s", good.Paths[0], want)
	}
	for _, member := range []string{`"lease":"1m30s"`, `"ttl":"24h0m0s"`, `"wait":"2s"`, `"operation":"op"`} {
		if !strings.Contains(good.Bodies[0], member) {
			t.Errorf("reserve sent %s, want %s in it", good.Bodies[0], member)
		}
	}
}

// An empty JSON value is sent like any other, and is not treated as absent.
func TestEmptyJSONValuesAreSentAndNotOmitted(t *testing.T) {
	t.Parallel()
	good := clitest.NewFixedResponseNode(t, 201, clitest.ReservedBody)
	for i, typed := range []string{`{}`, `[]`, `""`, `null`, `0`, `false`} {
		program.Run(t, nil, "", "reserve", "order-0001", "--request", typed, "--endpoints", good.URL)
		program.Run(t, nil, "", "commit", "order-0001", "--token", "17", "--response", typed, "--endpoints", good.URL)
		if b := good.Bodies[2*i]; !strings.Contains(b, `"request":`+typed) {
			t.Errorf("reserve --request %s sent %s, want that value as the request", typed, b)
		}
		if b := good.Bodies[2*i+1]; !strings.Contains(b, `"response":`+typed) {
			t.Errorf("commit --response %s sent %s, want that value as the response", typed, b)
		}
	}
}

func TestReservePrintsTheCommitCommand(t *testing.T) {
	t.Parallel()
	good := clitest.NewFixedResponseNode(t, 201, clitest.ReservedBody)
	got := program.Run(t, nil, "", "reserve", "order-0001", "-n", "pay", "--endpoints", good.URL)
	if !strings.Contains(got.Stdout, "onced commit order-0001 --token 17 ") || !strings.Contains(got.Stdout, "-n pay") {
		t.Errorf("reserve printed\n%s\nwant the commit command, with the fencing token and the namespace", got.Stdout)
	}
}
