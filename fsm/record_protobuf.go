package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/onced/onced/fsm/fsmpb"
)

// Records are nearly all of a snapshot, so their frames are encoded and decoded
// without the reflection of the protobuf package. The bytes are the same
// (fsm.proto, message Record), and it is several times faster. Responses have
// frames of their own.

// appendRecordProtobuf appends r, as protobuf's deterministic encoding of
// recordToProto's message does.
func appendRecordProtobuf(b []byte, r *Record) []byte {
	b = appendTextField(b, 1, r.Namespace)
	b = appendTextField(b, 2, r.Key)
	b = appendTextField(b, 3, r.Operation)
	b = appendTextField(b, 4, r.RequestDigest)
	b = appendUintField(b, 5, uint64(r.Status))
	b = appendTextField(b, 6, r.AttemptID)
	b = appendFixed64Field(b, 7, r.Token)
	b = appendUintField(b, 8, uint64(r.Attempt))
	b = appendUintField(b, 9, r.Version)

	b = appendUintField(b, 10, uint64(r.CreatedAt))
	b = appendUintField(b, 11, uint64(r.ClaimedAt))
	b = appendUintField(b, 12, uint64(r.LeaseExpiresAt))
	b = appendUintField(b, 13, uint64(r.SettledAt))
	b = appendUintField(b, 14, uint64(r.ExpiresAt))
	b = appendUintField(b, 15, uint64(r.RetainedUntil))
	b = appendUintField(b, 16, uint64(Micros(r.TTL)))
	b = appendUintField(b, 17, uint64(Micros(r.Retention)))
	b = appendBoolField(b, 18, r.RerunOnLeaseExpiry)
	b = appendBoolField(b, 19, r.RerunOnExpired)

	b = appendBoolField(b, 21, r.HasResponse)
	b = appendBoolField(b, 22, r.ResponseOmitted)
	b = appendUintField(b, 23, uint64(r.ResponseSize))
	for _, p := range r.Redacted {
		b = protowire.AppendTag(b, 24, protowire.BytesType)
		b = protowire.AppendString(b, p)
	}
	b = appendTextField(b, 25, r.ErrorCode)
	b = appendTextField(b, 26, r.OutcomeDigest)
	b = appendUintField(b, 27, r.Replays)
	b = appendUintField(b, 28, uint64(r.LastReplayedAt))
	b = appendTextField(b, 29, r.CorrelationID)

	if p := r.Previous; p != nil {
		var buf [128]byte
		q := appendUintField(buf[:0], 1, uint64(p.Attempt))
		q = appendTextField(q, 2, p.Ended)
		q = appendUintField(q, 3, uint64(p.ClaimedAt))
		q = appendUintField(q, 4, uint64(p.LeaseExpiresAt))
		q = appendTextField(q, 5, p.CorrelationID)
		b = appendBytesField(b, 30, q)
	}

	b = appendTextField(b, 31, r.Fingerprint)
	b = appendBoolField(b, 32, r.NotApplied)
	b = appendUintField(b, 33, uint64(r.LeaseEnd))
	b = appendUintField(b, 34, uint64(r.DoubtedAt))
	b = appendUintField(b, 35, uint64(r.DoubtedLease))
	b = appendTextField(b, 36, r.DoubtReason)
	if len(r.Spent) > 0 {
		var buf [8 * maxSpentAttempts]byte
		spent := buf[:0]
		for _, d := range r.Spent {
			spent = protowire.AppendFixed64(spent, d)
		}
		b = appendBytesField(b, 37, spent)
	}

	b = appendTextField(b, 38, r.Holder)
	b = appendTextField(b, 39, r.CredentialDigest)
	b = appendUintField(b, 40, uint64(r.KeyBorn))
	b = appendBoolField(b, 41, r.Unbound)
	b = appendUintField(b, 42, uint64(r.CallerEpoch))
	if s := r.Resolution; s != nil {
		part := appendTextField(nil, 1, s.Actor)
		part = appendTextField(part, 2, s.Reason)
		part = appendUintField(part, 3, uint64(s.At))
		b = appendBytesField(b, 43, appendUintField(part, 4, uint64(s.UncertainSince)))
	}
	b = appendFixed64Field(b, 44, r.ResponseHash)

	b = appendTextField(b, 60, r.Probe)
	b = appendTextField(b, 61, r.Traceparent)
	if r.Effect != nil {
		b = appendBytesField(b, 70, mustMarshal(effectToProto(r.Effect)))
	}
	b = appendFixed64Field(b, 100, r.EncryptionKey)
	b = appendTextField(b, 110, r.SentKey)
	b = appendBoolField(b, 120, r.Kept)
	b = appendUintField(b, 130, uint64(r.DigestVersion))
	b = appendBoolField(b, 131, r.UnbindIfNotApplied)
	return appendBoolField(b, 132, r.Erased)
}

