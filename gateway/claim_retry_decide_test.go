package gateway

import "testing"

func TestChooseClaimRetryStep(t *testing.T) {
	t.Parallel()
	type f = claimRetryFacts
	for _, c := range []struct {
		name  string
		facts claimRetryFacts
		want  claimRetryStep
	}{
		{"a replay", f{
			webhook: true, comparesOnlyID: true, operationIsPath: true, parsedForm: true,
			hasUntriedHash: true, hasPasswordKeys: true, hasCredentialKeys: true, hasOlderHash: true,
		}, returnResult},
		{"a run whose error looks like every refusal", f{
			ran: true, callerRuleChanged: true, otherCredentials: true, blamesCredentials: true, conflict: true,
			hasPasswordKeys: true, hasCredentialKeys: true, hasOlderHash: true,
		}, returnResult},
		{"a new caller rule", f{callerRuleChanged: true}, tryNewCallerRule},

		{"other credentials", f{otherCredentials: true, hasUntriedHash: true}, tryNextHash},
		{"cheap hashes before other salts", f{otherCredentials: true, hasUntriedHash: true, hasPasswordKeys: true}, tryNextHash},
		{"only other salts are left", f{otherCredentials: true, hasPasswordKeys: true}, addHashesWithOtherSalts},
		{"then those of older releases", f{otherCredentials: true, hasCredentialKeys: true}, addOlderHashes},
		{"one of them", f{otherCredentials: true, hasCredentialKeys: true, searchedOlderHashes: true, hasOlderHash: true}, tryOlderHash},
		{"no hash is left", f{otherCredentials: true, hasCredentialKeys: true, searchedOlderHashes: true}, returnResult},

		{"another spelling comes first", f{otherCredentials: true, hasKeysToRespell: true, hasPasswordKeys: true}, addRespelledHashes},
		{"its hash", f{otherCredentials: true, hasRespelledHash: true, hasPasswordKeys: true}, tryRespelledHash},
		{"a redrive in another spelling", f{blamesCredentials: true, hasKeysToRespell: true, hasCredentialKeys: true}, addRespelledHashes},
		{"with that hash", f{blamesCredentials: true, hasRespelledHash: true, hasCredentialKeys: true}, tryRespelledHash},
		{"no refusal needs no hash", f{hasKeysToRespell: true, hasRespelledHash: true}, returnResult},

		{"a redrive of an older attempt", f{blamesCredentials: true, hasCredentialKeys: true}, addOlderHashes},
		{"with its hash", f{blamesCredentials: true, searchedOlderHashes: true, hasOlderHash: true}, tryOlderHash},
		{"a redrive gets no other hash", f{blamesCredentials: true, hasUntriedHash: true, hasPasswordKeys: true}, returnResult},

		{"former settings come first", f{
			conflict: true, onlyOperationDiffers: true, operationIsPath: true,
			webhook: true, comparesOnlyID: true, parsedForm: true,
		}, tryFormerSettings},
		{"then the query", f{
			conflict: true, onlyOperationDiffers: true, operationIsPath: true,
			webhook: true, comparesOnlyID: true, parsedForm: true,
			triedFormerSettings: true,
		}, tryRecordedQuery},
		{"then the spelling", f{
			conflict: true, onlyOperationDiffers: true, operationIsPath: true,
			webhook: true, comparesOnlyID: true, parsedForm: true,
			triedFormerSettings: true, triedRecordedQuery: true,
		}, tryOtherSpelling},
		{"then the plain request", f{
			conflict: true, onlyOperationDiffers: true, operationIsPath: true,
			webhook: true, comparesOnlyID: true, parsedForm: true,
			triedFormerSettings: true, triedRecordedQuery: true, triedOtherSpelling: true,
		}, tryAsPlainRequest},
		{"then no body", f{conflict: true, parsedForm: true, triedFormerSettings: true}, tryWithoutBody},
		{"then the conflict stands", f{conflict: true, parsedForm: true, triedFormerSettings: true, triedWithoutBody: true}, returnResult},

		{"another body has no other spelling", f{conflict: true, operationIsPath: true, triedFormerSettings: true}, returnResult},
		{"a named operation has no other spelling", f{conflict: true, onlyOperationDiffers: true, triedFormerSettings: true}, returnResult},
		{"an unverified webhook is compared already", f{conflict: true, webhook: true, triedFormerSettings: true, triedRecordedQuery: true}, returnResult},
	} {
		if got := chooseClaimRetryStep(c.facts); got != c.want {
			t.Errorf("%s: chooseClaimRetryStep = %d, want %d", c.name, got, c.want)
		}
	}
}
