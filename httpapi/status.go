package httpapi

import (
	"net/http"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// problemType is how an error code appears in HTTP. This is the only such table of the
// node; the gateway, which answers the callers of a service, has its own
// (gateway/problem.go). detail is used if the error has none, and says what to do next.
type problemType struct {
	status     int
	title      string
	detail     string
	retryAfter time.Duration // used if the error sets none; 0: no Retry-After
}

var codes = map[idem.Code]*problemType{
	idem.CodeKeyMissing:       {400, "Idempotency key missing", "key: name the intent in the body's key, the Idempotency-Key header or a fingerprint", 0},
	idem.CodeKeyInvalid:       {400, "Idempotency key invalid", "key: use 8 to 256 of A-Z a-z 0-9 . _ : -", 0},
	idem.CodeKeyExpired:       {410, "Idempotency key expired", "the key has expired and cannot be run again; look at what the work did before you take a new key", 0},
	idem.CodeKeyConflict:      {422, "Idempotency key used for another request", "the key names another intent: send the request it was first used with, or take another key for this one", 0},
	idem.CodeInFlight:         {409, "Attempt in flight", "another attempt holds the key: ask again with the same attemptId after Retry-After, or send wait", time.Second},
	idem.CodeUncertain:        {409, "Outcome uncertain", "the holder stopped and its outcome is not known: the holder or a person must settle it", 0},
	idem.CodeCancelled:        {409, "Key cancelled", "the key was cancelled before it could start and never will", 0},
	idem.CodeDuplicate:        {409, "Duplicate", "the key is settled and the namespace refuses duplicates", 0},
	idem.CodeAttemptSpent:     {409, "Attempt spent", "attemptId: its claim was released; a new attempt needs a new attemptId", 0},
	idem.CodeOtherCredentials: {422, "Key used with other credentials", "the key was first used with other credentials, and only they are shown its outcome: send the same ones, or take another key for another request", 0},
	idem.CodeCallerChanged:    {409, "Caller rule changed", "callerEpoch: the namespace tells its callers apart otherwise now; read the namespace again and form the key anew", 0},
	idem.CodeHeld:             {409, "Namespace held", "the key may have run before the namespace was held, and this cluster cannot tell", 0},
	idem.CodeNotFound:         {404, "No such key", "key: the namespace has no record of it", 0},
	idem.CodeStaleToken:       {409, "Stale token", "token: another attempt holds the key, or nobody does; this one may no longer settle it", 0},
	idem.CodeTokenMissing:     {400, "Token missing", "token: send the token that reserve answered", 0},
	idem.CodeAlreadySettled:   {409, "Already settled", "the key has an outcome, shown in record; nothing was overwritten", 0},
	idem.CodeStaleVersion:     {412, "Stale version", "expectedVersion: not the stored version; read the record again", 0},
	idem.CodeUnavailable:      {503, "No decision in time", "no leader or no quorum within the deadline: repeat the call with the same attemptId or token", time.Second},

	idem.CodeInvalidRequest:       {400, "Invalid request", "", 0},
	idem.CodeRequestTooLarge:      {413, "Request too large", "body: at most 1 MiB", 0},
	idem.CodeUnsupportedMediaType: {415, "Unsupported media type", "Content-Type: send application/json, in UTF-8, uncompressed; with curl add: -H 'Content-Type: application/json'", 0},
	idem.CodeUnauthorized:         {401, "Unauthorized", "Authorization: send a token that this cluster knows", 0},
	idem.CodeForbidden:            {403, "Forbidden", "the token does not allow this call, or not in this namespace", 0},
	idem.CodeNamespaceNotFound:    {404, "No such namespace", "namespace: make it first with PUT /v1/namespaces/{ns}", 0},
	idem.CodeNamespaceRetired:     {410, "Namespace retired", "namespace: it was deleted, and its name is never given out again", 0},
	idem.CodeNamespaceNotEmpty:    {409, "Namespace not empty", "the namespace holds records: repeat with ?force=true to drop them all", 0},
	idem.CodeNamespaceNotHeld:     {409, "Namespace not held", "outcomes are recorded without a claim only while nobody can claim their keys: hold the namespace first with POST /v1/namespaces/{ns}/hold", 0},
	idem.CodeCredentialNotFound:   {404, "No such credential", "name: no credential that you may manage has it; GET /v1/tokens lists them", 0},
	idem.CodeCredentialConflict:   {409, "Credentials conflict", "the change conflicts with the other credentials", 0},
	idem.CodeNodeNotFound:         {404, "No such node", "node: the cluster has none of this id; GET /v1/cluster lists them", 0},
	idem.CodeNodeConflict:         {409, "Nodes conflict", "the change conflicts with the other nodes", 0},
	idem.CodeQuorumAtRisk:         {412, "Quorum at risk", "without the node the others would have no majority, and every write would wait", 0},
	idem.CodeQuotaExceeded:        {429, "Quota exceeded", "the namespace is full: new claims wait until records are swept, replays and settlements work", 5 * time.Second},
	idem.CodeOverloaded:           {503, "Overloaded", "too many calls are waiting: nothing was proposed, repeat after Retry-After", time.Second},
	idem.CodeTooManyRequests:      {429, "Too many requests", "the node does one of these at a time: ask another, or again after Retry-After", 10 * time.Second},
	idem.CodeUpgradeNeeded:        {409, "Upgrade needed", "a node runs a version that does not know this yet: see onced upgrade status", 0},
	idem.CodeWrongCluster:         {421, "Wrong cluster", "Onced-Lineage: the request is for another cluster", 0},
	idem.CodeRouteNotFound:        {404, "No such route", "this API has no such path (GET /openapi.json lists all); a trailing slash makes another path", 0},
	idem.CodeMethodNotAllowed:     {405, "Method not allowed", "the path does not take this method: see Allow", 0},
	idem.CodeInternal:             {500, "Internal error", "a fault of the server; report it with the correlation id", 0},
}

// success is the HTTP status and the name of an outcome.
type success struct {
	status int
	name   string
}

var outcomes = map[fsm.Outcome]*success{
	fsm.OutcomeReserved:         {http.StatusCreated, "reserved"},
	fsm.OutcomeReplayed:         {http.StatusOK, "replayed"},
	fsm.OutcomeCommitted:        {http.StatusOK, "committed"},
	fsm.OutcomeFailed:           {http.StatusOK, "failed"},
	fsm.OutcomeReleased:         {http.StatusOK, "released"},
	fsm.OutcomeExtended:         {http.StatusOK, "extended"},
	fsm.OutcomeDoubted:          {http.StatusOK, "doubted"},
	fsm.OutcomeCancelled:        {http.StatusOK, "cancelled"},
	fsm.OutcomeResolved:         {http.StatusOK, "resolved"},
	fsm.OutcomeNamespaceCreated: {http.StatusCreated, "namespace_created"},
	fsm.OutcomeNamespaceChanged: {http.StatusOK, "namespace_changed"},
	fsm.OutcomeNamespaceDeleted: {http.StatusNoContent, "namespace_deleted"},
	fsm.OutcomeSwept:            {http.StatusOK, "swept"},
	fsm.OutcomeDone:             {http.StatusOK, "done"},
	fsm.OutcomeSettled:          {http.StatusOK, "settled"},
	fsm.OutcomeRedacted:         {http.StatusOK, "redacted"},
}

// problemTypeOf returns the entry of c. A code without one is an internal error.
func problemTypeOf(c idem.Code) (idem.Code, *problemType) {
	if s, ok := codes[c]; ok {
		return c, s
	}
	return idem.CodeInternal, codes[idem.CodeInternal]
}
