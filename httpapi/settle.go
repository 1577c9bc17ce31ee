package httpapi

import (
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// holder are the members of every operation that the holder of a token makes.
type holder struct {
	common
	Token           jsontext.Value `json:"token"`
	ExpectedVersion *uint64        `json:"expectedVersion"`
}

// beginHolder starts the command of an operation that requires a token.
func (it *item) beginHolder(c *call, in *input, op fsmpb.Op, m *holder) *idem.Error {
	if err := it.begin(c, in, op, &m.common, true); err != nil {
		return err
	}
	if err := it.takeToken(m.Token); err != nil {
		return err
	}
	return it.takeVersion(in, m.ExpectedVersion)
}

type commitBody struct {
	holder
	Response        jsontext.Value `json:"response"`        // null is a response; a missing member means that there is none
	ResponseOmitted bool           `json:"responseOmitted"` // there was a response, but it was too large to send
	TTL             jsontext.Value `json:"ttl"`             // replaces the ttl of the claim
}

type commitItem struct {
	opMember
	commitBody
}

func decodeCommit(c *call, in *input, it *item) *idem.Error {
	s := getDecodeBuffer()
	defer s.free()
	b := &s.commit.commitBody
	if err := s.decode(in, &s.commit, b); err != nil {
		return err
	}
	if err := it.beginHolder(c, in, fsmpb.Op_OP_COMMIT, &b.holder); err != nil {
		return err
	}
	var err *idem.Error
	if it.cmd.TtlUs, err = micros("ttl", b.TTL); err != nil {
		return err
	}
	return it.takeOutcome(c, kindCommitted, b.Response, b.ResponseOmitted)
}

type failBody struct {
	holder
	ErrorCode       *string        `json:"errorCode"`
	Response        jsontext.Value `json:"response"`
	ResponseOmitted bool           `json:"responseOmitted"`
	TTL             jsontext.Value `json:"ttl"`
	AllAttempts     bool           `json:"allAttempts"`
}

type failItem struct {
	opMember
	failBody
}

func decodeFail(c *call, in *input, it *item) *idem.Error {
	s := getDecodeBuffer()
	defer s.free()
	b := &s.fail.failBody
	if err := s.decode(in, &s.fail, b); err != nil {
		return err
	}
	if err := it.beginHolder(c, in, fsmpb.Op_OP_FAIL, &b.holder); err != nil {
		return err
	}
	if b.ErrorCode == nil {
		return invalid("errorCode is missing: name why it failed")
	}
	if err := idem.CheckErrorCode(*b.ErrorCode); err != nil {
		return err
	}
	it.cmd.ErrorCode, it.cmd.AllAttempts = *b.ErrorCode, b.AllAttempts
	var err *idem.Error
	if it.cmd.TtlUs, err = micros("ttl", b.TTL); err != nil {
		return err
	}
	return it.takeOutcome(c, kindFailed, b.Response, b.ResponseOmitted)
}

type releaseBody struct {
	holder
	Reason  *string `json:"reason"`
	Unbound bool    `json:"unbound"` // the next claim may be for another request
}

type releaseItem struct {
	opMember
	releaseBody
}

func decodeRelease(c *call, in *input, it *item) *idem.Error {
	s := getDecodeBuffer()
	defer s.free()
	b := &s.release.releaseBody
	if err := s.decode(in, &s.release, b); err != nil {
		return err
	}
	if err := it.beginHolder(c, in, fsmpb.Op_OP_RELEASE, &b.holder); err != nil {
		return err
	}
	it.cmd.Unbound = b.Unbound
	return it.takeReason(b.Reason)
}

// takeReason reads an optional reason.
func (it *item) takeReason(reason *string) *idem.Error {
	if reason == nil {
		return nil
	}
	it.cmd.Reason = *reason
	return idem.CheckReason(*reason)
}

// doubtBody is sent by a holder that has stopped and does not know whether its work
// took effect.
type doubtBody struct {
	holder
	Reason *string `json:"reason"`
}

type doubtItem struct {
	opMember
	doubtBody
}

func decodeDoubt(c *call, in *input, it *item) *idem.Error {
	var b doubtItem
	if err := unmarshal(in, &b, &b.doubtBody); err != nil {
		return err
	}
	if err := it.beginHolder(c, in, fsmpb.Op_OP_DOUBT, &b.holder); err != nil {
		return err
	}
	return it.takeReason(b.Reason)
}

type extendBody struct {
	holder
	Lease jsontext.Value `json:"lease"` // absent: the namespace's default, as on reserve
}

type extendItem struct {
	opMember
	extendBody
}

func decodeExtend(c *call, in *input, it *item) *idem.Error {
	s := getDecodeBuffer()
	defer s.free()
	b := &s.extend.extendBody
	if err := s.decode(in, &s.extend, b); err != nil {
		return err
	}
	if err := it.beginHolder(c, in, fsmpb.Op_OP_EXTEND, &b.holder); err != nil {
		return err
	}
	var err *idem.Error
	it.cmd.LeaseUs, err = micros("lease", b.Lease)
	return err
}

// The kinds of outcome, as they go into its digest.
const (
	kindCommitted = "committed"
	kindFailed    = "failed"
)
