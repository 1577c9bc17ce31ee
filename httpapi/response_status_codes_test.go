package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/errcode"
)

// nodeErrorCodes are those that a node sends.
var nodeErrorCodes = func() map[idem.Code]*errcode.NodeResponse {
	all := map[idem.Code]*errcode.NodeResponse{}
	for _, e := range errcode.All {
		if e.Node != nil {
			all[e.Code] = e.Node
		}
	}
	return all
}()

// The statuses are those of docs/reference/semantics.md and docs/reference/api.md.
func TestErrorCodesMapToTheirDocumentedStatuses(t *testing.T) {
	t.Parallel()
	want := map[idem.Code]int{
		"idempotency_key_missing": 400, "idempotency_key_invalid": 400, "idempotency_key_expired": 410,
		"idempotency_key_conflict": 422, "idempotency_in_flight": 409, "idempotency_uncertain": 409,
		"idempotency_cancelled": 409, "idempotency_duplicate": 409, "idempotency_attempt_spent": 409,
		"idempotency_not_found": 404, "idempotency_stale_token": 409, "idempotency_token_missing": 400,
		"idempotency_already_settled": 409, "idempotency_stale_version": 412, "idempotency_unavailable": 503,
		"invalid_request": 400, "request_too_large": 413, "unsupported_media_type": 415, "unauthorized": 401,
		"forbidden": 403, "namespace_not_found": 404, "namespace_retired": 410, "namespace_not_empty": 409,
		"quota_exceeded": 429, "overloaded": 503, "upgrade_needed": 409, "route_not_found": 404, "method_not_allowed": 405, "internal": 500,
	}
	for code, status := range want {
		if nodeErrorCodes[code].Status != status {
			t.Errorf("status of %s = %d, want %d", code, nodeErrorCodes[code].Status, status)
		}
	}
}

// Every outcome of the state machine has an entry.
func TestEveryOutcomeHasAStatusAndAName(t *testing.T) {
	t.Parallel()
	for n, name := range fsmpb.Outcome_name {
		if n == 0 {
			continue
		}
		row, ok := statusByOutcome[fsmpb.Outcome(n)]
		if !ok || row.status < 200 || row.status > 299 {
			t.Errorf("%s has no 2xx status in statusByOutcome", name)
		}
		if want := strings.ToLower(strings.TrimPrefix(name, "OUTCOME_")); row.name != want {
			t.Errorf("name of %s = %q, want %q", name, row.name, want)
		}
	}
}
