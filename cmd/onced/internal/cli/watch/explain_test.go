package watch

import (
	"encoding/json/v2"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/errcode"
)

func TestExplainDescribesEveryErrorCode(t *testing.T) {
	t.Parallel()
	for _, want := range errcode.All {
		code := string(want.Code)
		if got := program.Run(t, nil, "", "explain", code); got.Code != cli.ExitOK || !strings.HasPrefix(got.Stdout, code+"\n") {
			t.Errorf("explain %s: %+v, want exit code 0 and the code as the first line", code, got)
		}
		var e errorCodeExplanation
		if err := json.Unmarshal([]byte(program.Run(t, nil, "", "explain", code, "-o", "json").Stdout), &e); err != nil {
			t.Fatal(err)
		}
		if e.Code != want.Code || e.Status != want.Status() || e.SafeNewKey != want.Code.SafeNewKey() || e.ExitCode != want.Exit {
			t.Errorf("explain %s as JSON = %+v, want status %d, safeNewKey %t and exit code %d",
				code, e, want.Status(), want.Code.SafeNewKey(), want.Exit)
		}
	}
	if got := program.Run(t, nil, "", "explain"); strings.Count(got.Stdout, "\n") != len(errcode.All)+3 {
		t.Errorf("explain printed\n%s\nwant a line for each of the %d codes, and 3 more", got.Stdout, len(errcode.All))
	}
	for code, want := range map[string]string{
		"upstream_unreachable": "true", "upstream_failed": "false",
		"caller_unknown": "false", "request_timeout": "true",
	} {
		if got := program.Run(t, nil, "", "explain", code, "-o", "json"); !strings.Contains(got.Stdout, `"retryable":`+want) {
			t.Errorf("explain %s as JSON: %+v, want retryable = %s", code, got, want)
		}
	}
}

func TestExplainSuggestsCodesForInexactInput(t *testing.T) {
	t.Parallel()
	if got := program.Run(t, nil, "", "explain", "idempotency_uncertian"); got.Code != cli.ExitNotFound ||
		!strings.Contains(got.Stderr, "onced explain idempotency_uncertain") {
		t.Errorf("explain of a misspelt code: %+v, want exit code 4 and the suggestion idempotency_uncertain", got)
	}
	program.Run(t, nil, "", "explain", "409").AssertExitAndOutput(t, cli.ExitNotFound, "idempotency_in_flight, idempotency_uncertain")
	if got := program.Run(t, nil, "", "explain", "Uncertain"); got.Code != cli.ExitOK || !strings.Contains(got.Stdout, "onced resolve") {
		t.Errorf("explain Uncertain: %+v, want exit code 0 and the explanation of idempotency_uncertain", got)
	}
}
