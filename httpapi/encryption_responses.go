package httpapi

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// A response is encrypted when it is put into a command, and decrypted when it is shown
// (docs/security/encryption.md). Nothing between sees it in clear.

// encryptOutcome turns the digest in cmd into a keyed digest, and replaces its response and the
// redacted pointers by their ciphertext. A response that is too large to keep has only its digest.
// Without the key the call is unavailable, and never invalid: after that, clients would commit
// without the response.
func (c *call) encryptOutcome(cmd *fsm.Command, kind string) *idem.Error {
	if c.encryptionKey == 0 || cmd.ResponseOmitted && !c.keyedDigests {
		return nil
	}

	key, ok := c.srv.decrypter.keys.Key(c.encryptionKey)
	if !ok {
		return &idem.Error{
			Code: idem.CodeUnavailable, Applied: idem.AppliedNo,
			Detail: "node " + c.srv.node.ID() + " lacks the current encryption key " + c.encryptionKey.String() +
				", so it records no response: send the call to another node",
		}
	}

	if c.keyedDigests {
		cmd.OutcomeDigest = key.Digest(c.namespace, cmd.Key, cmd.OutcomeDigest)
	}
	if cmd.ResponseOmitted {
		return nil
	}

	binding := encryption.Binding{
		Namespace: c.namespace, Key: cmd.Key, Failed: kind == kindFailed,
		Token: cmd.Token, Imported: cmd.Op == fsmpb.Op_OP_SETTLE, OutcomeDigest: cmd.OutcomeDigest,
	}
	cmd.EncryptionKey, cmd.ClearSize = uint64(key.ID()), int64(len(cmd.Response))
	cmd.Response = key.Encrypt(binding, encryption.Content{Response: cmd.Response, Redacted: cmd.Redacted})
	cmd.Redacted = nil
	return nil
}

// acceptRepeatedOutcomeAfterRotation turns a refusal into the success of a repeated outcome, if the log
// has refused it only because its digest has another form than the record's: the key has changed
// since, or the record is older than keyed digests. Otherwise the refusal stands. The digest covers
// the verdict, and the log has compared the token.
func (c *call) acceptRepeatedOutcomeAfterRotation(it *keyOperation, res *fsm.Result) *fsm.Result {
	r := res.Record
	if res.Code != idem.CodeAlreadySettled || r == nil || it.plainDigest == "" {
		return res
	}
	if id, lacking := c.srv.decrypter.keys.LacksKeyOf(r.OutcomeDigest); lacking {
		refusal := *res
		refusal.Detail = "an outcome is recorded, and this node cannot tell whether it is the same: " +
			"it lacks the encryption key " + id.String()
		return &refusal
	}
	if !c.srv.decrypter.keys.SameDigest(r.OutcomeDigest, c.namespace, it.cmd.Key, it.plainDigest) {
		return res
	}
	switch it.cmd.Op {
	case fsmpb.Op_OP_COMMIT:
		return &fsm.Result{Outcome: fsm.OutcomeCommitted, Record: r}
	case fsmpb.Op_OP_FAIL:
		return &fsm.Result{Outcome: fsm.OutcomeFailed, Record: r}
	case fsmpb.Op_OP_RESOLVE:
		return &fsm.Result{Outcome: fsm.OutcomeResolved, Record: r}
	}
	return res
}

// damageLogInterval limits the log lines about damaged ciphertexts, which callers can repeat.
const damageLogInterval = time.Second

// responseDecrypter decrypts stored responses with the keys of a node.
type responseDecrypter struct {
	keys     *encryption.Keyring
	log      *slog.Logger
	loggedAt atomic.Int64 // Unix nanoseconds
}

// hasEncryptedResponse reports whether r was read with a response that must be decrypted.
func hasEncryptedResponse(r *fsm.Record) bool { return r.EncryptionKey != 0 && len(r.Response) > 0 }

// decrypt returns a copy of the encrypted r, as if its response had been stored in clear.
// The error may be shown to the caller.
func (d *responseDecrypter) decrypt(r *fsm.Record) (*fsm.Record, error) {
	id := encryption.ID(r.EncryptionKey)
	key, ok := d.keys.Key(id)
	if !ok {
		return nil, errors.New("this node lacks the encryption key " + id.String())
	}

	binding := encryption.Binding{
		Namespace:     r.Namespace,
		Key:           r.Key,
		Failed:        r.Status == fsm.Failed,
		Token:         r.Token,
		OutcomeDigest: r.OutcomeDigest,
	}
	content, err := key.Decrypt(binding, r.Response)
	if err != nil && r.Resolution != nil { // a record does not say whether it was resolved or imported
		binding.Token, binding.Imported = 0, true
		content, err = key.Decrypt(binding, r.Response)
	}
	if err != nil {
		d.logDamagedResponse(r)
		return nil, fmt.Errorf("the response does not open with its encryption key %s: %w", id, err)
	}

	plain := *r
	plain.Response, plain.Redacted = content.Response, content.Redacted
	plain.EncryptionKey, plain.ResponseSize = 0, int64(len(content.Response))
	return &plain, nil
}

func (d *responseDecrypter) logDamagedResponse(r *fsm.Record) {
	last, now := d.loggedAt.Load(), time.Now().UnixNano()
	if time.Duration(now-last).Abs() >= damageLogInterval && d.loggedAt.CompareAndSwap(last, now) {
		d.log.Error("a stored response is damaged, and is not replayed", "namespace", r.Namespace,
			"key_hash", hashKeyForLog(r.Key), "key_id", encryption.ID(r.EncryptionKey).String())
	}
}

// refuseUndecryptableReplay refuses a duplicate whose response cannot be decrypted. It must not be
// unavailable: a caller that fails open would run the work again.
func (c *call) refuseUndecryptableReplay(it *keyOperation, d *fsm.Decision, r *fsm.Record, why error) *reply {
	verdict := statusNames[r.Status]
	rep := c.stateMachineRefusalReply(it, d, &fsm.Result{
		Code: idem.CodeDuplicate, Record: r,
		Detail: "the key has an outcome (" + verdict + "), but its response cannot be replayed: " + why.Error(),
	})
	rep.body.(*problemResponse).verdict = verdict
	return rep
}
