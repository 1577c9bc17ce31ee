package idem

import "encoding/json/jsontext"

// ReserveRequest is the body of POST .../reserve. Durations are Go duration strings.
// The key comes from Key, IdempotencyKey or the Idempotency-Key header; if several are
// set they must be equal. Only without any of them is Fingerprint used.
type ReserveRequest struct {
	Key            *string        `json:"key,omitempty"`
	IdempotencyKey *string        `json:"idempotencyKey,omitempty"`
	Fingerprint    *Fingerprint   `json:"fingerprint,omitempty"`
	Operation      string         `json:"operation,omitempty"`
	Request        jsontext.Value `json:"request,omitzero"`
	RequestHash    string         `json:"requestHash,omitempty"`
	AttemptID      string         `json:"attemptId,omitempty"`
	TTL            string         `json:"ttl,omitempty"`
	Lease          string         `json:"lease,omitempty"`
	Wait           string         `json:"wait,omitempty"`
	Holder         string         `json:"holder,omitempty"`         // who claims, for people
	CredentialHash string         `json:"credentialHash,omitempty"` // callers with a different one do not get the outcome
	CorrelationID  string         `json:"correlationId,omitempty"`

	// For gateways, which derive keys from what their callers send.
	CallerEpoch uint32   `json:"callerEpoch,omitzero"` // version of the namespace's caller rule that Key was formed by
	FormerKeys  []string `json:"formerKeys,omitempty"` // names of Key under the former caller rules
	KeyBornMs   int64    `json:"keyBornMs,omitzero"`   // when the caller's key was created, if Key does not contain that time
	Probe       string   `json:"probe,omitempty"`      // URL to ask what happened to the attempt

	RedriveFor string `json:"redriveFor,omitempty"` // for how long a retry may be granted the key if it is uncertain
	SentKey    string `json:"sentKey,omitempty"`    // the key as the caller sent it, if Key is a digest; for people
}

// AbandonRequest is the body of POST .../abandon. Key, Fingerprint, FormerKeys and AttemptID are
// those of the reserve that got no decision.
type AbandonRequest struct {
	Key         *string      `json:"key,omitempty"`
	Fingerprint *Fingerprint `json:"fingerprint,omitempty"`
	FormerKeys  []string     `json:"formerKeys,omitempty"`
	AttemptID   string       `json:"attemptId"`
	Generation  uint64       `json:"generation,omitzero"` // the highest Onced-Generation that was known when the reserve began
}

// Fingerprint identifies a trade if the caller has no key of its own.
type Fingerprint struct {
	Kind     string         `json:"kind"` // trade
	Exchange string         `json:"exchange"`
	Symbol   string         `json:"symbol"`
	Action   string         `json:"action"`
	Quantity jsontext.Value `json:"quantity"`         // a number or a string
	Mode     string         `json:"mode"`             // live or test
	Caller   string         `json:"caller,omitempty"` // whose trade it is, if callers are told apart
}

// SettleRequest is the body of commit, fail, release, extend, doubt, cancel and
// resolve. docs/reference/api.md lists the members of each; others are refused.
type SettleRequest struct {
	Key             *string        `json:"key,omitempty"`
	IdempotencyKey  *string        `json:"idempotencyKey,omitempty"`
	Token           *string        `json:"token,omitempty"`
	Response        jsontext.Value `json:"response,omitzero"`
	ResponseOmitted bool           `json:"responseOmitted,omitzero"` // commit, fail: there was a response, but it was too large to send
	ErrorCode       string         `json:"errorCode,omitempty"`
	ExpectedVersion *uint64        `json:"expectedVersion,omitzero"`
	Lease           string         `json:"lease,omitempty"`
	TTL             string         `json:"ttl,omitempty"`    // commit, fail: replaces the ttl of the claim
	Unbound         bool           `json:"unbound,omitzero"` // release, doubt, resolve with not_applied: the next claim may be for a different request
	Sure            bool           `json:"sure,omitzero"`    // resolve: not_applied is certain, although the lease has not ended
	Reason          string         `json:"reason,omitempty"`
	Verdict         string         `json:"verdict,omitempty"`
	Actor           string         `json:"actor,omitempty"`
	CorrelationID   string         `json:"correlationId,omitempty"`
	AllAttempts     bool           `json:"allAttempts,omitzero"` // fail, resolve: the verdict covers every attempt with the effectId
}

