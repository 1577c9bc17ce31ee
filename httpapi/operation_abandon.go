package httpapi

import (
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// abandonBody is sent by a caller whose reserve got no decision, and who will not run the work.
type abandonBody struct {
	commonOperationFields
	Fingerprint *idem.Fingerprint `json:"fingerprint"`
	FormerKeys  idem.List[string] `json:"formerKeys"`
	AttemptID   *string           `json:"attemptId"`
	Generation  *uint64           `json:"generation"`
}

type abandonBatchItem struct {
	opNameField
	abandonBody
}

func decodeAbandon(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	var b abandonBatchItem
	if err := unmarshalOperation(in, &b, &b.abandonBody); err != nil {
		return err
	}
	if err := it.initCommand(c, in, fsmpb.Op_OP_ABANDON, &b.commonOperationFields, false); err != nil {
		return err
	}
	if err := it.setFingerprintIfNoKey(b.Fingerprint); err != nil {
		return err
	}
	if b.AttemptID == nil {
		return invalidRequestError("attemptId is missing: name the attempt whose reserve got no decision")
	}
	if err := it.setAttemptID(c, *b.AttemptID); err != nil {
		return err
	}
	if b.Generation != nil {
		it.cmd.Generation = *b.Generation
	}
	return setFormerIdempotencyKeys(it.cmd, b.FormerKeys)
}

// abandonNoClaimResponse is the body of an abandon that found no claim. It has no record, because any record
// is another attempt's.
type abandonNoClaimResponse struct{}

func (abandonNoClaimResponse) writeJSON(e *jsonEncoder) { e.writeRaw(`{"outcome":"unclaimed"}`) }
