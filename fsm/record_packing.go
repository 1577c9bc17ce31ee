package fsm

import (
	"encoding/binary"
	"encoding/hex"
	"time"
)

// packedRecord is a record as the engine stores it, without its id: flags, counters,
// times as differences, and texts. In memory its response follows; the engine
// stores that under a key of its own.
type packedRecord []byte

const (
	flagStatus             uint16 = 7 // the stored status
	flagRerunOnLeaseExpiry uint16 = 1 << (iota + 2)
	flagRerunOnExpired
	flagHasResponse
	flagResponseOmitted
	flagNotApplied
	flagUnbound
	flagPrevious
	flagCounted // there were replays
	flagRare    // there are fields that few records have
	flagClaim   // there are fields about the claim
	flagSource  // there is a probe or a trace
	flagEffect
	flagEncrypted // the last free bit
)

// statusKept stands in the flags of a kept record. Its status follows them in a byte.
const statusKept = flagStatus

// isKeptForever reports whether the record is kept for ever.
func (r packedRecord) isKeptForever() bool {
	return binary.LittleEndian.Uint16(r)&flagStatus == statusKept
}

// retainedUntilDeltaBase returns what the RetainedUntil of r is stored as a difference to.
func retainedUntilDeltaBase(r *Record) Time {
	if r.Kept {
		return 0
	}
	return r.ExpiresAt.Add(r.Retention)
}

// The bits of the byte that says what ends the fields about the claim.
const (
	followsResolution byte = 1 << iota
	followsSentKey
	followsDigestVersion
	followsUnbindIfNotApplied // this bit is the whole field
	followsErased             // so is this one
)

// packRecord appends r without its response.
func packRecord(b []byte, r *Record) packedRecord {
	rare := len(r.Redacted) > 0 || r.ErrorCode != "" || r.CorrelationID != "" || r.Fingerprint != ""
	claim := r.Holder != "" || r.CredentialDigest != "" || r.KeyBorn != 0 || r.CallerEpoch != 1 || len(r.Spent) > 0 ||
		r.Resolution != nil || r.DoubtedAt != 0 || r.DoubtedLease != 0 || r.DoubtReason != "" || r.SentKey != "" ||
		r.DigestVersion != 0 || r.UnbindIfNotApplied || r.Erased
	source := r.Probe != "" || r.Traceparent != ""

	flags := uint16(r.Status)
	for _, f := range [...]struct {
		set bool
		bit uint16
	}{
		{r.RerunOnLeaseExpiry, flagRerunOnLeaseExpiry},
		{r.RerunOnExpired, flagRerunOnExpired},
		{r.HasResponse, flagHasResponse},
		{r.ResponseOmitted, flagResponseOmitted},
		{r.NotApplied, flagNotApplied},
		{r.Unbound, flagUnbound},
		{r.Previous != nil, flagPrevious},
		{r.Replays != 0 || r.LastReplayedAt != 0, flagCounted},
		{rare, flagRare},
		{claim, flagClaim},
		{source, flagSource},
		{r.Effect != nil, flagEffect},
		{r.EncryptionKey != 0, flagEncrypted},
	} {
		if f.set {
			flags |= f.bit
		}
	}
	if r.Kept {
		b = append(binary.LittleEndian.AppendUint16(b, flags|statusKept), byte(r.Status))
	} else {
		b = binary.LittleEndian.AppendUint16(b, flags)
	}

	b = packDuration(b, r.TTL)
	b = packDuration(b, r.Retention)
	b = binary.AppendUvarint(b, r.Version)
	b = binary.AppendUvarint(b, uint64(r.Attempt))
	b = binary.AppendVarint(b, int64(r.CreatedAt))
	b = binary.AppendVarint(b, int64(r.ClaimedAt-r.CreatedAt))
	b = binary.AppendVarint(b, int64(r.LeaseExpiresAt-r.ClaimedAt))
	b = binary.AppendVarint(b, int64(r.LeaseEnd))
	b = binary.AppendVarint(b, int64(r.SettledAt-r.ClaimedAt))
	b = binary.AppendVarint(b, int64(r.ExpiresAt-r.SettledAt.Add(r.TTL)))
	b = binary.AppendVarint(b, int64(r.RetainedUntil-retainedUntilDeltaBase(r)))
	b = binary.AppendVarint(b, int64(r.Token-uint64(r.ClaimedAt)))

	b = packText(b, r.Operation)
	b = packText(b, r.RequestDigest)
	b = packText(b, r.AttemptID)
	b = packText(b, r.OutcomeDigest)

	if flags&flagHasResponse != 0 {
		b = binary.AppendUvarint(b, uint64(r.ResponseSize))
		b = binary.LittleEndian.AppendUint64(b, r.ResponseHash)
	}
	if flags&flagCounted != 0 {
		b = binary.AppendUvarint(b, r.Replays)
		b = binary.AppendVarint(b, int64(r.LastReplayedAt))
	}

	if rare {
		b = packText(b, r.ErrorCode)
		b = packText(b, r.CorrelationID)
		b = packText(b, r.Fingerprint)
		b = binary.AppendUvarint(b, uint64(len(r.Redacted)))
		for _, p := range r.Redacted {
			b = packText(b, p)
		}
	}

	if p := r.Previous; p != nil {
		b = binary.AppendUvarint(b, uint64(p.Attempt))
		b = packText(b, p.Ended)
		b = binary.AppendVarint(b, int64(p.ClaimedAt-r.CreatedAt))
		b = binary.AppendVarint(b, int64(p.LeaseExpiresAt-p.ClaimedAt))
		b = packText(b, p.CorrelationID)
	}

	if claim {
		b = packClaimFields(b, r)
	}
	if source {
		b = packText(packText(b, r.Probe), r.Traceparent)
	}
	if e := r.Effect; e != nil {
		b = binary.AppendVarint(packText(b, e.ID), int64(e.From-r.CreatedAt))
		b = binary.AppendVarint(b, int64(e.Until-r.CreatedAt))
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(e.Redrives)), e.Generation)
	}
	if r.EncryptionKey != 0 {
		b = binary.LittleEndian.AppendUint64(b, r.EncryptionKey)
	}
	return b
}