// Answer is the body of every 2xx response about a key.
type Answer struct {
	Outcome          string           `json:"outcome"`
	Token            string           `json:"token,omitempty"`
	AttemptID        string           `json:"attemptId,omitempty"`
	Attempt          uint32           `json:"attempt,omitzero"`
	Resumed          *bool            `json:"resumed,omitzero"`
	LeaseRemaining   string           `json:"leaseRemaining,omitempty"`
	LeaseRemainingMs *int64           `json:"leaseRemainingMs,omitzero"` // the same in milliseconds
	PreviousAttempt  *PreviousAttempt `json:"previousAttempt,omitempty"`
	Record           *Record          `json:"record,omitempty"`

	// With redriveFor.
	EffectID     string `json:"effectId,omitempty"`     // the id to send to the receiver; shown like Token
	RedriveUntil string `json:"redriveUntil,omitempty"` // the end of the window
	Redrives     uint32 `json:"redrives,omitzero"`      // earlier attempts with this id

	// Exclusive says that nobody can be granted the key when this lease runs out. False
	// means unknown: older nodes never set it.
	Exclusive bool `json:"exclusive,omitzero"`
}

// PreviousAttempt is the claim before a new one. If that was released, and the lease of
// an earlier claim had ended without an outcome, it is the earlier one, because that
// may have been executed.
type PreviousAttempt struct {
	Attempt        uint32 `json:"attempt"`
	Ended          string `json:"ended"`
	ClaimedAt      string `json:"claimedAt"`
	LeaseExpiresAt string `json:"leaseExpiresAt"`
	CorrelationID  string `json:"correlationId,omitempty"`
}

// Record is a key as callers see it. Members that do not apply to its status are
// absent. AttemptID and Token are set only for callers that may see them.
type Record struct {
	Namespace       string         `json:"namespace"`
	Key             string         `json:"key"`
	Operation       string         `json:"operation"`
	RequestHash     string         `json:"requestHash,omitempty"`
	Status          string         `json:"status"`
	Verdict         string         `json:"verdict,omitempty"` // with status expired
	Takeover        bool           `json:"takeover,omitzero"` // with status uncertain: the next reserve would take it over
	Response        jsontext.Value `json:"response,omitzero"`
	ResponseOmitted bool           `json:"responseOmitted,omitzero"`
	ResponseLeftOut bool           `json:"responseLeftOut,omitzero"` // the response did not fit into the result of a batch: ask for this key alone

	// ResponseWithheld says that a response is stored, and that the caller needs the role write to see it.
	ResponseWithheld bool `json:"responseWithheld,omitzero"`

	// ResponseUnreadable says why the node cannot decrypt the response. ResponseOmitted is set too.
	ResponseUnreadable string `json:"responseUnreadable,omitempty"`

	Redacted       []string    `json:"redacted,omitempty"`
	ErrorCode      string      `json:"errorCode,omitempty"`
	AttemptID      string      `json:"attemptId,omitempty"`
	Token          string      `json:"token,omitempty"`
	Attempt        uint32      `json:"attempt"`
	Version        uint64      `json:"version"`
	CreatedAt      string      `json:"createdAt"`
	LeaseExpiresAt string      `json:"leaseExpiresAt,omitempty"`
	LeaseRuns      bool        `json:"leaseRuns,omitzero"` // only in an UncertainList: the lease has not ended, so the work may still take effect
	UncertainSince string      `json:"uncertainSince,omitempty"`
	DoubtedAt      string      `json:"doubtedAt,omitempty"` // when the holder reported that it does not know whether its work took effect
	DoubtReason    string      `json:"doubtReason,omitempty"`
	TTL            string      `json:"ttl,omitempty"` // while pending: how long the outcome will be replayed
	SettledAt      string      `json:"settledAt,omitempty"`
	ExpiresAt      string      `json:"expiresAt,omitempty"`
	RetainedUntil  string      `json:"retainedUntil,omitempty"`
	KeptForever    bool        `json:"keptForever,omitzero"`   // it is never removed; while it has RetainedUntil, that depends on the policy
	Unbound        bool        `json:"unbound,omitzero"`       // in reads: the next claim may be for a different request; with status uncertain, after not_applied
	DigestVersion  uint32      `json:"digestVersion,omitzero"` // in reads: the DigestVersionHeader of its claim; 0: there was none
	Replays        uint64      `json:"replays"`
	LastReplayedAt string      `json:"lastReplayedAt,omitempty"`
	Holder         string      `json:"holder,omitempty"`  // who has claimed it; for callers that may see the token
	Probe          string      `json:"probe,omitempty"`   // URL to ask what happened to it; for callers that may see the token
	SentKey        string      `json:"sentKey,omitempty"` // while pending: the key as the caller sent it; for callers that may see the token
	Resolution     *Resolution `json:"resolution,omitempty"`
	CorrelationID  string      `json:"correlationId,omitempty"`
	Traceparent    string      `json:"traceparent,omitempty"` // the trace span in which it was claimed

	// With redriveFor.
	EffectID     string `json:"effectId,omitempty"`     // the id to send to the receiver; shown like Token
	RedriveUntil string `json:"redriveUntil,omitempty"` // the end of the window
	Redrives     uint32 `json:"redrives,omitzero"`      // earlier attempts with this id
	Redrivable   bool   `json:"redrivable,omitzero"`    // with status uncertain: a retry may still settle it
}

