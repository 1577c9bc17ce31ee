package fsm

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/onced/onced/fsm/fsmpb"
)

// randomRecord returns a record with random values, likely or not.
func randomRecord(rt *rapid.T) *Record {
	text := func(label string) string {
		return rapid.OneOf(
			rapid.Just(""), rapid.String(),
			rapid.StringMatching(`sha256-[0-9a-f]{64}`), rapid.StringMatching(`sha256-[0-9a-fF]{64}`), rapid.StringMatching(`sha257-[0-9a-f]{64}`),
			rapid.StringMatching(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`),
			rapid.StringMatching(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-g]{12}`),
			rapid.StringMatching(`[0-9A-Fa-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f-]{4}-[0-9a-f]{12}`),
		).Draw(rt, label)
	}
	at := func(label string) Time {
		return rapid.OneOf(
			rapid.Just(Time(0)), rapid.Just(t0), rapid.Just(t0.Add(time.Minute)),
			rapid.Custom(func(rt *rapid.T) Time { return Time(rapid.Int64().Draw(rt, "us")) }),
		).Draw(rt, label)
	}
	span := func(label string) time.Duration {
		return time.Duration(rapid.OneOf(
			rapid.SampledFrom([]int64{0, 1, -1, int64(time.Hour), -int64(time.Hour), math.MaxInt64, math.MinInt64}), rapid.Int64(),
		).Draw(rt, label))
	}
	flag := rapid.Bool()

	r := &Record{
		Namespace: "default", Key: text("key"), Operation: text("operation"), RequestDigest: text("request"),
		Status: Status(rapid.IntRange(int(Pending), int(Cancelled)).Draw(rt, "status")), AttemptID: text("attempt id"),
		Token: rapid.Uint64().Draw(rt, "token"), Attempt: rapid.Uint32().Draw(rt, "attempt"), Version: rapid.Uint64().Draw(rt, "version"),
		CreatedAt: at("created"), ClaimedAt: at("claimed"), LeaseExpiresAt: at("lease"), SettledAt: at("settled"),
		ExpiresAt: at("expires"), RetainedUntil: at("retained"), TTL: span("ttl"), Retention: span("retention"),
		RerunOnLeaseExpiry: flag.Draw(rt, "l"), RerunOnExpired: flag.Draw(rt, "e"),
		HasResponse: flag.Draw(rt, "h"), ResponseOmitted: flag.Draw(rt, "o"), NotApplied: flag.Draw(rt, "n"),
		OutcomeDigest: text("outcome"), Kept: flag.Draw(rt, "kept"),
	}
	if b := text("response"); b != "" && r.HasResponse {
		r.Response, r.ResponseSize, r.ResponseHash = []byte(b), int64(len(b)), xxh64([]byte(b))
		r.EncryptionKey = rapid.OneOf(rapid.Just(uint64(0)), rapid.Uint64()).Draw(rt, "encryption key")
	}

	if flag.Draw(rt, "rare") {
		r.Replays, r.LastReplayedAt = rapid.Uint64().Draw(rt, "replays"), at("replayed")
		r.ErrorCode, r.CorrelationID, r.Fingerprint = text("error"), text("correlation"), text("fingerprint")
		for range rapid.IntRange(0, 3).Draw(rt, "redacted") {
			r.Redacted = append(r.Redacted, text("path"))
		}
	}

	r.LeaseEnd, r.Unbound, r.CallerEpoch = LeaseTime(at("lease end")), flag.Draw(rt, "u"), 1
	if flag.Draw(rt, "claim") {
		r.Holder, r.CredentialDigest, r.DoubtReason, r.Probe, r.Traceparent = text("holder"), text("credentials"), text("doubt"), text("probe"), text("span")
		r.SentKey, r.DigestVersion = text("sent key"), rapid.Uint32().Draw(rt, "digest version")
		r.UnbindIfNotApplied = flag.Draw(rt, "unbind")
		r.Erased = flag.Draw(rt, "erased")
		r.KeyBorn, r.CallerEpoch = at("born"), rapid.Uint32().Draw(rt, "epoch")
		r.DoubtedAt, r.DoubtedLease = at("doubted"), LeaseTime(at("doubted, lease"))
		for range rapid.IntRange(0, maxSpentAttempts).Draw(rt, "spent") {
			r.Spent = append(r.Spent, rapid.Uint64().Draw(rt, "spent id"))
		}
	}

	if flag.Draw(rt, "effect") {
		r.Effect = &Effect{
			ID:         text("effect"),
			From:       at("from"),
			Until:      at("until"),
			Redrives:   rapid.Uint32().Draw(rt, "redrives"),
			Generation: rapid.Uint64().Draw(rt, "generation"),
		}
	}
	if flag.Draw(rt, "resolution") {
		r.Resolution = &Resolution{Actor: text("actor"), Reason: text("reason"), At: at("said"), UncertainSince: at("since")}
	}
	if flag.Draw(rt, "previous") {
		r.Previous = &PreviousAttempt{
			Attempt: rapid.Uint32().Draw(rt, "n"), Ended: text("ended"), ClaimedAt: at("c"), LeaseExpiresAt: at("e"), CorrelationID: text("id"),
		}
	}
	return r
}

// unpackRecord returns exactly what packRecord was given.
func TestPackedRecordUnpacksUnchanged(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		r := randomRecord(rt)
		b := append(packRecord(nil, r), r.Response...)
		if got := unpackRecord(b, r.Namespace, r.Key); !cmp.Equal(got, r) {
			rt.Fatalf("record after packing and unpacking (-got +want):\n%s", cmp.Diff(got, r))
		}
		x := newRemovalEntry(&Namespace{}, r, rapid.Uint64().Draw(rt, "hash"))
		x.kept = false // a kept record is not in the index
		if got := decodeRemovalEntry(x.appendEncoded(nil)); got != x {
			rt.Fatalf("removal index entry after a round trip = %+v, want %+v", got, x)
		}
	})
}

// Records from the HTTP API are small: digests and UUIDs are stored as bytes, times
// as differences.
func TestPackedRecordIsSmall(t *testing.T) {
	t.Parallel()
	r := typicalCommittedRecord()
	whole := len(r.Operation) + 32 + 32 + 16 // as bytes; key and response are stored elsewhere
	if n := len(packRecord(nil, r)); n > whole+54 {
		t.Errorf("the packed record has %d bytes, want at most 54 more than its %d of content", n, whole)
	}
}

// typicalCommittedRecord returns a committed record as the HTTP API makes them: a 40-byte key,
// a 64-byte response, digests, and a UUID as attempt.
func typicalCommittedRecord() *Record {
	m := New(NewMemory())
	m.now = t0
	nsc := m.namespaces["default"]
	c := &Command{
		Op: fsmpb.Op_OP_RESERVE, Key: strings.Repeat("k", 40), AttemptId: "018f2c3e-0000-7000-8000-00000000abcd",
		RequestDigest: "sha256-" + strings.Repeat("0a", 32), Operation: "pay",
	}
	m.grantClaim(nsc, nil, c, c.Key, "")
	m.now += 2500
	c = &Command{Key: c.Key, OutcomeDigest: "sha256-" + strings.Repeat("0b", 32), HasResponse: true, Response: make([]byte, 64)}
	r := m.getRecordCopy(nsc, c.Key)
	m.setOutcomeAndPutRecord(nsc, r, c, Committed)
	return r
}
