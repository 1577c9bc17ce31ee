package idem

import (
	"strings"
	"testing"
)

// assertErrorCodeAndDetail fails the test unless err has the code ("" for none) and its detail contains
// every part.
func assertErrorCodeAndDetail(t *testing.T, what string, err *Error, code Code, parts ...string) {
	t.Helper()
	if code == "" {
		if err != nil {
			t.Errorf("%s: refused with %v, want it accepted", what, err)
		}
		return
	}
	if err == nil {
		t.Errorf("%s: accepted, want %s", what, code)
		return
	}
	if err.Code != code {
		t.Errorf("%s: code %s, want %s", what, err.Code, code)
	}
	for _, part := range parts {
		if !strings.Contains(err.Detail, part) {
			t.Errorf("%s: detail %q does not say %q", what, err.Detail, part)
		}
	}
}