// Resolution says who has resolved an uncertain attempt, and why.
type Resolution struct {
	Actor          string `json:"actor"`
	Reason         string `json:"reason"`
	At             string `json:"at"`
	UncertainSince string `json:"uncertainSince,omitempty"`
}

// RecordList is one page of records in key order.
type RecordList struct {
	Records    []Record `json:"records"`
	NextCursor string   `json:"nextCursor,omitempty"`
}

// Problem is the body of every refusal, application/problem+json as in RFC 9457.
type Problem struct {
	Type          string  `json:"type"`
	Title         string  `json:"title"`
	Status        int     `json:"status"`
	Detail        string  `json:"detail,omitempty"`
	Code          Code    `json:"code"`
	Retryable     bool    `json:"retryable"`
	SafeNewKey    bool    `json:"safeNewKey"`
	Applied       Applied `json:"applied,omitempty"`
	Key           string  `json:"key,omitempty"`
	Operation     string  `json:"operation,omitempty"`
	AttemptID     string  `json:"attemptId,omitempty"` // generated for this call: repeat the call with it
	Verdict       string  `json:"verdict,omitempty"`   // with idempotency_key_expired
	Record        *Record `json:"record,omitempty"`    // only its status, attempt, version and times
	RetryAfterMs  int64   `json:"retryAfterMs,omitzero"`
	CorrelationID string  `json:"correlationId"`

	// VerdictRecordedAt is set if a refused resolve repeats a verdict that its actor has already recorded.
	VerdictRecordedAt string `json:"verdictRecordedAt,omitempty"`
}

// Policy is the policy of a namespace. In a PUT, absent members keep their values.
type Policy struct {
	Preset            *string `json:"preset,omitempty"`
	TTL               *string `json:"ttl,omitempty"`
	Retention         *string `json:"retention,omitempty"`
	Lease             *string `json:"lease,omitempty"`
	MaxLease          *string `json:"maxLease,omitempty"`
	OnLeaseExpiry     *string `json:"onLeaseExpiry,omitempty"`
	OnExpired         *string `json:"onExpired,omitempty"`
	OnDuplicate       *string `json:"onDuplicate,omitempty"`
	Redact            *bool   `json:"redact,omitzero"`
	MaxResponseBytes  *int64  `json:"maxResponseBytes,omitzero"`
	MaxRecords        *int64  `json:"maxRecords,omitzero"`
	MaxBytes          *int64  `json:"maxBytes,omitzero"`
	FingerprintWindow *string `json:"fingerprintWindow,omitempty"`
	BirthLead         *string `json:"birthLead,omitempty"`  // how far in the future a key may have been created
	Caller            *string `json:"caller,omitempty"`     // how gateways identify callers; "" if they do not
	KeepForever       *bool   `json:"keepForever,omitzero"` // keys stay after their retention; nodes leave it out while it is off
}