func packClaimFields(b []byte, r *Record) []byte {
	b = packText(b, r.Holder)
	b = packText(b, r.CredentialDigest)
	b = binary.AppendVarint(b, int64(r.KeyBorn))
	b = binary.AppendUvarint(b, uint64(r.CallerEpoch))
	b = binary.AppendVarint(b, int64(r.DoubtedAt))
	b = binary.AppendVarint(b, int64(r.DoubtedLease))
	b = packText(b, r.DoubtReason)
	b = append(b, byte(len(r.Spent)))
	for _, d := range r.Spent {
		b = binary.LittleEndian.AppendUint64(b, d)
	}

	var follows byte
	if r.Resolution != nil {
		follows |= followsResolution
	}
	if r.SentKey != "" {
		follows |= followsSentKey
	}
	if r.DigestVersion != 0 {
		follows |= followsDigestVersion
	}
	if r.UnbindIfNotApplied {
		follows |= followsUnbindIfNotApplied
	}
	if r.Erased {
		follows |= followsErased
	}
	b = append(b, follows)
	if r.DigestVersion != 0 {
		b = binary.AppendUvarint(b, uint64(r.DigestVersion))
	}
	if r.SentKey != "" {
		b = packText(b, r.SentKey)
	}

	if r.Resolution == nil {
		return b
	}
	b = packText(b, r.Resolution.Actor)
	b = packText(b, r.Resolution.Reason)
	b = binary.AppendVarint(b, int64(r.Resolution.At))
	return binary.AppendVarint(b, int64(r.Resolution.UncertainSince))
}

// unpackRecord returns the record in b. Bytes after the record are its response.
func unpackRecord(b packedRecord, namespace, key string) *Record {
	r := new(Record)
	unpackRecordInto(r, b, namespace, key)
	return r
}

