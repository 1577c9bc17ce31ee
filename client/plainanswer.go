package client

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/onced/onced/idem"
)

// plainReader reads the usual answers in one pass, without reflection. It expects the
// members in the order in which a node writes them. The JSON library reads everything
// else, and FuzzPlainAnswer compares the two.
type plainReader struct {
	all  []byte
	rest string // a copy of the end of all; the strings of the answer are parts of it
	bad  bool
}

// plainAnswer returns nil if b is not one of the usual answers.
func plainAnswer(b []byte) *idem.Answer {
	p := plainReader{all: b, rest: string(b)}
	both := new(struct {
		answer  idem.Answer
		record  idem.Record
		resumed bool
		lease   int64
	})
	a, r := &both.answer, &both.record
	if a.Outcome = p.text(`{"outcome":`); a.Outcome == "" {
		return nil
	}
	a.Token = p.text(`,"token":`)
	a.AttemptID = p.text(`,"attemptId":`)
	a.Attempt = uint32(p.number(`,"attempt":`, 32))
	if p.skip(`,"resumed":false`) {
		a.Resumed = &both.resumed
	}
	a.LeaseRemaining = p.text(`,"leaseRemaining":`)
	if p.skip(`,"leaseRemainingMs":`) {
		both.lease = int64(p.number("", 63))
		a.LeaseRemainingMs = &both.lease
	}
	if r.Namespace = p.text(`,"record":{"namespace":`); r.Namespace == "" {
		return nil
	}
	p.record(r)
	a.Record = r
	a.EffectID = p.text(`,"effectId":`)
	a.RedriveUntil = p.text(`,"redriveUntil":`)
	a.Exclusive = p.skip(`,"exclusive":true`)
	if p.bad || p.rest != "}" && p.rest != "}\n" {
		return nil
	}
	return a
}

// record reads what follows the namespace.
func (p *plainReader) record(r *idem.Record) {
	r.Key = p.text(`,"key":`)
	r.Operation = p.text(`,"operation":`)
	r.RequestHash = p.text(`,"requestHash":`)
	r.Status = p.text(`,"status":`)
	if p.skip(`,"response":`) {
		r.Response = bytes.Clone(p.value())
	}
	r.ErrorCode = p.text(`,"errorCode":`)
	r.AttemptID = p.text(`,"attemptId":`)
	r.Token = p.text(`,"token":`)
	r.Attempt = uint32(p.number(`,"attempt":`, 32))
	r.Version = p.number(`,"version":`, 64)
	r.CreatedAt = p.text(`,"createdAt":`)
	r.LeaseExpiresAt = p.text(`,"leaseExpiresAt":`)
	r.TTL = p.text(`,"ttl":`)
	r.SettledAt = p.text(`,"settledAt":`)
	r.ExpiresAt = p.text(`,"expiresAt":`)
	r.RetainedUntil = p.text(`,"retainedUntil":`)
	r.Replays = p.number(`,"replays":`, 64)
	r.LastReplayedAt = p.text(`,"lastReplayedAt":`)
	r.Holder = p.text(`,"holder":`)
	r.Probe = p.text(`,"probe":`)
	r.SentKey = p.text(`,"sentKey":`)
	r.CorrelationID = p.text(`,"correlationId":`)
	r.Traceparent = p.text(`,"traceparent":`)
	r.EffectID = p.text(`,"effectId":`)
	r.RedriveUntil = p.text(`,"redriveUntil":`)
	p.bad = p.bad || !p.skip("}")
}

func (p *plainReader) skip(prefix string) (found bool) {
	p.rest, found = strings.CutPrefix(p.rest, prefix)
	return found
}

// text reads the string after name, if name comes next.
func (p *plainReader) text(name string) string {
	if !p.skip(name) {
		return ""
	}
	quoted := p.skip(`"`)
	s := p.rest[:unescaped(p.rest)]
	p.rest = p.rest[len(s):]
	p.bad = p.bad || !quoted || !p.skip(`"`)
	return s
}

// number reads the whole number after name, if name comes next.
func (p *plainReader) number(name string, bits int) uint64 {
	if !p.skip(name) {
		return 0
	}
	n, err := strconv.ParseUint(string(p.value()), 10, bits)
	p.bad = p.bad || err != nil
	return n
}

func (p *plainReader) value() []byte {
	v := p.all[len(p.all)-len(p.rest):]
	n := idem.PlainLength(v)
	if n < 0 {
		p.bad = true
		return nil
	}
	p.rest = p.rest[n:]
	return v[:n]
}

// unescaped returns how many bytes at the start of s are ASCII that JSON does not escape.
func unescaped(s string) int {
	for i := range len(s) {
		if c := s[i]; c-' ' > '~'-' ' || c == '"' || c == '\\' {
			return i
		}
	}
	return len(s)
}
