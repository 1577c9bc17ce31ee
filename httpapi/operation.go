package httpapi

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// undecodedOperation is one operation as it was sent: the body of a call, or an item of a batch,
// which has no headers of its own.
type undecodedOperation struct {
	data       []byte
	members    []idem.Member // the members of data, if it is plain
	plain      bool
	batch      bool
	keyHeader  []string // Idempotency-Key
	ifMatch    uint64
	hasIfMatch bool
}

// keyOperation is one operation in progress. If decoding fails, the members decoded so far
// remain, so that the refusal can name the key.
type keyOperation struct {
	op                 string
	cmd                *fsm.Command
	wait               time.Duration
	generatedAttemptID string // attemptId that this node generated
	zeroAttemptID      string // the all-zero attemptId that was sent; cmd has a generated one
	key                string
	correlationID      string
	plainDigest        string            // of an outcome with a response; cmd may have its keyed form
	imported           *fsmpb.Settlement // for an outcome of an import, whose fields are copies of those of cmd
}

// operationDecoder turns a undecodedOperation into a command. It checks everything that can be checked
// without the state machine, and changes nothing.
type operationDecoder func(c *call, in *undecodedOperation, it *keyOperation) *idem.Error

// operationDecoders has an entry for each operation that is allowed in a batch.
var operationDecoders = map[string]operationDecoder{
	"reserve": decodeReserve,
	"commit":  decodeCommit,
	"fail":    decodeFail,
	"release": decodeRelease,
	"extend":  decodeExtend,
	"doubt":   decodeDoubt,
	"abandon": decodeAbandon,
	"cancel":  decodeCancel,
	"resolve": decodeResolve,
	"redact":  decodeRedact,
}

// opNameField adds op to the members of a batch item. openapi.yaml gives every item a deadline and
// a traceparent too, but only reserveBatchItem takes values for them.
type opNameField struct {
	Op          *string         `json:"op"`
	Deadline    *nullOnlyMember `json:"deadline"`
	Traceparent *nullOnlyMember `json:"traceparent"`
}

// commonOperationFields are the members of every operation.
type commonOperationFields struct {
	keyFieldAliases
	CorrelationID *string         `json:"correlationId"`
	Op            *nullOnlyMember `json:"op"` // in a batch item, opNameField hides it
}

// initCommand starts the command and reads what all operations share. needsKey means that the
// operation needs a key: a fingerprint cannot replace it.
func (o *keyOperation) initCommand(
	c *call, in *undecodedOperation, op fsmpb.Op, m *commonOperationFields, needsKey bool,
) *idem.Error {
	o.cmd = c.newCommand()
	o.cmd.Op, o.cmd.Namespace = op, c.namespace
	o.correlationID = cmp.Or(o.correlationID, c.correlationID)
	if m.CorrelationID != nil {
		if err := idem.CheckCorrelationID(*m.CorrelationID); err != nil {
			return err
		}
		o.correlationID = *m.CorrelationID
	}
	o.cmd.CorrelationId = o.correlationID

	switch op {
	case fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_DOUBT, fsmpb.Op_OP_ABANDON,
		fsmpb.Op_OP_CANCEL, fsmpb.Op_OP_RESOLVE, fsmpb.Op_OP_REDACT: // audited
		o.cmd.Credential = c.callerCredentialName()
	}

	key, err := m.keyFromBodyOrHeader(in.keyHeader)
	if err != nil {
		return err
	}
	if key == "" && needsKey {
		return &idem.Error{
			Code:   idem.CodeKeyMissing,
			Detail: "key is missing: name it in the body or in the Idempotency-Key header",
		}
	}
	o.key, o.cmd.Key = key, key
	return nil
}

// parseFencingToken reads the token, which is required.
func (o *keyOperation) parseFencingToken(v jsontext.Value) *idem.Error {
	s, _, err := decodeStringField("token", v)
	if err != nil {
		return err
	}
	o.cmd.Token, err = idem.ParseToken(s)
	return err
}

// setExpectedVersion reads expectedVersion. If If-Match is also sent, the two must agree.
func (o *keyOperation) setExpectedVersion(in *undecodedOperation, expected *uint64) *idem.Error {
	o.cmd.ExpectedVersion = in.ifMatch
	if expected == nil {
		return nil
	}
	if *expected == 0 {
		return invalidRequestError("expectedVersion must be at least 1")
	}
	if in.hasIfMatch && in.ifMatch != *expected {
		return invalidRequestError("expectedVersion and the If-Match header differ: send one of them")
	}
	o.cmd.ExpectedVersion = *expected
	return nil
}

// setOutcome puts the response of a commit or fail into the command. With omitted set,
// the response was too large to send. That is a different outcome from having no
// response.
func (o *keyOperation) setOutcome(c *call, kind string, response jsontext.Value, omitted bool) *idem.Error {
	if !omitted {
		return o.redactEncryptAndSetResponse(c, kind, response)
	}
	if !isAbsentOrNull(response) {
		return invalidRequestError("responseOmitted says that response is left out, but response is there: send one of them")
	}
	o.cmd.ResponseOmitted = true
	var err *idem.Error
	o.cmd.OutcomeDigest, err = idem.OutcomeDigest(kind+", omitted", o.cmd.ErrorCode, nil, false)
	return err
}

