package httpapi

import (
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// abandonBody is sent by a caller whose reserve got no decision, and who will not run the work.
type abandonBody struct {
	common
	Fingerprint *idem.Fingerprint `json:"fingerprint"`
	FormerKeys  idem.List[string] `json:"formerKeys"`
	AttemptID   *string           `json:"attemptId"`
	Generation  *uint64           `json:"generation"`
}

type abandonItem struct {
	opMember
	abandonBody
}

func decodeAbandon(c *call, in *input, it *item) *idem.Error {
	var b abandonItem
	if err := unmarshal(in, &b, &b.abandonBody); err != nil {
		return err
	}
	if err := it.begin(c, in, fsmpb.Op_OP_ABANDON, &b.common, false); err != nil {
		return err
	}
	if err := it.takeFingerprint(b.Fingerprint); err != nil {
		return err
	}
	if b.AttemptID == nil {
		return invalid("attemptId is missing: name the attempt whose reserve got no decision")
	}
	if err := idem.CheckAttemptID(*b.AttemptID); err != nil {
		return err
	}
	it.cmd.AttemptId = *b.AttemptID
	if b.Generation != nil {
		it.cmd.Generation = *b.Generation
	}
	return takeFormerKeys(it.cmd, b.FormerKeys)
}

// unclaimed is the body of an abandon that found no claim. It has no record, because any record
// is another attempt's.
type unclaimed struct{}

func (unclaimed) write(e *encoder) { e.raw(`{"outcome":"unclaimed"}`) }
