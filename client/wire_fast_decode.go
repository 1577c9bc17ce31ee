package client

import (
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"github.com/onced/onced/idem"
)

// fastJSONReader reads the usual responses in one pass, without reflection. It expects the
// members in the order in which a node writes them. The JSON library reads everything
// else, and FuzzFastDecodeResponse compares the two.
type fastJSONReader struct {
	all  []byte
	rest string // the end of all; the strings of the response are parts of it
	bad  bool
}

// fastDecodeResponse fills the empty ans, or returns false if b is not one of the usual responses. The
// strings and the response in ans are separate parts of b, so nobody else may use b afterwards.
func fastDecodeResponse(b []byte, ans *keyResponse) bool {
	p := fastJSONReader{all: b, rest: unsafe.String(unsafe.SliceData(b), len(b))}
	if ans.Outcome = p.readStringField(`{"outcome":`); ans.Outcome == "" {
		return false
	}
	ans.Token = p.readStringField(`,"token":`)
	ans.AttemptID = p.readStringField(`,"attemptId":`)
	ans.Attempt = uint32(p.readNumberField(`,"attempt":`, 32))
	if p.skipPrefix(`,"resumed":false`) {
		ans.Resumed = new(false)
	}
	ans.LeaseRemaining = p.readStringField(`,"leaseRemaining":`)
	if p.skipPrefix(`,"leaseRemainingMs":`) {
		ans.LeaseRemainingMs = new(int64(p.readNumberField("", 63)))
	}
	if ans.record.Namespace = p.readStringField(`,"record":{"namespace":`); ans.record.Namespace == "" {
		return false
	}
	p.readRecord(&ans.record)
	ans.EffectID = p.readStringField(`,"effectId":`)
	ans.RedriveUntil = p.readStringField(`,"redriveUntil":`)
	ans.Exclusive = p.skipPrefix(`,"exclusive":true`)
	return !p.bad && (p.rest == "}" || p.rest == "}\n")
}

// readRecord reads what follows the namespace.
func (jr *fastJSONReader) readRecord(r *idem.Record) {
	r.Key = jr.readStringField(`,"key":`)
	r.Operation = jr.readStringField(`,"operation":`)
	r.RequestHash = jr.readStringField(`,"requestHash":`)
	r.Status = jr.readStringField(`,"status":`)

	if jr.skipPrefix(`,"response":`) {
		r.Response = slices.Clip(jr.readRawValue())
	}
	r.ErrorCode = jr.readStringField(`,"errorCode":`)

	r.AttemptID = jr.readStringField(`,"attemptId":`)
	r.Token = jr.readStringField(`,"token":`)
	r.Attempt = uint32(jr.readNumberField(`,"attempt":`, 32))
	r.Version = jr.readNumberField(`,"version":`, 64)

	r.CreatedAt = jr.readStringField(`,"createdAt":`)
	r.LeaseExpiresAt = jr.readStringField(`,"leaseExpiresAt":`)
	r.TTL = jr.readStringField(`,"ttl":`)
	r.SettledAt = jr.readStringField(`,"settledAt":`)
	r.ExpiresAt = jr.readStringField(`,"expiresAt":`)
	r.RetainedUntil = jr.readStringField(`,"retainedUntil":`)
	r.Replays = jr.readNumberField(`,"replays":`, 64)
	r.LastReplayedAt = jr.readStringField(`,"lastReplayedAt":`)

	r.Holder = jr.readStringField(`,"holder":`)
	r.Probe = jr.readStringField(`,"probe":`)
	r.SentKey = jr.readStringField(`,"sentKey":`)
	r.CorrelationID = jr.readStringField(`,"correlationId":`)
	r.Traceparent = jr.readStringField(`,"traceparent":`)
	r.EffectID = jr.readStringField(`,"effectId":`)
	r.RedriveUntil = jr.readStringField(`,"redriveUntil":`)

	jr.bad = jr.bad || !jr.skipPrefix("}")
}

func (jr *fastJSONReader) skipPrefix(prefix string) (found bool) {
	jr.rest, found = strings.CutPrefix(jr.rest, prefix)
	return found
}

// readStringField reads the string after name, if name comes next.
func (jr *fastJSONReader) readStringField(name string) string {
	if !jr.skipPrefix(name) {
		return ""
	}
	quoted := jr.skipPrefix(`"`)
	s := jr.rest[:unescapedPrefixLength(jr.rest)]
	jr.rest = jr.rest[len(s):]
	jr.bad = jr.bad || !quoted || !jr.skipPrefix(`"`)
	return s
}

// readNumberField reads the whole number after name, if name comes next.
func (jr *fastJSONReader) readNumberField(name string, bits int) uint64 {
	if !jr.skipPrefix(name) {
		return 0
	}
	n, err := strconv.ParseUint(string(jr.readRawValue()), 10, bits)
	jr.bad = jr.bad || err != nil
	return n
}

func (jr *fastJSONReader) readRawValue() []byte {
	v := jr.all[len(jr.all)-len(jr.rest):]
	n := idem.PlainLength(v)
	if n < 0 {
		jr.bad = true
		return nil
	}
	jr.rest = jr.rest[n:]
	return v[:n]
}

// unescapedPrefixLength returns how many bytes at the start of s are ASCII that JSON does not escape.
func unescapedPrefixLength(s string) int {
	for i := range len(s) {
		if !isUnescapedASCII[s[i]] {
			return i
		}
	}
	return len(s)
}

var isUnescapedASCII = func() (set [256]bool) {
	for c := ' '; c <= '~'; c++ {
		set[c] = c != '"' && c != '\\'
	}
	return set
}()