// parseRecordProtobuf parses what appendRecordProtobuf wrote. It refuses unknown fields.
func parseRecordProtobuf(b []byte, r *Record) error {
	*r = Record{}
	f := protoFieldReader{b: b, text: string(b)}
	for f.next() {
		switch f.n {
		case 1:
			r.Namespace = f.string()
		case 2:
			r.Key = f.string()
		case 3:
			r.Operation = f.string()
		case 4:
			r.RequestDigest = f.string()
		case 5:
			r.Status = Status(f.varint())
		case 6:
			r.AttemptID = f.string()
		case 7:
			r.Token = f.fixed64()
		case 8:
			r.Attempt = uint32(f.varint())
		case 9:
			r.Version = f.varint()
		case 10:
			r.CreatedAt = Time(f.varint())
		case 11:
			r.ClaimedAt = Time(f.varint())
		case 12:
			r.LeaseExpiresAt = Time(f.varint())
		case 13:
			r.SettledAt = Time(f.varint())
		case 14:
			r.ExpiresAt = Time(f.varint())
		case 15:
			r.RetainedUntil = Time(f.varint())
		case 16:
			r.TTL = Duration(int64(f.varint()))
		case 17:
			r.Retention = Duration(int64(f.varint()))
		case 18:
			r.RerunOnLeaseExpiry = f.bool()
		case 19:
			r.RerunOnExpired = f.bool()
		case 21:
			r.HasResponse = f.bool()
		case 22:
			r.ResponseOmitted = f.bool()
		case 23:
			r.ResponseSize = int64(f.varint())
		case 24:
			r.Redacted = append(r.Redacted, f.string())
		case 25:
			r.ErrorCode = f.string()
		case 26:
			r.OutcomeDigest = f.string()
		case 27:
			r.Replays = f.varint()
		case 28:
			r.LastReplayedAt = Time(f.varint())
		case 29:
			r.CorrelationID = f.string()
		case 30:
			if r.Previous != nil {
				f.failUnknownField()
			}
			p := readMessageField[fsmpb.PreviousAttempt](&f, nil)
			if hasUnknownFields(p) {
				f.failUnknownField()
			}
			r.Previous = previousAttemptFromProto(p)
		case 31:
			r.Fingerprint = f.string()
		case 32:
			r.NotApplied = f.bool()
		default:
			readHighNumberedRecordField(&f, r)
		}
	}
	return f.err
}