// redactEncryptAndSetResponse puts a response into the command. It is redacted if the namespace asks
// for that, its digest covers all of it, and it is left out if it is larger than the
// namespace allows, so that it reaches no log. White space between tokens is removed; everything else
// stays as sent. Last, it is encrypted if encryption is on.
func (o *keyOperation) redactEncryptAndSetResponse(c *call, kind string, response jsontext.Value) *idem.Error {
	present, digested := response != nil, response
	if present {
		c.responses = append(c.responses, responseAsSubmitted{o, kind, response})
		err := c.loadPolicyForResponses()
		if err != nil {
			return err
		}
		maybeSecret := false
		if c.policy.Redact {
			digested, maybeSecret, err = idem.RedactForDigest(response)
		}
		if maybeSecret {
			response, o.cmd.Redacted, err = idem.Redact(response)
		}
		if err != nil {
			return err
		}
	}

	var err *idem.Error
	if o.cmd.OutcomeDigest, err = idem.OutcomeDigest(kind, o.cmd.ErrorCode, digested, present); err != nil {
		return err
	}
	if !present {
		return nil
	}

	response = response.Clone() // the command must not refer to the pooled body
	if !idem.PlainCompact(response) {
		if err := response.Compact(); err != nil {
			return invalidRequestError("response is not well-formed JSON")
		}
	}

	o.cmd.HasResponse, o.plainDigest = true, o.cmd.OutcomeDigest
	if int64(len(response)) > c.policy.MaxResponseBytes {
		o.cmd.ResponseOmitted, o.cmd.Redacted = true, nil
	} else {
		o.cmd.Response = response
	}
	return c.encryptOutcome(o.cmd, kind)
}

// loadPolicyForResponses reads how the call's namespace treats responses, once. If this node
// does not know the namespace yet, it asks for the latest state: a guess would either lose a
// response or store a secret.
func (c *call) loadPolicyForResponses() *idem.Error {
	if c.policy != nil {
		return nil
	}
	var ns *fsm.Namespace
	var missing *idem.Error
	readPolicy := func(m *fsm.Machine, _ fsm.Moment) {
		ns, missing = lookUpNamespace(m, c.namespace)
		c.encryptionKey = encryption.ID(m.CurrentEncryptionKey())
		c.keyedDigests = m.Level() >= fsm.KeyedDigestLevel
	}
	if _, _, err := c.readStateMachine(fsm.ReadOptions{}, readPolicy); err != nil {
		return err
	}
	if missing != nil {
		if _, _, err := c.readStateMachine(fsm.ReadOptions{Strong: true}, readPolicy); err != nil {
			return err
		}
	}
	if missing != nil {
		return missing
	}
	c.policy = &ns.Policy
	return nil
}

// serveSingleOperation serves one operation that was not sent in a batch.
func (c *call) serveSingleOperation(op string, decode operationDecoder) *reply {
	b, err := c.readBody(false)
	defer b.returnToPool()
	if err != nil {
		return c.errorReply(err)
	}

	in := undecodedOperation{data: b.data, keyHeader: c.r.Header["Idempotency-Key"]}
	b.members, in.plain = idem.PlainMembers(b.members, b.data)
	in.members = b.members
	if in.ifMatch, err = parseIfMatchVersion(c.r.Header); err != nil {
		return c.errorReply(err)
	}
	in.hasIfMatch = in.ifMatch != 0
	if in.hasIfMatch && (op == "reserve" || op == "abandon" || op == "cancel" || op == "redact") {
		return c.errorReply(invalidRequestError("If-Match header is not allowed with " + op))
	}

	it := keyOperation{op: op}
	if err := decode(c, &in, &it); err != nil {
		if it.correlationID != "" {
			c.correlationID = it.correlationID
		}
		c.key = it.key
		return c.operationErrorReply(&it, err)
	}
	c.correlationID, c.key = it.correlationID, it.key

	if it.wait > 0 && b.reservedBytes > 0 { // a call that waits for another attempt must not keep others out
		b.releaseMemoryBudget()
		*b, in = requestBody{}, undecodedOperation{}
	}

	ctx := c.newDeadlineContext(it.wait, !isReserveOrCancel(op))
	defer ctx.cancel()
	d, fault := c.proposeOne(ctx, it.cmd, it.wait)
	if fault != nil {
		if it.wait > 0 && errors.Is(ctx.Err(), context.Canceled) {
			c.waitedForHolder = it.wait // at most: the caller has disconnected, and no decision says how long it waited
		}
		return c.operationErrorReply(&it, c.toAPIError(fault))
	}

	c.waitedForHolder = d.Parked
	if len(d.Results) != 1 {
		return c.operationErrorReply(&it, c.logInternalError("node gave %d results to 1 command", len(d.Results)))
	}
	return c.replyForResult(&it, d, &d.Results[0])
}

// isReserveOrCancel reports whether op starts or forbids a run. Such an operation ends with its
// caller, so that it does not take effect for someone who has already gone. The others record
// something that has already happened.
func isReserveOrCancel(op string) bool { return op == "reserve" || op == "cancel" }