// Namespace is a namespace and its policy.
type Namespace struct {
	Name      string `json:"name"`
	Version   uint64 `json:"version"`
	CreatedAt string `json:"createdAt"`
	UpdatedAt string `json:"updatedAt"`
	Policy    Policy `json:"policy"`

	CallerEpoch   uint32   `json:"callerEpoch"`             // version of policy.caller
	FormerCallers []string `json:"formerCallers,omitempty"` // earlier rules that records still depend on, newest first

	HeldSince  string `json:"heldSince,omitempty"` // since then, keys that the cluster does not know are not granted
	HoldReason string `json:"holdReason,omitempty"`

	// CallerInUse says that a guard has claimed a key under the empty caller rule. It is
	// nil below feature level 3.
	CallerInUse *bool `json:"callerInUse,omitzero"`
}

// ToldOutcome is the outcome of a key that was executed without a claim of this
// cluster.
type ToldOutcome struct {
	Key       string         `json:"key"`
	Verdict   string         `json:"verdict"` // committed or failed
	Response  jsontext.Value `json:"response,omitzero"`
	ErrorCode string         `json:"errorCode,omitempty"`
}

// ToldRequest is the body of POST .../settle.
type ToldRequest struct {
	Reason   string        `json:"reason"`
	Actor    string        `json:"actor,omitempty"`
	Outcomes []ToldOutcome `json:"outcomes"`
}

// ToldAnswer says what a ToldRequest has changed.
type ToldAnswer struct {
	Recorded  int         `json:"recorded"`
	Unchanged int         `json:"unchanged"` // the same verdict was already recorded
	Refused   []ToldError `json:"refused"`
}

// ToldError is a key whose outcome was not recorded.
type ToldError struct {
	Key    string `json:"key"`
	Code   Code   `json:"code"`
	Detail string `json:"detail"`
}

// Credential is a name with a role for some namespaces. Its secrets are tokens, of
// which the cluster stores only digests.
type Credential struct {
	Name        string   `json:"name"`
	Role        string   `json:"role"` // read, write, operator or admin
	Namespaces  []string `json:"namespaces"`
	Secrets     int      `json:"secrets"` // number of valid secrets
	CreatedAt   string   `json:"createdAt"`
	OlderEndsAt string   `json:"olderEndsAt,omitempty"` // when the older of two secrets expires
	Secret      string   `json:"secret,omitempty"`      // only in the response that creates it
}

// BatchRequest is the body of POST .../batch. Each operation is the body of a single
// call with the additional member op.
type BatchRequest struct {
	Operations []jsontext.Value `json:"operations"`
}

// BatchAnswer is the response to a batch, in the order of its operations.
type BatchAnswer struct {
	Results []BatchResult `json:"results"`
}

// BatchResult is the response to one operation, the same as that to a single call: an Answer if
// Status is 2xx, otherwise a Problem.
type BatchResult struct {
	Status int            `json:"status"`
	Body   jsontext.Value `json:"body"`
}

// ClusterStatus is the response to GET /v1/cluster.
type ClusterStatus struct {
	ClusterID string       `json:"clusterId"`
	Lineage   string       `json:"lineage,omitempty"` // the id of the cluster that was first founded
	Leader    *string      `json:"leader"`
	Term      uint64       `json:"term"`
	Quorum    Quorum       `json:"quorum"`
	Nodes     []NodeStatus `json:"nodes"`
	Upgrade   Upgrade      `json:"upgrade"`
	Health    Health       `json:"health,omitzero"`

	// WritesStalled is set while the node has waited for seconds and no write was decided.
	WritesStalled string `json:"writesStalled,omitempty"`
	// ClockWait is set while the leader gives NTP time to correct the clocks of machines that have just
	// booted. WritesStalled then has the same text.
	ClockWait string `json:"clockWait,omitempty"`
	// NewKeysRefused is set while the leader refuses new keys for lack of disk space, or no
	// node has the current encryption key.
	NewKeysRefused string `json:"newKeysRefused,omitempty"`
	// Encryption is nil while no key is current and no node has one.
	Encryption *Encryption `json:"encryption,omitempty"`
	// Warnings are those of the nodes that respond.
	Warnings []Warning `json:"warnings,omitempty"`
}