// readHighNumberedRecordField parses the fields with higher numbers.
func readHighNumberedRecordField(f *protoFieldReader, r *Record) {
	switch f.n {
	case 33:
		r.LeaseEnd = LeaseTime(f.varint())
	case 34:
		r.DoubtedAt = Time(f.varint())
	case 35:
		r.DoubtedLease = LeaseTime(f.varint())
	case 36:
		r.DoubtReason = f.string()
	case 37:
		for b := f.bytes(); f.err == nil && len(b) > 0; {
			d, n := protowire.ConsumeFixed64(b)
			if n < 0 || len(r.Spent) == maxSpentAttempts {
				f.failUnknownField()
				return
			}
			r.Spent, b = append(r.Spent, d), b[n:]
		}
	case 38:
		r.Holder = f.string()
	case 39:
		r.CredentialDigest = f.string()
	case 40:
		r.KeyBorn = Time(f.varint())
	case 41:
		r.Unbound = f.bool()
	case 42:
		r.CallerEpoch = uint32(f.varint())
	case 43:
		if r.Resolution != nil {
			f.failUnknownField()
		}
		p := readMessageField[fsmpb.Resolution](f, nil)
		if hasUnknownFields(p) {
			f.failUnknownField()
		}
		r.Resolution = resolutionFromProto(p)
	case 44:
		r.ResponseHash = f.fixed64()
	case 60:
		r.Probe = f.string()
	case 61:
		r.Traceparent = f.string()
	case 70:
		p := readMessageField[fsmpb.Effect](f, nil)
		if r.Effect != nil || hasUnknownFields(p) {
			f.failUnknownField()
		}
		r.Effect = effectFromProto(p)
	case 100:
		r.EncryptionKey = f.fixed64()
	case 110:
		r.SentKey = f.string()
	case 120:
		r.Kept = f.bool()
	case 130:
		r.DigestVersion = uint32(f.varint())
	case 131:
		r.UnbindIfNotApplied = f.bool()
	case 132:
		r.Erased = f.bool()
	default:
		f.failUnknownField()
	}
}

// recordToProto sets every field of p.
func recordToProto(p *fsmpb.Record, r *Record) {
	p.Namespace = r.Namespace
	p.Key = r.Key
	p.Operation = r.Operation
	p.RequestDigest = r.RequestDigest
	p.Status = r.Status
	p.AttemptId = r.AttemptID
	p.Token = r.Token
	p.Attempt = r.Attempt
	p.Version = r.Version

	p.CreatedAtUs = int64(r.CreatedAt)
	p.ClaimedAtUs = int64(r.ClaimedAt)
	p.LeaseExpiresAtUs = int64(r.LeaseExpiresAt)
	p.SettledAtUs = int64(r.SettledAt)
	p.ExpiresAtUs = int64(r.ExpiresAt)
	p.RetainedUntilUs = int64(r.RetainedUntil)
	p.TtlUs = Micros(r.TTL)
	p.RetentionUs = Micros(r.Retention)
	p.RerunOnLeaseExpiry = r.RerunOnLeaseExpiry
	p.RerunOnExpired = r.RerunOnExpired

	p.Response = r.Response
	p.HasResponse = r.HasResponse
	p.ResponseOmitted = r.ResponseOmitted
	p.ResponseSize = r.ResponseSize
	p.ResponseHash = r.ResponseHash
	p.EncryptionKey = r.EncryptionKey
	p.Redacted = r.Redacted
	p.ErrorCode = r.ErrorCode
	p.OutcomeDigest = r.OutcomeDigest
	p.Replays = r.Replays
	p.LastReplayedAtUs = int64(r.LastReplayedAt)
	p.CorrelationId = r.CorrelationID

	p.Previous = nil
	if q := r.Previous; q != nil {
		p.Previous = &fsmpb.PreviousAttempt{
			Attempt: q.Attempt, Ended: q.Ended, ClaimedAtUs: int64(q.ClaimedAt),
			LeaseExpiresAtUs: int64(q.LeaseExpiresAt), CorrelationId: q.CorrelationID,
		}
	}

	p.Fingerprint = r.Fingerprint
	p.NotApplied = r.NotApplied
	p.LeaseEndUs = int64(r.LeaseEnd)
	p.DoubtedAtUs = int64(r.DoubtedAt)
	p.DoubtedLeaseUs = int64(r.DoubtedLease)
	p.DoubtReason = r.DoubtReason
	p.Spent = r.Spent
	p.Holder = r.Holder
	p.Probe = r.Probe
	p.SentKey = r.SentKey
	p.DigestVersion = r.DigestVersion
	p.UnbindIfNotApplied = r.UnbindIfNotApplied
	p.Erased = r.Erased
	p.Kept = r.Kept
	p.Traceparent = r.Traceparent
	p.CredentialDigest = r.CredentialDigest
	p.KeyBornUs = int64(r.KeyBorn)
	p.Unbound = r.Unbound
	p.CallerEpoch = r.CallerEpoch

	p.Effect = effectToProto(r.Effect)
	p.Resolution = nil
	if s := r.Resolution; s != nil {
		p.Resolution = &fsmpb.Resolution{
			Actor:            s.Actor,
			Reason:           s.Reason,
			AtUs:             int64(s.At),
			UncertainSinceUs: int64(s.UncertainSince),
		}
	}
}

