package gateway

// claimRetryFacts is everything that decides what claim.claimAndRunWithRetries does after a try.
type claimRetryFacts struct {
	ran bool // the request was executed, so an error is that of the run or of its settlement

	// Why the cluster has refused the try.
	callerRuleChanged    bool
	otherCredentials     bool // the outcome is for a caller with other credentials
	blamesCredentials    bool // see isCredentialMismatchError
	conflict             bool // the key's record is for another request
	onlyOperationDiffers bool // a conflict in which the digests of the requests agree

	// The route and the request.
	webhook         bool // not after tryAsPlainRequest
	comparesOnlyID  bool // see claim.comparesOnlyID
	operationIsPath bool // the route names no operation, so the method and path stand for it
	parsedForm      bool // an outer handler has parsed the body

	// What is left to try.
	hasUntriedHash    bool
	hasKeysToRespell  bool
	hasRespelledHash  bool
	hasPasswordKeys   bool
	hasCredentialKeys bool
	hasOlderHash      bool

	// What has been tried.
	searchedOlderHashes bool
	triedFormerSettings bool
	triedRecordedQuery  bool // for this refusal
	triedOtherSpelling  bool
	triedWithoutBody    bool
}

// claimRetryStep is what claim.claimAndRunWithRetries does after a try. claim.prepareRetry carries it out.
type claimRetryStep int

const (
	returnResult claimRetryStep = iota
	addRespelledHashes
	addHashesWithOtherSalts
	addOlderHashes
	tryFormerSettings
	tryNewCallerRule
	tryNextHash
	tryRespelledHash
	tryOlderHash
	tryRecordedQuery
	tryOtherSpelling
	tryAsPlainRequest
	tryWithoutBody
)

// chooseClaimRetryStep returns what follows a try. It is pure, and the first row that fits applies.
// The comment above a row names the release or setting that needs it.
//
// Most rows change the digest, the credential hash or the key of the call, so they decide whether
// two requests are the same. A new row must offer only forms that this very request may have had.
// One search has no row, because no refusal prompts it: claim.adoptOlderFormOfUnboundKey.
func chooseClaimRetryStep(f claimRetryFacts) claimRetryStep {
	switch {
	// An error of the run can look like any refusal below, and a retry would run the request again.
	case f.ran:
		return returnResult

	// A credential hash covers the key as it was sent, and the record may have another spelling of it.
	// A redrive too needs the hash of the earlier attempt.
	case (f.otherCredentials || f.blamesCredentials) && f.hasKeysToRespell:
		return addRespelledHashes
	case (f.otherCredentials || f.blamesCredentials) && f.hasRespelledHash:
		return tryRespelledHash

	// Preview 2 salted a password with the first namespace in which it met it. These hashes are
	// slow to compute, so they come last.
	case f.otherCredentials && !f.hasUntriedHash && f.hasPasswordKeys:
		return addHashesWithOtherSalts

	// 0.9.0 left the method and the wildcards out of an operation's digest, and by default the Host.
	// Or the route's ignore or operation has changed since the record was made (former-ignore,
	// former-operations), or a forged webhook has left the key released.
	case f.conflict && !f.triedFormerSettings:
		return tryFormerSettings

	// The namespace's caller rule has changed since the key was formed.
	case f.callerRuleChanged:
		return tryNewCallerRule

	// An outcome is shown to the caller who could see it when it was recorded: under a former
	// caller rule, or by a guard that reads the caller in another way.
	case f.otherCredentials && f.hasUntriedHash:
		return tryNextHash

	// 0.9.0 compared only the cookies whose names look like credentials, and 0.1.0 left the signer out.
	// A redrive too needs the hash of the earlier attempt.
	case (f.otherCredentials || f.blamesCredentials) && f.hasCredentialKeys && !f.searchedOlderHashes:
		return addOlderHashes
	case (f.otherCredentials || f.blamesCredentials) && f.hasOlderHash:
		return tryOlderHash

	// 0.9.0 left a webhook's app out of its operation.
	// Or the webhook's ignore-query has gained a parameter, or a delivery with another query has
	// left the key released.
	case f.conflict && f.webhook && !f.triedRecordedQuery:
		return tryRecordedQuery

	// The route has no operation, and the first request escaped the path in another way, or
	// differed in the final slash.
	case f.onlyOperationDiffers && f.operationIsPath && !f.triedOtherSpelling:
		return tryOtherSpelling

	// The record may be from before the route had its webhook preset.
	case f.conflict && f.comparesOnlyID:
		return tryAsPlainRequest

	// The middleware of Preview 2 left a parsed form out of the digest.
	case f.conflict && f.parsedForm && !f.triedWithoutBody:
		return tryWithoutBody
	}
	return returnResult
}
