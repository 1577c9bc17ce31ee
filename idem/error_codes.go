package idem

// Code identifies the kind of a problem for programs. Codes are never renamed and never
// reused.
type Code string

// The codes that docs/reference/semantics.md and docs/reference/api.md explain.
const (
	CodeKeyMissing   Code = "idempotency_key_missing"
	CodeKeyInvalid   Code = "idempotency_key_invalid"
	CodeKeyExpired   Code = "idempotency_key_expired"
	CodeKeyConflict  Code = "idempotency_key_conflict"
	CodeInFlight     Code = "idempotency_in_flight"
	CodeUncertain    Code = "idempotency_uncertain"
	CodeCancelled    Code = "idempotency_cancelled"
	CodeDuplicate    Code = "idempotency_duplicate"
	CodeAttemptSpent Code = "idempotency_attempt_spent"

	CodeOtherCredentials Code = "idempotency_other_credentials"
	CodeCallerChanged    Code = "idempotency_caller_changed"
	CodeHeld             Code = "idempotency_held"

	CodeNotFound       Code = "idempotency_not_found"
	CodeStaleToken     Code = "idempotency_stale_token"
	CodeTokenMissing   Code = "idempotency_token_missing"
	CodeAlreadySettled Code = "idempotency_already_settled"
	CodeStaleVersion   Code = "idempotency_stale_version"
	CodeUnavailable    Code = "idempotency_unavailable"

	CodeInvalidRequest       Code = "invalid_request"
	CodeRequestTooLarge      Code = "request_too_large"
	CodeUnsupportedMediaType Code = "unsupported_media_type"
	CodeUnauthorized         Code = "unauthorized"
	CodeForbidden            Code = "forbidden"
	CodeNamespaceNotFound    Code = "namespace_not_found"
	CodeNamespaceRetired     Code = "namespace_retired"
	CodeNamespaceNotEmpty    Code = "namespace_not_empty"
	CodeNamespaceNotHeld     Code = "namespace_not_held"
	CodeCredentialNotFound   Code = "credential_not_found"
	CodeCredentialConflict   Code = "credential_conflict"
	CodeNodeNotFound         Code = "node_not_found"
	CodeNodeConflict         Code = "node_conflict"
	CodeQuorumAtRisk         Code = "quorum_at_risk"
	CodeQuotaExceeded        Code = "quota_exceeded"
	CodeOverloaded           Code = "overloaded"
	CodeTooManyRequests      Code = "too_many_requests"
	CodeUpgradeNeeded        Code = "upgrade_needed"
	CodeWrongCluster         Code = "wrong_cluster"
	CodeRouteNotFound        Code = "route_not_found"
	CodeMethodNotAllowed     Code = "method_not_allowed"
	CodeInternal             Code = "internal"
)

// Retryable reports whether the same call can succeed later without any other change.
func (c Code) Retryable() bool {
	switch c {
	case CodeInFlight, CodeQuotaExceeded, CodeOverloaded, CodeTooManyRequests, CodeUnavailable:
		return true
	}
	return false
}

// SafeNewKey reports whether the key certainly started nothing and never will. Only
// then may a caller use a new key without checking first.
func (c Code) SafeNewKey() bool {
	switch c {
	case CodeKeyMissing, CodeKeyInvalid, CodeCancelled:
		return true
	}
	return false
}