// Upgrade says which feature level is active, and what the next one waits for. Features
// of a level can be used only once it is active. After that, no version that does not
// know the level can start.
type Upgrade struct {
	Active   uint32 `json:"active"`
	Possible uint32 `json:"possible"`          // the highest level that every node supports
	Held     bool   `json:"held"`              // the level rises only when a person asks for it
	RisesAt  string `json:"risesAt,omitempty"` // when it rises automatically
	Detail   string `json:"detail,omitempty"`  // what to do next
}

// Quorum says how many voters there are, and how many can fail.
type Quorum struct {
	Voters    int `json:"voters"`
	Reachable int `json:"reachable"`
	Needed    int `json:"needed"`
	CanLose   int `json:"canLose"`
}

// NodeStatus is a node as the responding node sees it. If the node cannot be reached,
// LastContactMs and Lag are -1, and ClockOffsetMs is 0.
type NodeStatus struct {
	ID            string `json:"id"`
	HTTPAddress   string `json:"httpAddress"`
	PeerAddress   string `json:"peerAddress"`
	Role          string `json:"role"` // leader, follower, learner, candidate, unreachable, invited, starting, stopping, halted or diskFull
	Voter         bool   `json:"voter"`
	LastContactMs int64  `json:"lastContactMs"`
	AppliedIndex  uint64 `json:"appliedIndex"`
	Lag           int64  `json:"lag"`
	StateHash     string `json:"stateHash,omitempty"` // 16 hexadecimal digits, at appliedIndex
	Version       string `json:"version,omitempty"`
	Level         uint32 `json:"level,omitempty"` // the highest feature level that it supports
	ClockOffsetMs int64  `json:"clockOffsetMs"`
	Drained       bool   `json:"drained,omitempty"` // it does not lead, and callers are sent to other nodes
	Detail        string `json:"detail,omitempty"`  // what it is currently doing

	CatchingUp bool `json:"catchingUp,omitzero"` // it has a vote, but is too far behind to confirm a write

	AvoidsLeading bool `json:"avoidsLeading,omitzero"` // it has the setting avoid-leading

	// Sickness says what is wrong with a node that runs, in words that follow its id.
	Sickness   string `json:"sickness,omitempty"`
	NearlyFull bool   `json:"nearlyFull,omitzero"` // its disk has too little free space for new keys

	NotCounted string `json:"notCounted,omitempty"` // why this voter does not count for Quorum.CanLose
	SafeToStop bool   `json:"safeToStop"`           // the check before a stop passes

	EncryptionKeys     KeyIDs `json:"encryptionKeys,omitempty"`    // the ids of the keys in its key file, in order
	LacksEncryptionKey bool   `json:"lacksEncryptionKey,omitzero"` // it lacks the current one, so it grants no claim

	Archive *ArchiveStatus `json:"archive,omitempty"` // nil: it has no --archive
}

// ArchiveStatus says how far a restore from one node's part of the archive would reach.
type ArchiveStatus struct {
	Index uint64 `json:"index"`           // of the last entry; 0: no base is whole yet
	Time  string `json:"time,omitempty"`  // the log time of that entry
	LagMs int64  `json:"lagMs"`           // for how long the node has had decisions that a restore would lose
	Error string `json:"error,omitempty"` // why the last segment, base or removal failed
}

// Alive reports whether the node responds and is a working member.
func (n *NodeStatus) Alive() bool {
	return n.Role == "leader" || n.Role == "follower" || n.Role == "learner" || n.Role == "candidate"
}

// Invitation allows one new node to join.
type Invitation struct {
	ID          string `json:"id"`
	PeerAddress string `json:"peerAddress"`
	Learner     bool   `json:"learner"`
	JoinToken   string `json:"joinToken,omitempty"` // only in this response; absent if the caller sent its hash
	EndsAt      string `json:"endsAt"`
}

// Check is one condition of a node's readiness, as in /readyz. Detail is a sentence for
// people. If OK is false, it says what is missing.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail,omitempty"`
}
