package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
)

func TestAPIErrorsMapToExitCodes(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		code   idem.Code
		status int
		want   int
	}{
		{idem.CodeKeyMissing, 400, 2},
		{idem.CodeKeyInvalid, 400, 2},
		{idem.CodeTokenMissing, 400, 2},
		{idem.CodeInvalidRequest, 400, 2},
		{idem.CodeRequestTooLarge, 413, 2},
		{idem.CodeUnsupportedMediaType, 415, 2},
		{idem.CodeUnavailable, 503, 3},
		{idem.CodeOverloaded, 503, 3},
		{idem.CodeNotFound, 404, 4},
		{idem.CodeNamespaceNotFound, 404, 4},
		{idem.CodeNamespaceRetired, 410, 4},
		{idem.CodeKeyConflict, 422, 5},
		{idem.CodeCancelled, 409, 5},
		{idem.CodeDuplicate, 409, 5},
		{idem.CodeAttemptSpent, 409, 5},
		{idem.CodeStaleToken, 409, 5},
		{idem.CodeAlreadySettled, 409, 5},
		{idem.CodeStaleVersion, 412, 5},
		{idem.CodeNamespaceNotEmpty, 409, 5},
		{idem.CodeInFlight, 409, 6},
		{idem.CodeUncertain, 409, 7},
		{idem.CodeUnauthorized, 401, 8},
		{idem.CodeForbidden, 403, 8},
		{idem.CodeQuotaExceeded, 429, 8},
		{idem.CodeKeyExpired, 410, 9},
		{idem.CodeInternal, 500, 1},
		{idem.CodeRouteNotFound, 404, 1},
		{idem.CodeMethodNotAllowed, 405, 1},
		{"a_code_of_tomorrow", 409, 5},
		{"a_code_of_tomorrow", 410, 9},
		{"a_code_of_tomorrow", 503, 3},
		{"a_code_of_tomorrow", 418, 1},
	} {
		t.Run(fmt.Sprintf("%s %d", tc.code, tc.status), func(t *testing.T) {
			t.Parallel()
			body := fmt.Sprintf(`{"type":"about:blank","title":"T","status":%d,"detail":"what happened","code":%q,`+
				`"retryable":false,"safeNewKey":false,"correlationId":"c"}`, tc.status, tc.code)
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(tc.status)
				_, _ = fmt.Fprintln(w, body)
			}))
			defer node.Close()

			got := program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", node.URL)
			if got.Code != tc.want || got.Stdout != "" || !strings.Contains(got.Stderr, "what happened ("+string(tc.code)+")") {
				t.Errorf("text: %+v, want exit %d", got, tc.want)
			}

			got = program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", node.URL, "-o", "json")
			if got.Code != tc.want || got.Stdout != body+"\n" {
				t.Errorf("json: %+v, want exit %d and the body as sent", got, tc.want)
			}
		})
	}
}

// -o json with every client command that fails: the problem is on stdout, as it
// was sent, and says the same for each.
func TestJSONOutputPrintsTheErrorBodyUnchanged(t *testing.T) {
	t.Parallel()
	body := strings.NewReplacer("503", "409", "idempotency_unavailable", "idempotency_stale_token").Replace(clitest.UnavailableBody)
	node := clitest.NewFixedResponseNode(t, 409, body)

	for _, args := range [][]string{
		{"reserve", "order-0001"},
		{"commit", "order-0001", "--token", "1"},
		{"fail", "order-0001", "--token", "1", "--error-code", "x"},
		{"release", "order-0001", "--token", "1"},
		{"extend", "order-0001", "--token", "1"},
		{"doubt", "order-0001", "--token", "1", "--reason", "r"},
		{"cancel", "order-0001", "--reason", "r"},
		{"resolve", "order-0001", "--token", "1", "--verdict", "failed", "--reason", "r", "--actor", "a"},
		{"key", "get", "order-0001"},
		{"key", "ls"},
		{"ns", "ls"},
		{"ns", "get", "x"},
		{"ns", "set", "x"},
		{"ns", "rm", "x"},
		{"audit"},
		{"sweep"},
		{"node", "ls"},
		{"node", "add", "n4=10.0.0.4"},
		{"node", "remove", "n3"},
		{"node", "drain", "n3"},
		{"leader", "show"},
		{"leader", "move", "n3"},
		{"token", "ls"},
		{"token", "add", "x", "--role", "read", "-n", "a"},
		{"token", "rotate", "x"},
		{"token", "rm", "x"},
	} {
		got := program.Run(t, nil, "", append(args, "-o", "json", "--endpoints", node.URL)...)
		if got.Code != cli.ExitConflict || got.Stdout != body+"\n" || !strings.Contains(got.Stderr, "idempotency_stale_token") {
			t.Errorf("%v as JSON after a 409: %+v, want exit code 5, the problem on stdout and its code on stderr",
				args, got)
		}
	}
}

// Every client command has the exit code of a cluster that is not there, and
// tells how to go on.
func TestUnavailableClusterGivesExitCode3(t *testing.T) {
	t.Parallel()
	node := clitest.NewFixedResponseNode(t, 503, clitest.UnavailableBody)
	for _, args := range [][]string{
		{"fail", "order-0001", "--token", "1", "--error-code", "x"},
		{"extend", "order-0001", "--token", "1"},
		{"doubt", "order-0001", "--token", "1", "--reason", "r"},
		{"cancel", "order-0001", "--reason", "r"},
		{"resolve", "order-0001", "--token", "1", "--verdict", "failed", "--reason", "r", "--actor", "a"},
		{"sweep"},
	} {
		got := program.Run(t, nil, "", append(args, "--endpoints", node.URL)...)
		if got.Code != cli.ExitUnavailable || !strings.Contains(got.Stderr, "retry the same command") {
			t.Errorf("%v without a leader: %+v, want exit code 3 and the advice to retry", args, got)
		}
	}
	for _, args := range [][]string{{"key", "ls"}, {"ns", "ls"}, {"audit"}, {"check", "ready"}, {"check", "live"}} {
		if got := program.Run(t, nil, "", append(args, "--endpoints", node.URL)...); got.Code != cli.ExitUnavailable {
			t.Errorf("%v without a leader: %+v, want exit code 3", args, got)
		}
	}
}
