package httpapi

import (
	"encoding/json/jsontext"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// holderOperationFields are the members of every operation that the holder of a token makes.
type holderOperationFields struct {
	commonOperationFields
	Token           jsontext.Value `json:"token"`
	ExpectedVersion *uint64        `json:"expectedVersion"`
}

// initHolderCommand starts the command of an operation that requires a token.
func (o *keyOperation) initHolderCommand(c *call, in *undecodedOperation, op fsmpb.Op, m *holderOperationFields) *idem.Error {
	if err := o.initCommand(c, in, op, &m.commonOperationFields, true); err != nil {
		return err
	}
	if err := o.parseFencingToken(m.Token); err != nil {
		return err
	}
	return o.setExpectedVersion(in, m.ExpectedVersion)
}

type commitBody struct {
	holderOperationFields
	Response        jsontext.Value `json:"response"`        // null is a response; a missing member means that there is none
	ResponseOmitted bool           `json:"responseOmitted"` // there was a response, but it was too large to send
	TTL             jsontext.Value `json:"ttl"`             // replaces the ttl of the claim
}

type commitBatchItem struct {
	opNameField
	commitBody
}

func decodeCommit(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	s := getPooledBodyStructs()
	defer s.returnToPool()
	b := &s.commit.commitBody
	if err := s.decode(in, &s.commit, b); err != nil {
		return err
	}
	if err := it.initHolderCommand(c, in, fsmpb.Op_OP_COMMIT, &b.holderOperationFields); err != nil {
		return err
	}
	var err *idem.Error
	if it.cmd.TtlUs, err = parseTTLOrLeaseMicros("ttl", b.TTL); err != nil {
		return err
	}
	return it.setOutcome(c, kindCommitted, b.Response, b.ResponseOmitted)
}

type failBody struct {
	holderOperationFields
	ErrorCode       *string        `json:"errorCode"`
	Response        jsontext.Value `json:"response"`
	ResponseOmitted bool           `json:"responseOmitted"`
	TTL             jsontext.Value `json:"ttl"`
	AllAttempts     bool           `json:"allAttempts"`
}

type failBatchItem struct {
	opNameField
	failBody
}

func decodeFail(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	s := getPooledBodyStructs()
	defer s.returnToPool()
	b := &s.fail.failBody
	if err := s.decode(in, &s.fail, b); err != nil {
		return err
	}
	if err := it.initHolderCommand(c, in, fsmpb.Op_OP_FAIL, &b.holderOperationFields); err != nil {
		return err
	}
	if b.ErrorCode == nil {
		return invalidRequestError("errorCode is missing: name why it failed")
	}
	if err := idem.CheckErrorCode(*b.ErrorCode); err != nil {
		return err
	}
	it.cmd.ErrorCode, it.cmd.AllAttempts = *b.ErrorCode, b.AllAttempts
	var err *idem.Error
	if it.cmd.TtlUs, err = parseTTLOrLeaseMicros("ttl", b.TTL); err != nil {
		return err
	}
	return it.setOutcome(c, kindFailed, b.Response, b.ResponseOmitted)
}

type releaseBody struct {
	holderOperationFields
	Reason  *string `json:"reason"`
	Unbound bool    `json:"unbound"` // the next claim may be for another request
}

type releaseBatchItem struct {
	opNameField
	releaseBody
}

func decodeRelease(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	s := getPooledBodyStructs()
	defer s.returnToPool()
	b := &s.release.releaseBody
	if err := s.decode(in, &s.release, b); err != nil {
		return err
	}
	if err := it.initHolderCommand(c, in, fsmpb.Op_OP_RELEASE, &b.holderOperationFields); err != nil {
		return err
	}
	it.cmd.Unbound = b.Unbound
	return it.setReason(b.Reason)
}

// setReason reads an optional reason.
func (o *keyOperation) setReason(reason *string) *idem.Error {
	if reason == nil {
		return nil
	}
	o.cmd.Reason = *reason
	return idem.CheckReason(*reason)
}

// doubtBody is sent by a holder that has stopped and does not know whether its work
// took effect.
type doubtBody struct {
	holderOperationFields
	Reason  *string `json:"reason"`
	Unbound bool    `json:"unbound"` // after not_applied, the next claim may be for another request
}

type doubtBatchItem struct {
	opNameField
	doubtBody
}

func decodeDoubt(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	var b doubtBatchItem
	if err := unmarshalOperation(in, &b, &b.doubtBody); err != nil {
		return err
	}
	if err := it.initHolderCommand(c, in, fsmpb.Op_OP_DOUBT, &b.holderOperationFields); err != nil {
		return err
	}
	it.cmd.Unbound = b.Unbound
	return it.setReason(b.Reason)
}

type extendBody struct {
	holderOperationFields
	Lease jsontext.Value `json:"lease"` // absent: the namespace's default, as on reserve
}

type extendBatchItem struct {
	opNameField
	extendBody
}

func decodeExtend(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	s := getPooledBodyStructs()
	defer s.returnToPool()
	b := &s.extend.extendBody
	if err := s.decode(in, &s.extend, b); err != nil {
		return err
	}
	if err := it.initHolderCommand(c, in, fsmpb.Op_OP_EXTEND, &b.holderOperationFields); err != nil {
		return err
	}
	var err *idem.Error
	it.cmd.LeaseUs, err = parseTTLOrLeaseMicros("lease", b.Lease)
	return err
}

// The kinds of outcome, as they go into its digest.
const (
	kindCommitted = "committed"
	kindFailed    = "failed"
)