func unpackRecordInto(r *Record, b packedRecord, namespace, key string) {
	flags := binary.LittleEndian.Uint16(b)
	*r = Record{
		Namespace:          namespace,
		Key:                key,
		Status:             Status(flags & flagStatus),
		RerunOnLeaseExpiry: flags&flagRerunOnLeaseExpiry != 0,
		RerunOnExpired:     flags&flagRerunOnExpired != 0,
		HasResponse:        flags&flagHasResponse != 0,
		ResponseOmitted:    flags&flagResponseOmitted != 0,
		NotApplied:         flags&flagNotApplied != 0,
		Unbound:            flags&flagUnbound != 0,
		CallerEpoch:        1,
	}

	d := recordUnpacker{b[2:]}
	if b.isKeptForever() {
		r.Kept, r.Status = true, Status(d.nextBytes(1)[0])
	}
	r.TTL = d.duration()
	r.Retention = d.duration()
	r.Version = d.uint()
	r.Attempt = uint32(d.uint())
	r.CreatedAt = d.time()
	r.ClaimedAt = r.CreatedAt + d.time()
	r.LeaseExpiresAt = r.ClaimedAt + d.time()
	r.LeaseEnd = LeaseTime(d.time())
	r.SettledAt = r.ClaimedAt + d.time()
	r.ExpiresAt = r.SettledAt.Add(r.TTL) + d.time()
	r.RetainedUntil = retainedUntilDeltaBase(r) + d.time()
	r.Token = uint64(r.ClaimedAt + d.time())

	// The texts that every record has share one allocation.
	var buf [320]byte
	text := buf[:0]
	var ends [4]int
	for i := range ends {
		text = d.appendText(text)
		ends[i] = len(text)
	}
	whole := string(text)
	r.Operation = whole[:ends[0]]
	r.RequestDigest = whole[ends[0]:ends[1]]
	r.AttemptID = whole[ends[1]:ends[2]]
	r.OutcomeDigest = whole[ends[2]:]

	if flags&flagHasResponse != 0 {
		r.ResponseSize = int64(d.uint())
		r.ResponseHash = binary.LittleEndian.Uint64(d.nextBytes(8))
	}
	if flags&flagCounted != 0 {
		r.Replays = d.uint()
		r.LastReplayedAt = d.time()
	}

	if flags&flagRare != 0 {
		r.ErrorCode = d.string()
		r.CorrelationID = d.string()
		r.Fingerprint = d.string()
		if n := d.uint(); n > 0 {
			r.Redacted = make([]string, n)
			for i := range r.Redacted {
				r.Redacted[i] = d.string()
			}
		}
	}

	if flags&flagPrevious != 0 {
		p := &PreviousAttempt{Attempt: uint32(d.uint()), Ended: d.string()}
		p.ClaimedAt = r.CreatedAt + d.time()
		p.LeaseExpiresAt = p.ClaimedAt + d.time()
		p.CorrelationID = d.string()
		r.Previous = p
	}

	if flags&flagClaim != 0 {
		d.readClaimFields(r)
	}
	if flags&flagSource != 0 {
		r.Probe, r.Traceparent = d.string(), d.string()
	}
	if flags&flagEffect != 0 {
		r.Effect = &Effect{
			ID:         d.string(),
			From:       r.CreatedAt + d.time(),
			Until:      r.CreatedAt + d.time(),
			Redrives:   uint32(d.uint()),
			Generation: d.uint(),
		}
	}
	if flags&flagEncrypted != 0 {
		r.EncryptionKey = binary.LittleEndian.Uint64(d.nextBytes(8))
	}
	if len(d.b) > 0 {
		r.Response = d.b[:len(d.b):len(d.b)]
	}
}

func (u *recordUnpacker) readClaimFields(r *Record) {
	r.Holder = u.string()
	r.CredentialDigest = u.string()
	r.KeyBorn = u.time()
	r.CallerEpoch = uint32(u.uint())
	r.DoubtedAt = u.time()
	r.DoubtedLease = LeaseTime(u.time())
	r.DoubtReason = u.string()
	if n := u.nextBytes(1)[0]; n > 0 {
		r.Spent = make([]uint64, n)
		for i := range r.Spent {
			r.Spent[i] = binary.LittleEndian.Uint64(u.nextBytes(8))
		}
	}
	follows := u.nextBytes(1)[0]
	r.UnbindIfNotApplied = follows&followsUnbindIfNotApplied != 0
	r.Erased = follows&followsErased != 0
	if follows&followsDigestVersion != 0 {
		r.DigestVersion = uint32(u.uint())
	}
	if follows&followsSentKey != 0 {
		r.SentKey = u.string()
	}
	if follows&followsResolution != 0 {
		r.Resolution = &Resolution{Actor: u.string(), Reason: u.string(), At: u.time(), UncertainSince: u.time()}
	}
}

