package errcode

import (
	"time"

	"github.com/onced/onced/idem"
)

// All lists the codes: first those of nodes, then those that only guards send.
var All = []*Entry{
	{
		Code: idem.CodeKeyMissing, Exit: ExitUsage,
		Node:  &NodeResponse{400, "Idempotency key missing", "key: send it in the field key, in the Idempotency-Key header, or as a fingerprint", 0},
		Guard: &GuardResponse{400, "Idempotency key missing"},
		Causes: "The request has no idempotency key. A node looks in the field key, the Idempotency-Key header and the fingerprint. " +
			"A guard looks where its route says.",
		Remedy: "Send a key, and the same key with every retry. Nothing was started.",
	},
	{
		Code: idem.CodeKeyInvalid, Exit: ExitUsage,
		Node:  &NodeResponse{400, "Idempotency key invalid", "key: use 8 to 256 of A-Z a-z 0-9 . _ : -", 0},
		Guard: &GuardResponse{400, "Idempotency key invalid"},
		Causes: "The key is malformed or ambiguous. " +
			"It has a wrong length or character, the header is repeated, or header and body have different keys. " +
			"At a guard it may also be in a body that the guard cannot read.",
		Remedy: "A node takes 8 to 256 of A-Z a-z 0-9 . _ : - and a guard 1 to 255 printable characters. Send the key in one place. " +
			"Nothing was started.",
	},
	{
		Code: idem.CodeKeyExpired, Exit: ExitExpired,
		Node:  &NodeResponse{410, "Idempotency key expired", "the key has expired and cannot run again; check what the first request did before you use a new key", 0},
		Guard: &GuardResponse{410, "Idempotency key expired"},
		Causes: "The key has expired. " +
			"Its ttl is over, or it is a UUIDv7 from before the namespace's horizon, so the cluster may have forgotten it. " +
			"The field verdict says how it ended, if that is still known.",
		Remedy: "Check what the first request did before you use a new key: the effect may exist. " +
			"The usual cause is a late retry of an old request.",
	},
	{
		Code: idem.CodeKeyConflict, Exit: ExitConflict,
		Node:   &NodeResponse{422, "Idempotency key used for another request", "the key was used for another request: send the original request, or use a new key for this one", 0},
		Guard:  &GuardResponse{422, "Idempotency key used for another request"},
		Causes: "The key was used for another request. The content or the operation differs.",
		Remedy: "This is a bug in the caller: one key for two requests, or a retry that changed its request. " +
			"Send the original request, or use a new key for a new one.",
	},
	{
		Code: idem.CodeInFlight, Exit: ExitInFlight,
		Node:   &NodeResponse{409, "Attempt in flight", "another attempt holds the key: retry with the same attemptId after Retry-After, or send wait", time.Second},
		Guard:  &GuardResponse{409, "Attempt in flight"},
		Causes: "Another attempt is running this key. A retry also gets this code in the pause between two redrives.",
		Remedy: "Do not run. " +
			"Retry after Retry-After with the same attemptId, or use wait (--wait 30s) to get the outcome as soon as it is recorded.",
	},
	{
		Code: idem.CodeUncertain, Exit: ExitUncertain,
		Node:  &NodeResponse{409, "Outcome uncertain", "the holder stopped and its outcome is not known: the holder or an operator must settle the key", 0},
		Guard: &GuardResponse{409, "Outcome uncertain"},
		Causes: "The work may or may not have happened. The holder reported a doubt, or its lease ended without an outcome. " +
			"A guard reports a doubt when the service times out or fails; if it gave no response, the first caller gets this code with 502 or 504. " +
			"The detail says if a redrive was refused, and why.",
		Remedy: "Do not run, and do not use a new key. The holder can still commit, and a probe or a retry with redrive may settle the key. " +
			"Otherwise check whether the effect happened, and record that with onced resolve. " +
			"onced uncertain lists these keys, and onced key get KEY prints the commands (docs/keys/outage.md).",
	},
	{
		Code: idem.CodeCancelled, Exit: ExitConflict,
		Node:   &NodeResponse{409, "Key cancelled", "the key was cancelled before it could start and never will", 0},
		Guard:  &GuardResponse{409, "Idempotency key cancelled"},
		Causes: "The key was cancelled and will never run.",
		Remedy: "Use a new key if you still want the work. " +
			"If safeNewKey is false, an attempt had claimed and released this key: check first that it did nothing.",
	},
	{
		Code: idem.CodeDuplicate, Exit: ExitConflict,
		Node:  &NodeResponse{409, "Duplicate", "the key is settled, and the namespace rejects duplicates", 0},
		Guard: &GuardResponse{409, "Duplicate request"},
		Causes: "The key is settled, but its response is not replayed. The namespace has onDuplicate: reject; " +
			"or, at a gateway or middleware, the key was settled without a response, or its response was redacted; " +
			"or the key was imported, so that its owner is unknown and no caller with credentials gets its response; " +
			"or the node cannot decrypt the response, and the detail names the encryption key; " +
			"or the response was too large to store. The namespace's maxResponseBytes counts encoded bytes, and can be raised to 1 MiB.",
		Remedy: "Do not run again, and do not repeat a committed request with a new key: it has taken effect. " +
			"The record's status says how the first attempt ended. Get the result from the service that did the work.",
	},
	{
		Code: idem.CodeAttemptSpent, Exit: ExitConflict,
		Node: &NodeResponse{409, "Attempt spent", "attemptId: its claim was released; a new attempt needs a new attemptId", 0},
		Causes: "This attemptId held the key and lost it. It released the key, or another attempt took over. " +
			"Usually the request is a delayed copy of an old one.",
		Remedy: "Drop the old request. Use a new attemptId for a new attempt.",
	},
	{
		Code: idem.CodeOtherCredentials, Exit: ExitConflict,
		Node:   &NodeResponse{422, "Key used with other credentials", "the key was first used with other credentials, and only they get its response: send the same credentials, or check what the first request did", 0},
		Guard:  &GuardResponse{422, "Idempotency key used with other credentials"},
		Causes: "The key was first used with other credentials. Only those credentials get its response.",
		Remedy: "Send the credentials of the first request, or check what it did: if only a cookie or a token has changed, the work is done. " +
			"A gateway logs the cookies that it compared, and its setting credentials narrows them. " +
			"If your customers choose their own keys, set a caller rule, so that each has separate keys (docs/gateway/start.md#tell-customers-apart).",
	},
	{
		Code: idem.CodeCallerChanged, Exit: ExitConflict,
		Node:   &NodeResponse{409, "Caller rule changed", "callerEpoch: the namespace's caller rule has changed; read the namespace again and form the key by the new rule", 0},
		Causes: "The namespace's caller rule has changed since the key was formed. Nothing was started.",
		Remedy: "Read the namespace again and form the key by the new rule. Guards do this themselves. " +
			"If a gateway does not start for this reason, compare its --caller with onced ns get NAME.",
	},
	{
		Code: idem.CodeHeld, Exit: ExitUncertain,
		Node:  &NodeResponse{409, "Namespace held", "the key may have run before the namespace was held, and this cluster cannot tell", 0},
		Guard: &GuardResponse{409, "Idempotency key held"},
		Causes: "The namespace is on hold, and this key may have run before. " +
			"The cluster was restored from a backup or recovered, or keys are being imported from another system.",
		Remedy: "Do not run. An admin imports the keys that ran (onced import -n NAME --from FILE), and then ends the hold (onced ns open NAME). " +
			"If birthLead is below 24h, UUIDv7 keys work meanwhile if they were created at least that long after the hold began.",
	},
	{
		Code: idem.CodeNotFound, Exit: ExitNotFound,
		Node:   &NodeResponse{404, "No such key", "key: the namespace has no record of it", 0},
		Causes: "The namespace has no record of this key. It was never reserved, or it was released or forgotten and its record is gone.",
		Remedy: "Check the key and the namespace. To find a key that a client sent to a gateway, use onced key get --sent KEY.",
	},
	{
		Code: idem.CodeStaleToken, Exit: ExitConflict,
		Node: &NodeResponse{409, "Stale token", "token: another attempt holds the key, or nobody does; this fencing token can no longer settle it", 0},
		Causes: "The fencing token is not that of the key's current claim. Another attempt took over, or the key was released or cancelled. " +
			"Nothing was changed.",
		Remedy: "Stop working on this key. See its state with onced key get KEY.",
	},
	{
		Code: idem.CodeTokenMissing, Exit: ExitUsage,
		Node:   &NodeResponse{400, "Token missing", "token: send the fencing token that reserve returned", 0},
		Causes: "The request has no fencing token.",
		Remedy: "Send the token from the response to reserve, as a decimal string.",
	},
	{
		Code: idem.CodeAlreadySettled, Exit: ExitConflict,
		Node:   &NodeResponse{409, "Already settled", "the key has an outcome, shown in record; nothing was overwritten", 0},
		Causes: "The key already has a different outcome. Nothing was overwritten, and the field record shows the outcome.",
		Remedy: "Use the recorded outcome. If yours is true as well, the effect happened twice or was reported wrongly: investigate.",
	},
	{
		Code: idem.CodeStaleVersion, Exit: ExitConflict,
		Node:   &NodeResponse{412, "Stale version", "expectedVersion: not the stored version; read the record again", 0},
		Causes: "The record or namespace has changed. Its version is not the one in expectedVersion or If-Match. Nothing was changed.",
		Remedy: "Read it again, and repeat the request if it still applies.",
	},
	{
		Code: idem.CodeUnavailable, Exit: ExitUnavailable,
		Node:  &NodeResponse{503, "Temporarily unavailable", "no leader or no quorum within the deadline: repeat the request with the same attemptId or token", time.Second},
		Guard: &GuardResponse{503, "Idempotency unavailable"},
		Causes: "The request was not decided. The cluster has no leader or no quorum, disks are full, or the node cannot serve. " +
			"A guard also sends this if it cannot reach the cluster, the cluster refuses it, or another cluster responds; " +
			"its log has the cause. The field applied says whether the request may have been applied.",
		Remedy: "Do not run. Repeat the request after Retry-After with the same key, attemptId or token. " +
			"That is safe even if applied is unknown. Check the cluster with onced status.",
	},
	{
		Code: idem.CodeInvalidRequest, Exit: ExitUsage,
		Node:   &NodeResponse{400, "Invalid request", "", 0},
		Guard:  &GuardResponse{400, "Invalid request"},
		Causes: "The request is malformed. The detail names the field or header.",
		Remedy: "Correct the request. Nothing was started.",
	},
	{
		Code: idem.CodeRequestTooLarge, Exit: ExitUsage,
		Node:   &NodeResponse{413, "Request too large", "body: at most 1.5 MiB", 0},
		Guard:  &GuardResponse{413, "Request too large"},
		Causes: "The request is too large. A node takes a body of 1.5 MiB, and a guard what its route allows, counted after decompression.",
		Remedy: "To a node, send requestHash instead of a large request, and responseOmitted instead of a large response. " +
			"At a guard, raise the route's limit. Nothing was started.",
	},
	{
		Code: idem.CodeUnsupportedMediaType, Exit: ExitUsage,
		Node:   &NodeResponse{415, "Unsupported media type", "Content-Type: send application/json, in UTF-8, uncompressed; with curl add: -H 'Content-Type: application/json'", 0},
		Causes: "The body is not declared as JSON, or is compressed.",
		Remedy: "Send Content-Type: application/json, in UTF-8, uncompressed.",
	},
	{
		Code: idem.CodeUnauthorized, Exit: ExitDenied,
		Node:   &NodeResponse{401, "Unauthorized", "Authorization: send an API token of this cluster", 0},
		Causes: "The API token is missing, unknown or revoked.",
		Remedy: "Send an API token in the Authorization header. The commands read it from ONCED_TOKEN or --token-file. " +
			"An admin creates one with onced token add NAME --role ROLE -n NAMESPACES.",
	},
	{
		Code: idem.CodeForbidden, Exit: ExitDenied,
		Node:   &NodeResponse{403, "Forbidden", "the API token does not allow this request, or not in this namespace", 0},
		Causes: "The API token lacks the role or the namespace. The response is the same whether or not the key or the namespace exists.",
		Remedy: "Use an API token with the right role and namespace. onced token --help lists the roles.",
	},
	{
		Code: idem.CodeNamespaceNotFound, Exit: ExitNotFound,
		Node:   &NodeResponse{404, "No such namespace", "namespace: create it first with PUT /v1/namespaces/{ns}", 0},
		Causes: "The namespace does not exist. Namespaces are never created implicitly, because keys would run again under a mistyped name.",
		Remedy: "Check the name with onced ns ls, or create it with onced ns set NAME.",
	},
	{
		Code: idem.CodeNamespaceRetired, Exit: ExitNotFound,
		Node:   &NodeResponse{410, "Namespace retired", "namespace: it was deleted, and its name cannot be used again", 0},
		Causes: "The namespace was deleted. Its name cannot be used again.",
		Remedy: "If it has moved, use its new cluster. If it was deleted by mistake, restore it. " +
			"Choose another name only for new work: in another namespace, retries run again.",
	},
	{
		Code: idem.CodeNamespaceNotEmpty, Exit: ExitConflict,
		Node:   &NodeResponse{409, "Namespace not empty", "the namespace has records: repeat with ?force=true to delete them all", 0},
		Causes: "The namespace has records, so it was not deleted.",
		Remedy: "Wait until they expire, or delete them too with onced ns rm NAME --force.",
	},
	{
		Code: idem.CodeNamespaceNotHeld, Exit: ExitConflict,
		Node:   &NodeResponse{409, "Namespace not held", "keys can be imported only while the namespace is on hold: POST /v1/namespaces/{ns}/hold first", 0},
		Causes: "Keys can be imported only while the namespace is on hold. Otherwise a caller could run one of them meanwhile.",
		Remedy: "Run onced ns hold NAME --reason WHY, import the keys, and then run onced ns open NAME --reason WHY.",
	},
	{
		Code: idem.CodeCredentialNotFound, Exit: ExitNotFound,
		Node:   &NodeResponse{404, "No such credential", "name: there is no API token of this name that you may manage; GET /v1/tokens lists them", 0},
		Causes: "There is no API token of this name that you may manage.",
		Remedy: "List them with onced token ls.",
	},
	{
		Code: idem.CodeCredentialConflict, Exit: ExitConflict,
		Node: &NodeResponse{409, "Credentials conflict", "the change conflicts with the other API tokens", 0},
		Causes: "The change conflicts with the other API tokens. " +
			"The name is taken, two of its tokens are already in use, or no admin would be left. The detail says which.",
		Remedy: "List them with onced token ls. To replace the token of an existing name, use onced token rotate NAME.",
	},
	{
		Code: idem.CodeNodeNotFound, Exit: ExitNotFound,
		Node:   &NodeResponse{404, "No such node", "node: the cluster has no node with this id; GET /v1/cluster lists them", 0},
		Causes: "The cluster has no node with this id.",
		Remedy: "List the nodes with onced node ls.",
	},
	{
		Code: idem.CodeNodeConflict, Exit: ExitConflict,
		Node: &NodeResponse{409, "Nodes conflict", "the change conflicts with the other nodes", 0},
		Causes: "The change conflicts with the state of the nodes. " +
			"The id or the address is taken, the node is being removed, it cannot become the leader now, or a node lacks the encryption key that is to become current. The detail says which.",
		Remedy: "List the nodes with onced node ls. An id is free again after onced node remove ID.",
	},
	{
		Code: idem.CodeQuorumAtRisk, Exit: ExitConflict,
		Node:   &NodeResponse{412, "Quorum at risk", "without the node the others would have no majority, and every write would wait", 0},
		Causes: "Without this node the others would have no quorum. Nothing was changed.",
		Remedy: "First bring back or remove the nodes that do not respond. onced node ls shows them. If a majority is lost for good, see onced recover.",
	},
	{
		Code: idem.CodeQuotaExceeded, Exit: ExitDenied,
		Node:   &NodeResponse{429, "Quota exceeded", "the namespace is full: new claims are refused until records expire; replays and settlements still work", 5 * time.Second},
		Guard:  &GuardResponse{429, "Quota exceeded"},
		Causes: "The namespace has reached maxRecords or maxBytes. New claims are refused. Replays and settlements still work.",
		Remedy: "Wait until records expire, shorten the retention, or raise the quota with onced ns set NAME --max-records N. " +
			"Kept keys do not count.",
	},
	{
		Code: idem.CodeOverloaded, Exit: ExitUnavailable,
		Node:   &NodeResponse{503, "Overloaded", "too many requests are waiting: nothing was changed, retry after Retry-After", time.Second},
		Guard:  &GuardResponse{503, "Overloaded"},
		Causes: "The node or the guard has too many requests waiting, or too little memory or disk for more. Or a namespace has too many running claims for its maxBytes. Nothing was changed.",
		Remedy: "Repeat the request after Retry-After. " +
			"If it lasts, check onced status, then use fewer concurrent callers, batches, or a faster disk.",
	},
	{
		Code: idem.CodeTooManyRequests, Exit: ExitUnavailable,
		Node:   &NodeResponse{429, "Too many requests", "the node is at its limit for requests of this kind: try another node, or retry after Retry-After", 10 * time.Second},
		Causes: "The node is at its limit for requests of this kind. It sends one backup at a time, and a limited number of event streams.",
		Remedy: "Try another node with --endpoints, or retry later.",
	},
	{
		Code: idem.CodeUpgradeNeeded, Exit: ExitConflict,
		Node: &NodeResponse{409, "Upgrade needed", "this needs a feature level that is not active yet: see onced upgrade status", 0},
		// At a guard it is the guard that has used the feature, and its caller's request is fine.
		Guard: &GuardResponse{503, "Upgrade needed"},
		Causes: "The request needs a feature level that is not active yet. A node runs an older version, or the upgrade is not finished. " +
			"Nothing was changed.",
		Remedy: "Upgrade the nodes that the detail names, and then run onced upgrade finish.",
	},
	{
		Code: idem.CodeWrongCluster, Exit: ExitUnavailable,
		Node: &NodeResponse{421, "Wrong cluster", "Onced-Lineage: the request is for another cluster", 0},
		Causes: "The node belongs to another cluster than the caller's. The caller's lineage is in the header Onced-Lineage. " +
			"Either the address now leads to another cluster, or a new cluster was founded after the data was lost. Nothing was started.",
		Remedy: "Check the endpoints. If the data was lost, restore it from a backup. " +
			"If you moved to a new cluster on purpose, import the keys, update ONCED_LINEAGE where it is set, and restart the callers.",
	},
	{
		Code: idem.CodeRouteNotFound, Exit: ExitInternal,
		Node:  &NodeResponse{404, "No such route", "this API has no such path (GET /openapi.json lists all); a trailing slash makes another path", 0},
		Guard: &GuardResponse{404, "Route not found"},
		Causes: "There is no such path. At a node, a trailing slash makes another path, and an older version lacks newer paths. " +
			"At a gateway, no route matches the request.",
		Remedy: "GET /openapi.json lists a node's paths. At a gateway, add a route.",
	},
	{
		Code: idem.CodeMethodNotAllowed, Exit: ExitInternal,
		Node:   &NodeResponse{405, "Method not allowed", "the path does not take this method: see Allow", 0},
		Causes: "The path does not take this method.",
		Remedy: "Use a method from the Allow header.",
	},
	{
		Code: idem.CodeInternal, Exit: ExitInternal,
		Node:   &NodeResponse{500, "Internal error", "an internal error of the server; report it with the correlation id", 0},
		Causes: "The server had an internal error. The request may or may not have been applied.",
		Remedy: "Repeat the request with the same attemptId or token. " +
			"Report the error with its correlation id, which is also in the node's log.",
	},
	{
		Code: "upstream_unreachable", Exit: ExitUnavailable,
		Guard:  &GuardResponse{502, "Upstream unreachable"},
		Causes: "The gateway could not connect to the service. Nothing was sent, and the key was released.",
		Remedy: "Retry with the same key. The gateway's log has the cause, such as a refused connection or a certificate.",
	},
	{
		Code: "upstream_failed", Exit: ExitUnavailable,
		Guard:  &GuardResponse{502, "Upstream failed"},
		Causes: "An unguarded request got no response from the service. It may or may not have arrived. The status is 504 after a timeout.",
		Remedy: "Check the service. Retry only if the request is safe to repeat, or if retryable is true.",
	},
	{
		Code: "caller_unknown", Exit: ExitDenied,
		Guard:  &GuardResponse{401, "Caller unknown"},
		Causes: "The guard cannot tell who sent the request. The namespace keeps each caller's keys separate. Nothing was started.",
		Remedy: "Send the credentials or the header that the caller rule uses. onced ns get NAME shows the rule.",
	},
	{
		Code: "caller_rate_limited", Exit: ExitUnavailable,
		Guard: &GuardResponse{429, "Caller rate limited"},
		Causes: "The service returned 429 when the guard asked it who sent the request (whoami). Nothing was started. " +
			"The caller gets the service's own body in place of this error, unless that body is cut off or larger than 64 KiB.",
		Remedy: "Retry with the same key after Retry-After.",
	},
	{
		Code: "webhook_signature_invalid", Exit: ExitDenied,
		Guard:  &GuardResponse{401, "Webhook signature invalid"},
		Causes: "The webhook's signature is missing, wrong or too old. Nothing was started.",
		Remedy: "Check the route's secret and the gateway's clock, and that no proxy changes the body (docs/gateway/webhooks.md).",
	},
	{
		Code: "webhook_not_acknowledged", Exit: ExitUnavailable,
		Guard: &GuardResponse{503, "Webhook not acknowledged"},
		Causes: "The webhook is not known to have been handled. " +
			"The handler failed, the key is in flight or uncertain, or the event was recorded for another endpoint's query.",
		Remedy: "The sender delivers it again. " +
			"If that lasts, the detail and the gateway's log have the cause and the remedy (docs/gateway/webhooks.md).",
	},
	{
		Code: "request_timeout", Exit: ExitUnavailable,
		Guard:  &GuardResponse{408, "Request timeout"},
		Causes: "The request's body arrived too slowly. It paused for 30 s, or came at less than 1000 bytes a second. Nothing was started.",
		Remedy: "Retry with the same key.",
	},
}
