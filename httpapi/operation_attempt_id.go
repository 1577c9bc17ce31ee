package httpapi

import (
	"regexp"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// zeroIDPattern matches an id that was never set, as libraries write it: only zeros, with the
// punctuation of any form of UUID or GUID, or 16 zero bytes in base64.
var zeroIDPattern = regexp.MustCompile(`^(?:(?i:urn:uuid:)?[{(]?(?:0[xX]?[-,{})]*)+|A{22}(?:==)?)$`)

// setAttemptID puts the caller's attemptId into the command. An all-zero id is the same for all
// callers that forgot to set one, so they would resume and abandon each other's claims. A generated
// id takes its place, which matches no claim, not even one that an earlier release stored under zeros.
func (o *keyOperation) setAttemptID(c *call, sent string) *idem.Error {
	if err := idem.CheckAttemptID(sent); err != nil {
		return err
	}
	o.cmd.AttemptId = sent
	if zeroIDPattern.MatchString(sent) {
		o.zeroAttemptID, o.cmd.AttemptId = sent, c.srv.newID()
	}
	return nil
}

// echoZeroAttemptID returns a grant with the attemptId that was sent, because clients refuse a
// grant that names another. It changes a copy: the node may still use res and its record.
func (o *keyOperation) echoZeroAttemptID(res *fsm.Result) *fsm.Result {
	if o.zeroAttemptID == "" || res.Outcome != fsm.OutcomeReserved {
		return res
	}
	echoed := *res
	echoed.Record = new(*res.Record)
	echoed.Record.AttemptID = o.zeroAttemptID
	return &echoed
}
