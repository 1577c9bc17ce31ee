package httpapi

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// input is one operation as it was sent: the body of a call, or an item of a batch,
// which has no headers of its own.
type input struct {
	data       []byte
	members    []idem.Member // the members of data, if it is plain
	plain      bool
	batch      bool
	header     []string // Idempotency-Key
	ifMatch    uint64
	hasIfMatch bool
}

// item is one operation in progress. If decoding fails, the members decoded so far
// remain, so that the refusal can name the key.
type item struct {
	op          string
	cmd         *fsm.Command
	wait        time.Duration
	made        string // attemptId that this node generated
	key         string
	correlation string
	plainDigest string            // of an outcome with a response; cmd may have its keyed form
	imported    *fsmpb.Settlement // for an outcome of an import, whose fields are copies of those of cmd
}

// decoder turns an input into a command. It checks everything that can be checked
// without the state machine, and changes nothing.
type decoder func(c *call, in *input, it *item) *idem.Error

// decoders has an entry for each operation that is allowed in a batch.
var decoders = map[string]decoder{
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

// opMember adds op to the members of a batch item. In a single call, op is an unknown
// member.
type opMember struct {
	Op *string `json:"op"`
}

// common are the members of every operation.
type common struct {
	keyMembers
	CorrelationID *string `json:"correlationId"`
}

// begin starts the command and reads what all operations share. required means that the
// operation needs a key: a fingerprint cannot replace it.
func (it *item) begin(c *call, in *input, op fsmpb.Op, m *common, required bool) *idem.Error {
	it.cmd = c.newCommand()
	it.cmd.Op, it.cmd.Namespace = op, c.namespace
	it.correlation = cmp.Or(it.correlation, c.correlation)
	if m.CorrelationID != nil {
		if err := idem.CheckCorrelationID(*m.CorrelationID); err != nil {
			return err
		}
		it.correlation = *m.CorrelationID
	}
	it.cmd.CorrelationId = it.correlation
	switch op {
	case fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_DOUBT, fsmpb.Op_OP_ABANDON, fsmpb.Op_OP_CANCEL, fsmpb.Op_OP_RESOLVE, fsmpb.Op_OP_REDACT: // audited
		it.cmd.Credential = c.credential()
	}
	key, err := m.resolve(in.header)
	if err != nil {
		return err
	}
	if key == "" && required {
		return &idem.Error{Code: idem.CodeKeyMissing, Detail: "key is missing: name it in the body or in the Idempotency-Key header"}
	}
	it.key, it.cmd.Key = key, key
	return nil
}

// takeToken reads the token, which is required.
func (it *item) takeToken(v jsontext.Value) *idem.Error {
	s, _, err := stringMember("token", v)
	if err != nil {
		return err
	}
	it.cmd.Token, err = idem.ParseToken(s)
	return err
}

// takeVersion reads expectedVersion. If If-Match is also sent, the two must agree.
func (it *item) takeVersion(in *input, expected *uint64) *idem.Error {
	it.cmd.ExpectedVersion = in.ifMatch
	if expected == nil {
		return nil
	}
	if *expected == 0 {
		return invalid("expectedVersion must be at least 1")
	}
	if in.hasIfMatch && in.ifMatch != *expected {
		return invalid("expectedVersion and the If-Match header differ: send one of them")
	}
	it.cmd.ExpectedVersion = *expected
	return nil
}

// takeOutcome puts the response of a commit or fail into the command. With omitted set,
// the response was too large to send. That is a different outcome from having no
// response.
func (it *item) takeOutcome(c *call, kind string, response jsontext.Value, omitted bool) *idem.Error {
	if !omitted {
		return it.takeResponse(c, kind, response)
	}
	if response != nil {
		return invalid("responseOmitted says that response is left out, but response is there: send one of them")
	}
	it.cmd.ResponseOmitted = true
	var err *idem.Error
	it.cmd.OutcomeDigest, err = idem.OutcomeDigest(kind+", omitted", it.cmd.ErrorCode, nil, false)
	return err
}

// takeResponse puts a response into the command. It is redacted if the namespace asks
// for that, its digest covers all of it, and it is left out if it is larger than any
// namespace allows. White space between tokens is removed; everything else stays as
// sent. Last, it is encrypted if encryption is on.
func (it *item) takeResponse(c *call, kind string, response jsontext.Value) *idem.Error {
	present := response != nil
	if present {
		c.responses = append(c.responses, sentResponse{it, kind, response})
		redact, err := c.redacts()
		if err != nil {
			return err
		}
		if redact {
			if response, it.cmd.Redacted, err = idem.Redact(response); err != nil {
				return err
			}
		}
	}
	var err *idem.Error
	if it.cmd.OutcomeDigest, err = idem.OutcomeDigest(kind, it.cmd.ErrorCode, response, present); err != nil {
		return err
	}
	if !present {
		return nil
	}
	response = response.Clone() // the command must not refer to the pooled body
	if !idem.PlainCompact(response) {
		if err := response.Compact(); err != nil {
			return invalid("response is not well-formed JSON")
		}
	}
	it.cmd.HasResponse, it.plainDigest = true, it.cmd.OutcomeDigest
	if len(response) > fsm.MaxResponseBytes {
		it.cmd.ResponseOmitted, it.cmd.Redacted = true, nil
	} else {
		it.cmd.Response = response
	}
	return c.protect(it.cmd, kind)
}

// redacts reports whether the call's namespace redacts responses. If this node does not
// know the namespace yet, it asks for the latest state: a guess would either lose a
// response or store a secret.
func (c *call) redacts() (bool, *idem.Error) {
	if c.redact != nil {
		return *c.redact, nil
	}
	var ns *fsm.Namespace
	var missing *idem.Error
	look := func(m *fsm.Machine, _ fsm.Moment) {
		ns, missing = namespaceError(m, c.namespace)
		c.encryptionKey = encryption.ID(m.CurrentEncryptionKey())
		c.keyedDigests = m.Level() >= fsm.KeyedDigestLevel
	}
	if _, _, err := c.read(fsm.ReadOptions{}, look); err != nil {
		return false, err
	}
	if missing != nil {
		if _, _, err := c.read(fsm.ReadOptions{Strong: true}, look); err != nil {
			return false, err
		}
	}
	if missing != nil {
		return false, missing
	}
	c.redact = &ns.Policy.Redact
	return *c.redact, nil
}

// serveSingle answers one operation that was not sent in a batch.
func (c *call) serveSingle(op string, decode decoder) *reply {
	b, err := c.body(false)
	defer b.free()
	if err != nil {
		return c.refuse(err)
	}
	in := input{data: b.data, header: c.r.Header["Idempotency-Key"]}
	b.members, in.plain = idem.PlainMembers(b.members, b.data)
	in.members = b.members
	if in.ifMatch, err = versionHeader(c.r.Header); err != nil {
		return c.refuse(err)
	}
	in.hasIfMatch = in.ifMatch != 0
	if in.hasIfMatch && (op == "reserve" || op == "abandon" || op == "cancel" || op == "redact") {
		return c.refuse(invalid("If-Match header is not allowed with " + op))
	}
	it := item{op: op}
	if err := decode(c, &in, &it); err != nil {
		if it.correlation != "" {
			c.correlation = it.correlation
		}
		c.key = it.key
		return c.refuseItem(&it, err)
	}
	c.correlation, c.key = it.correlation, it.key
	if it.wait > 0 && b.counted > 0 { // a call that is parked must not keep others out
		b.release()
		*b, in = body{}, input{}
	}
	ctx := c.context(it.wait, !tokenless(op))
	defer ctx.end()
	d, fault := c.proposeOne(ctx, it.cmd, it.wait)
	if fault != nil {
		if it.wait > 0 && errors.Is(ctx.Err(), context.Canceled) {
			c.parked = it.wait // at most: the caller has disconnected, and no decision says how long it waited
		}
		return c.refuseItem(&it, c.asError(fault))
	}
	c.parked = d.Parked
	if len(d.Results) != 1 {
		return c.refuseItem(&it, c.fault("node gave %d results to 1 command", len(d.Results)))
	}
	return c.answer(&it, d, &d.Results[0])
}

// tokenless reports whether op starts or forbids an execution. Such an operation ends
// with its caller, so that it does not take effect for someone who has already gone.
// The others record something that has already happened.
func tokenless(op string) bool { return op == "reserve" || op == "cancel" }
