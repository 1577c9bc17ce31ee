package idem

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// An Error with a code and nothing else matches every error with that code. An Error
// with other fields matches nothing.
func TestErrorIsMatchesByCode(t *testing.T) {
	t.Parallel()
	full := &Error{Code: CodeInFlight, Detail: "x", RetryAfter: time.Second, Record: &Record{Key: "k"}, AttemptID: "a"}
	for _, err := range []error{full, fmt.Errorf("wrapped: %w", full)} {
		if !errors.Is(err, &Error{Code: CodeInFlight}) {
			t.Errorf("errors.Is does not match %v with its own code", err)
		}
		if errors.Is(err, &Error{Code: CodeUncertain}) {
			t.Errorf("errors.Is matches %v with another code", err)
		}
	}
	if errors.Is(full, &Error{Code: CodeInFlight, Detail: "y"}) {
		t.Error("an error with a detail was taken for a sentinel")
	}
}