func packDuration(b []byte, d time.Duration) []byte {
	if d >= 0 && d%time.Second == 0 {
		return binary.AppendUvarint(b, uint64(d/time.Second)<<1)
	}
	return binary.AppendVarint(append(b, 1), int64(d))
}

// A text in a packed record is a varint, whose two low bits are the kind, and the
// bytes. As text, digests and UUIDs would be twice as long.
const (
	textRaw    = 0 // the rest of the varint is the length
	textSHA256 = 1 // "sha256-" and 64 lower-case hex digits: 32 bytes
	textUUID   = 2 // 8-4-4-4-12 lower-case hex digits: 16 bytes
)

const sha256Scheme = "sha256-"

func packText(b []byte, s string) []byte {
	switch {
	case len(s) == len(sha256Scheme)+64 && s[:len(sha256Scheme)] == sha256Scheme:
		if out, ok := packHex(append(b, textSHA256), s[len(sha256Scheme):]); ok {
			return out
		}
	case len(s) == 36 && s[8] == '-' && s[13] == '-' && s[18] == '-' && s[23] == '-':
		out, ok := append(b, textUUID), true
		for _, part := range [...]string{s[:8], s[9:13], s[14:18], s[19:23], s[24:]} {
			if ok {
				out, ok = packHex(out, part)
			}
		}
		if ok {
			return out
		}
	}
	b = binary.AppendUvarint(b, uint64(len(s))<<2|textRaw)
	return append(b, s...)
}

// packHex appends the bytes that s stands for. It returns false if s is not
// lower-case hex.
func packHex(b []byte, s string) ([]byte, bool) {
	for i := 0; i < len(s); i += 2 {
		high, low := hexDigit[s[i]], hexDigit[s[i+1]]
		if high|low > 15 {
			return b, false
		}
		b = append(b, high<<4|low)
	}
	return b, true
}

var hexDigit = func() (t [256]byte) {
	for i := range t {
		t[i] = 0xff
	}
	for i, c := range "0123456789abcdef" {
		t[c] = byte(i)
	}
	return t
}()

// recordUnpacker reads what packRecord wrote, without checks.
type recordUnpacker struct{ b []byte }

func readUvarint(b []byte) (uint64, []byte) {
	if b[0] < 0x80 {
		return uint64(b[0]), b[1:]
	}
	v, n := binary.Uvarint(b)
	return v, b[n:]
}

func (u *recordUnpacker) uint() (v uint64) {
	v, u.b = readUvarint(u.b)
	return v
}

func (u *recordUnpacker) int() int64 {
	v := u.uint()
	return int64(v>>1) ^ -int64(v&1)
}

func (u *recordUnpacker) time() Time { return Time(u.int()) }

func (u *recordUnpacker) duration() time.Duration {
	v := u.uint()
	if v&1 == 0 {
		return time.Duration(v>>1) * time.Second
	}
	return time.Duration(u.int())
}

func (u *recordUnpacker) nextBytes(n int) []byte {
	b := u.b[:n]
	u.b = u.b[n:]
	return b
}

// appendText appends the next text to out.
func (u *recordUnpacker) appendText(out []byte) []byte {
	switch v := u.uint(); v & 3 {
	case textSHA256:
		return hex.AppendEncode(append(out, sha256Scheme...), u.nextBytes(32))
	case textUUID:
		b := u.nextBytes(16)
		out = hex.AppendEncode(out, b[:4])
		for _, part := range [...][]byte{b[4:6], b[6:8], b[8:10], b[10:]} {
			out = hex.AppendEncode(append(out, '-'), part)
		}
		return out
	default:
		return append(out, u.nextBytes(int(v>>2))...)
	}
}

func (u *recordUnpacker) string() string {
	var buf [96]byte
	return string(u.appendText(buf[:0]))
}
