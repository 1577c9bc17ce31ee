package main

import (
	"encoding/json/v2"
	"strings"
	"testing"

	"github.com/onced/onced/internal/errcode"
)

func TestExplainDescribesEveryErrorCode(t *testing.T) {
	t.Parallel()
	for _, want := range errcode.All {
		code := string(want.Code)
		if got := program.run(t, nil, "", "explain", code); got.code != exitOK || !strings.HasPrefix(got.stdout, code+"\n") {
			t.Errorf("explain %s: %+v, want exit code 0 and the code as the first line", code, got)
		}
		var e errorCodeExplanation
		if err := json.Unmarshal([]byte(program.run(t, nil, "", "explain", code, "-o", "json").stdout), &e); err != nil {
			t.Fatal(err)
		}
		if e.Code != want.Code || e.Status != want.Status() || e.SafeNewKey != want.Code.SafeNewKey() || e.ExitCode != want.Exit {
			t.Errorf("explain %s as JSON = %+v, want status %d, safeNewKey %t and exit code %d",
				code, e, want.Status(), want.Code.SafeNewKey(), want.Exit)
		}
	}
	if got := program.run(t, nil, "", "explain"); strings.Count(got.stdout, "\n") != len(errcode.All)+3 {
		t.Errorf("explain printed\n%s\nwant a line for each of the %d codes, and 3 more", got.stdout, len(errcode.All))
	}
	for code, want := range map[string]string{
		"upstream_unreachable": "true", "upstream_failed": "false",
		"caller_unknown": "false", "request_timeout": "true",
	} {
		if got := program.run(t, nil, "", "explain", code, "-o", "json"); !strings.Contains(got.stdout, `"retryable":`+want) {
			t.Errorf("explain %s as JSON: %+v, want retryable = %s", code, got, want)
		}
	}
}

func TestExplainSuggestsCodesForInexactInput(t *testing.T) {
	t.Parallel()
	if got := program.run(t, nil, "", "explain", "idempotency_uncertian"); got.code != exitNotFound ||
		!strings.Contains(got.stderr, "onced explain idempotency_uncertain") {
		t.Errorf("explain of a misspelt code: %+v, want exit code 4 and the suggestion idempotency_uncertain", got)
	}
	program.run(t, nil, "", "explain", "409").assertExitAndOutput(t, exitNotFound, "idempotency_in_flight, idempotency_uncertain")
	if got := program.run(t, nil, "", "explain", "Uncertain"); got.code != exitOK || !strings.Contains(got.stdout, "onced resolve") {
		t.Errorf("explain Uncertain: %+v, want exit code 0 and the explanation of idempotency_uncertain", got)
	}
}
