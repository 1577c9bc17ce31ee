package httpapi

import (
	"encoding/json/jsontext"
	"fmt"
	"math"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

type reserveBody struct {
	commonOperationFields
	Fingerprint *idem.Fingerprint `json:"fingerprint"`
	Operation   *string           `json:"operation"`
	Request     jsontext.Value    `json:"request"`
	RequestHash *string           `json:"requestHash"`
	AttemptID   *string           `json:"attemptId"`
	TTL         jsontext.Value    `json:"ttl"`
	Lease       jsontext.Value    `json:"lease"`
	Wait        jsontext.Value    `json:"wait"`
	RedriveFor  jsontext.Value    `json:"redriveFor"`

	Holder         *string           `json:"holder"`
	CredentialHash *string           `json:"credentialHash"`
	CallerEpoch    *uint64           `json:"callerEpoch"`
	FormerKeys     idem.List[string] `json:"formerKeys"`
	KeyBornMs      *uint64           `json:"keyBornMs"`
	Probe          *string           `json:"probe"`
	SentKey        *string           `json:"sentKey"`
}

type reserveBatchItem struct {
	opNameField
	reserveBody
	Deadline    *string `json:"deadline"`
	Traceparent *string `json:"traceparent"`
}

func decodeReserve(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	s := getPooledBodyStructs()
	defer s.returnToPool()
	b := &s.reserve.reserveBody
	if err := s.decode(in, &s.reserve, b); err != nil {
		return err
	}
	if err := it.initCommand(c, in, fsmpb.Op_OP_RESERVE, &b.commonOperationFields, false); err != nil {
		return err
	}

	cmd := it.cmd
	err := it.setFingerprintIfNoKey(b.Fingerprint)
	if err != nil {
		return err
	}
	if b.Operation != nil {
		if err := idem.CheckOperation(*b.Operation); err != nil {
			return err
		}
		cmd.Operation = *b.Operation
	}

	switch {
	case !isAbsentOrNull(b.Request) && b.RequestHash != nil:
		return invalidRequestError("request and requestHash are both there: send one of them")
	case b.RequestHash != nil:
		if err := idem.CheckRequestHash(*b.RequestHash); err != nil {
			return err
		}
		cmd.RequestDigest = *b.RequestHash
	case b.Request == nil:
		cmd.RequestDigest = c.srv.emptyRequestDigest
	default:
		if cmd.RequestDigest, err = idem.Digest(b.Request); err != nil {
			return err
		}
	}

	if cmd.TtlUs, err = parseTTLOrLeaseMicros("ttl", b.TTL); err != nil {
		return err
	}
	if cmd.LeaseUs, err = parseTTLOrLeaseMicros("lease", b.Lease); err != nil {
		return err
	}
	window, _, err := idem.ReadDuration("redriveFor", b.RedriveFor, idem.MinRedriveFor, idem.MaxRedriveFor)
	if err != nil {
		return err
	}
	cmd.RedriveForUs = fsm.Micros(window)

	wait, waits, err := idem.ReadDuration("wait", b.Wait, 0, MaxWait)
	switch {
	case err != nil:
		return err
	case waits && in.batch && c.batchingMode == "":
		return invalidRequestError("wait is not allowed inside a batch")
	}
	it.wait = wait

	if err := b.copyCallerIdentityToCommand(cmd); err != nil {
		return err
	}
	if lines := c.r.Header["Traceparent"]; len(lines) == 1 && idem.IsTraceparent(lines[0]) {
		cmd.Traceparent = lines[0]
	}
	if cmd.DigestVersion, err = parseDigestVersionHeader(c.r.Header); err != nil {
		return err
	}
	c.setCommandDeadline(cmd)
	if err := s.reserve.applyDeadlineAndTraceparent(c, cmd); err != nil {
		return err
	}

	if b.AttemptID == nil {
		it.generatedAttemptID = c.srv.newID()
		cmd.AttemptId = it.generatedAttemptID
		return nil
	}
	return it.setAttemptID(c, *b.AttemptID)
}

// copyCallerIdentityToCommand reads the members with which gateways and clients identify the caller.
func (b *reserveBody) copyCallerIdentityToCommand(cmd *fsm.Command) *idem.Error {
	if b.Holder != nil {
		if err := idem.CheckHolder(*b.Holder); err != nil {
			return err
		}
		cmd.Holder = *b.Holder
	}
	if b.CredentialHash != nil {
		if err := idem.CheckCredentialHash(*b.CredentialHash); err != nil {
			return err
		}
		cmd.CredentialDigest = *b.CredentialHash
	}

	if b.CallerEpoch != nil {
		if *b.CallerEpoch < 1 || *b.CallerEpoch > math.MaxUint32 {
			return invalidRequestError("callerEpoch must be the callerEpoch in GET /v1/namespaces/{ns}")
		}
		cmd.CallerEpoch = uint32(*b.CallerEpoch)
	}
	if err := setFormerIdempotencyKeys(cmd, b.FormerKeys); err != nil {
		return err
	}
	if b.KeyBornMs != nil {
		if *b.KeyBornMs >= 1<<48 {
			return invalidRequestError("keyBornMs must be milliseconds since 1970, as a UUIDv7 has them")
		}
		cmd.KeyBornUs = int64(*b.KeyBornMs) * 1000
	}

	if b.Probe != nil {
		if err := idem.CheckProbe(*b.Probe); err != nil {
			return err
		}
		cmd.Probe = *b.Probe
	}
	if b.SentKey != nil {
		cmd.SentKey = idem.ShownKey(*b.SentKey)
	}
	return nil
}

// setFingerprintIfNoKey reads the fingerprint. Only a call without any key is identified by it.
func (o *keyOperation) setFingerprintIfNoKey(f *idem.Fingerprint) (err *idem.Error) {
	switch {
	case o.key != "":
	case f == nil:
		err = &idem.Error{Code: idem.CodeKeyMissing}
	default:
		o.cmd.Fingerprint, err = f.Form()
	}
	return err
}

func setFormerIdempotencyKeys(cmd *fsm.Command, keys []string) *idem.Error {
	if len(keys) > fsm.MaxFormerKeys {
		return invalidRequestError(fmt.Sprintf("formerKeys has %d keys, at most %d are taken", len(keys), fsm.MaxFormerKeys))
	}
	for _, key := range keys {
		if err := idem.CheckKey(key); err != nil {
			return invalidRequestError("formerKeys: " + err.Detail)
		}
	}
	cmd.FormerKeys = keys
	return nil
}

// parseTTLOrLeaseMicros reads a ttl or lease, and returns 0 if there is none. The state machine
// shortens a lease to the namespace's maxLease, and the response has the result.
func parseTTLOrLeaseMicros(field string, v jsontext.Value) (int64, *idem.Error) {
	d, _, err := idem.ReadDuration(field, v, fsm.MinTTL, fsm.MaxTTL)
	return fsm.Micros(d), err
}

func emptyRequestDigest() string {
	d, _ := idem.Digest(nil) // null is always well-formed
	return d
}