func recordFromProto(p *fsmpb.Record) *Record {
	r := &Record{
		Namespace:          p.Namespace,
		Key:                p.Key,
		Operation:          p.Operation,
		RequestDigest:      p.RequestDigest,
		Status:             p.Status,
		AttemptID:          p.AttemptId,
		Token:              p.Token,
		Attempt:            p.Attempt,
		Version:            p.Version,
		CreatedAt:          Time(p.CreatedAtUs),
		ClaimedAt:          Time(p.ClaimedAtUs),
		LeaseExpiresAt:     Time(p.LeaseExpiresAtUs),
		SettledAt:          Time(p.SettledAtUs),
		ExpiresAt:          Time(p.ExpiresAtUs),
		RetainedUntil:      Time(p.RetainedUntilUs),
		TTL:                Duration(p.TtlUs),
		Retention:          Duration(p.RetentionUs),
		RerunOnLeaseExpiry: p.RerunOnLeaseExpiry,
		RerunOnExpired:     p.RerunOnExpired,
		Response:           p.Response,
		HasResponse:        p.HasResponse,
		ResponseOmitted:    p.ResponseOmitted,
		ResponseSize:       p.ResponseSize,
		ResponseHash:       p.ResponseHash,
		EncryptionKey:      p.EncryptionKey,
		Redacted:           p.Redacted,
		ErrorCode:          p.ErrorCode,
		OutcomeDigest:      p.OutcomeDigest,
		Replays:            p.Replays,
		LastReplayedAt:     Time(p.LastReplayedAtUs),
		CorrelationID:      p.CorrelationId,
		Fingerprint:        p.Fingerprint,
		NotApplied:         p.NotApplied,
		LeaseEnd:           LeaseTime(p.LeaseEndUs),
		DoubtedAt:          Time(p.DoubtedAtUs),
		DoubtedLease:       LeaseTime(p.DoubtedLeaseUs),
		DoubtReason:        p.DoubtReason,
		Spent:              p.Spent,
		Holder:             p.Holder,
		Probe:              p.Probe,
		SentKey:            p.SentKey,
		DigestVersion:      p.DigestVersion,
		UnbindIfNotApplied: p.UnbindIfNotApplied,
		Erased:             p.Erased,
		Kept:               p.Kept,
		Traceparent:        p.Traceparent,
		CredentialDigest:   p.CredentialDigest,
		KeyBorn:            Time(p.KeyBornUs),
		Unbound:            p.Unbound,
		CallerEpoch:        p.CallerEpoch,
		Effect:             effectFromProto(p.Effect),
	}

	if p.Resolution != nil {
		r.Resolution = resolutionFromProto(p.Resolution)
	}
	if q := p.Previous; q != nil {
		r.Previous = previousAttemptFromProto(q)
	}
	return r
}

func previousAttemptFromProto(q *fsmpb.PreviousAttempt) *PreviousAttempt {
	return &PreviousAttempt{
		Attempt: q.Attempt, Ended: q.Ended, ClaimedAt: Time(q.ClaimedAtUs),
		LeaseExpiresAt: Time(q.LeaseExpiresAtUs), CorrelationID: q.CorrelationId,
	}
}

func resolutionFromProto(p *fsmpb.Resolution) *Resolution {
	return &Resolution{Actor: p.Actor, Reason: p.Reason, At: Time(p.AtUs), UncertainSince: Time(p.UncertainSinceUs)}
}

func effectToProto(e *Effect) *fsmpb.Effect {
	if e == nil {
		return nil
	}
	return &fsmpb.Effect{Id: e.ID, FromUs: int64(e.From), UntilUs: int64(e.Until), Redrives: e.Redrives, Generation: e.Generation}
}

func effectFromProto(p *fsmpb.Effect) *Effect {
	if p == nil {
		return nil
	}
	return &Effect{ID: p.Id, From: Time(p.FromUs), Until: Time(p.UntilUs), Redrives: p.Redrives, Generation: p.Generation}
}
