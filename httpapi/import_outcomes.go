package httpapi

import (
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"strconv"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

type importBody struct {
	auditFields
	Outcomes idem.List[importedOutcome] `json:"outcomes"`
}

type importedOutcome struct {
	Key       string         `json:"key"`
	Verdict   string         `json:"verdict"`
	Response  jsontext.Value `json:"response"` // null is a response; a missing member means that there is none
	ErrorCode *string        `json:"errorCode"`
}

// serveImport records a list of outcomes without a claim. An error in one of them does
// not affect the others.
func (c *call) serveImport() *reply {
	var body importBody
	err := c.decodeBody(&body, false)
	if err != nil {
		return c.errorReply(err)
	}
	if len(body.Outcomes) == 0 {
		return c.errorReply(invalidRequestError(fmt.Sprintf("outcomes has 0 items, 1 to %d are allowed", MaxBatchOperations)))
	}

	cmd := &fsm.Command{
		Op:            fsmpb.Op_OP_SETTLE,
		Namespace:     c.namespace,
		Credential:    c.callerCredentialName(),
		CorrelationId: c.correlationID,
	}
	if err := body.copyToCommand(cmd); err != nil {
		return c.errorReply(err)
	}

	report := idem.ToldAnswer{Refused: []idem.ToldError{}}
	for i := range body.Outcomes {
		s, err := c.prepareImportedOutcome(&body.Outcomes[i])
		if err == nil {
			cmd.Settlements = append(cmd.Settlements, s)
			continue
		}
		switch err.Code {
		case idem.CodeInvalidRequest, idem.CodeKeyInvalid, idem.CodeKeyMissing:
			_, problemType := problemTypeOfCode(err.Code)
			report.Refused = append(report.Refused, idem.ToldError{
				Key: body.Outcomes[i].Key, Code: err.Code,
				Detail: "outcomes[" + strconv.Itoa(i) + "]: " + cmp.Or(err.Detail, problemType.Detail),
			})
		default: // an error of the namespace or of this node
			return c.errorReply(err)
		}
	}
	if len(cmd.Settlements) == 0 {
		return &reply{status: http.StatusOK, outcome: "settled", body: &report}
	}

	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}

	report.Recorded = res.result.Recorded
	report.Unchanged = len(cmd.Settlements) - report.Recorded - len(res.result.Unsettled)
	for _, u := range res.result.Unsettled {
		report.Refused = append(report.Refused, idem.ToldError{Key: u.Key, Code: idem.Code(u.Code), Detail: u.Detail})
	}
	rep = res.toReply()
	rep.body = &report
	return rep
}

// prepareImportedOutcome checks an outcome and prepares its response as for a commit.
func (c *call) prepareImportedOutcome(o *importedOutcome) (*fsmpb.Settlement, *idem.Error) {
	if err := idem.CheckKey(o.Key); err != nil {
		return nil, err
	}

	it := keyOperation{cmd: &fsm.Command{Op: fsmpb.Op_OP_SETTLE, Key: o.Key}}
	kind, verdict := kindCommitted, fsmpb.Verdict_VERDICT_COMMITTED
	switch {
	case o.Verdict == "failed":
		kind, verdict = kindFailed, fsmpb.Verdict_VERDICT_FAILED
		if o.ErrorCode != nil {
			if err := idem.CheckErrorCode(*o.ErrorCode); err != nil {
				return nil, err
			}
			it.cmd.ErrorCode = *o.ErrorCode
		}
	case o.Verdict != "committed":
		return nil, invalidRequestError("verdict must be committed or failed")
	case o.ErrorCode != nil:
		return nil, invalidRequestError("errorCode is not allowed with verdict committed")
	}

	if err := it.redactEncryptAndSetResponse(c, kind, o.Response); err != nil {
		return nil, err
	}
	it.imported = &fsmpb.Settlement{Key: o.Key, Verdict: verdict}
	it.copyOutcomeToImportSettlement()
	return it.imported, nil
}

// copyOutcomeToImportSettlement copies the outcome in the command to the settlement, if there is one.
func (o *keyOperation) copyOutcomeToImportSettlement() {
	s, cmd := o.imported, o.cmd
	if s == nil {
		return
	}
	s.ErrorCode, s.OutcomeDigest, s.Redacted = cmd.ErrorCode, cmd.OutcomeDigest, cmd.Redacted
	s.Response, s.HasResponse, s.ResponseOmitted = cmd.Response, cmd.HasResponse, cmd.ResponseOmitted
	s.EncryptionKey, s.ClearSize = cmd.EncryptionKey, cmd.ClearSize
}
