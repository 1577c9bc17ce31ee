package fsm

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Policy has the settings of a namespace (docs/reference/semantics.md, section 8).
type Policy struct {
	TTL                time.Duration // how long an outcome is replayed after the settlement
	Retention          time.Duration // how long the verdict is kept after the ttl
	Lease              time.Duration // for a claim that names none
	MaxLease           time.Duration // longer leases are shortened to it
	RerunOnLeaseExpiry bool          // onLeaseExpiry: rerun
	RerunOnExpired     bool          // onExpired: rerun
	RejectDuplicates   bool          // onDuplicate: reject
	Redact             bool
	MaxResponseBytes   int64
	MaxRecords         int64 // 0: no limit
	MaxBytes           int64 // 0: no limit
	FingerprintWindow  time.Duration
	BirthLead          time.Duration // how far ahead of log time a key's creation time may be
	Caller             string        // how gateways tell callers apart; "": they do not
	KeepForever        bool          // outcomes and cancellations stay after their retention
}

// Limits of every policy.
const (
	MinTTL            = time.Millisecond
	MaxTTL            = 365 * 24 * time.Hour
	MaxResponseBytes  = idem.MaxResponseBytes
	MaxCallerRule     = 512
	DefaultNamespace  = "default"
	MaxSweep          = 10_000
	DefaultSweepLimit = 1_000
)

// DefaultMaxResponseBytes is the limit that a node asks for when it creates a namespace.
const DefaultMaxResponseBytes = 256 << 10

// maxResponseBytesAtLevel8 is the largest limit below LargeResponsesLevel.
const maxResponseBytesAtLevel8 = 256 << 10

// Preset returns the policy named "strict" or "gateway". Stored logs replay through these values,
// so they never change. A new default travels in the command, as max_response_bytes_if_new does.
func Preset(name string) (Policy, bool) {
	switch name {
	case "strict":
		return Policy{
			TTL: 24 * time.Hour, Retention: 7 * 24 * time.Hour,
			Lease: 30 * time.Second, MaxLease: time.Hour,
			Redact: true, MaxResponseBytes: 64 << 10, FingerprintWindow: 30 * time.Second, BirthLead: maxBirthLead,
		}, true
	case "gateway":
		return Policy{
			TTL: 5 * time.Minute, Retention: 0,
			Lease: 5 * time.Minute, MaxLease: 5 * time.Minute,
			RerunOnExpired: true, RejectDuplicates: true,
			MaxResponseBytes: 64 << 10, FingerprintWindow: 30 * time.Second, BirthLead: maxBirthLead,
		}, true
	}
	return Policy{}, false
}

// ApplyPatch returns p with the changes of patch: first the preset, then single members. A
// preset leaves keepForever as it is. If the patch is refused, it returns p unchanged and a
// *FieldError. The ranges are: ttl 1ms to 365 days, retention 0 to 365 days, maxLease 1ms to 365
// days, lease 1ms to maxLease, maxResponseBytes 0 to the largest limit of the feature level,
// maxRecords and maxBytes from 0 (no limit), fingerprintWindow 0 to 24h, birthLead 1ms to 24h.
func ApplyPatch(p Policy, patch *fsmpb.PolicyPatch, level uint32) (Policy, error) {
	if patch == nil {
		return p, nil
	}

	n := p
	if patch.Preset != nil {
		var ok bool
		if n, ok = Preset(*patch.Preset); !ok {
			return p, &FieldError{"preset", "must be strict or gateway"}
		}
		n.KeepForever = p.KeepForever
	}

	for _, f := range []struct {
		name     string
		value    *int64
		min, max time.Duration
		to       *time.Duration
	}{
		{"ttl", patch.TtlUs, MinTTL, MaxTTL, &n.TTL},
		{"retention", patch.RetentionUs, 0, MaxTTL, &n.Retention},
		{"lease", patch.LeaseUs, MinTTL, MaxTTL, &n.Lease},
		{"maxLease", patch.MaxLeaseUs, MinTTL, MaxTTL, &n.MaxLease},
		{"fingerprintWindow", patch.FingerprintWindowUs, 0, 24 * time.Hour, &n.FingerprintWindow},
		{"birthLead", patch.BirthLeadUs, MinTTL, maxBirthLead, &n.BirthLead},
	} {
		switch {
		case f.value == nil:
		case *f.value < Micros(f.min) || *f.value > Micros(f.max):
			return p, &FieldError{f.name, fmt.Sprintf("must be %v to %v", f.min, f.max)}
		default:
			*f.to = Duration(*f.value)
		}
	}

	for _, f := range []struct {
		name  string
		value *int64
		max   int64
		to    *int64
	}{
		{"maxResponseBytes", patch.MaxResponseBytes, largestResponseLimit(level), &n.MaxResponseBytes},
		{"maxRecords", patch.MaxRecords, 1 << 62, &n.MaxRecords},
		{"maxBytes", patch.MaxBytes, 1 << 62, &n.MaxBytes},
	} {
		switch {
		case f.value == nil:
		case *f.value < 0 || *f.value > f.max:
			return p, &FieldError{f.name, fmt.Sprintf("must be 0 to %d", f.max)}
		default:
			*f.to = *f.value
		}
	}

	for _, f := range []struct{ value, to *bool }{
		{patch.RerunOnLeaseExpiry, &n.RerunOnLeaseExpiry},
		{patch.RerunOnExpired, &n.RerunOnExpired},
		{patch.RejectDuplicates, &n.RejectDuplicates},
		{patch.Redact, &n.Redact},
		{patch.KeepForever, &n.KeepForever},
	} {
		if f.value != nil {
			*f.to = *f.value
		}
	}

	if patch.Caller != nil {
		if len(*patch.Caller) > MaxCallerRule {
			return p, &FieldError{"caller", fmt.Sprintf("must be at most %d characters", MaxCallerRule)}
		}
		n.Caller = *patch.Caller
	}

	if n.Lease > n.MaxLease {
		field := "maxLease"
		if patch.LeaseUs != nil {
			field = "lease"
		}
		return p, &FieldError{field, fmt.Sprintf("lease (%v) is longer than maxLease (%v)", n.Lease, n.MaxLease)}
	}
	if err := n.checkKeepForeverConflict(p); err != nil {
		return p, err
	}
	return n, nil
}

func largestResponseLimit(level uint32) int64 {
	if level < LargeResponsesLevel {
		return maxResponseBytesAtLevel8
	}
	return MaxResponseBytes
}

// withDefaultsOf returns p with the values that patch has for a new namespace.
func (p Policy) withDefaultsOf(patch *fsmpb.PolicyPatch) Policy {
	if patch != nil && patch.MaxResponseBytesIfNew != nil {
		p.MaxResponseBytes = min(max(0, *patch.MaxResponseBytesIfNew), MaxResponseBytes)
	}
	p.KeepForever = p.KeepForever || patch.GetKeepForeverIfNew() && !p.RerunOnExpired && !p.RerunOnLeaseExpiry
	return p
}

// checkKeepForeverConflict refuses a policy that both keeps keys for ever and lets them run again. It
// names the member that came second. before is the policy that p would replace.
func (p *Policy) checkKeepForeverConflict(before Policy) error {
	var reruns, instead []string
	if p.RerunOnExpired {
		reruns, instead = append(reruns, "onExpired"), append(instead, "onExpired to reject")
	}
	if p.RerunOnLeaseExpiry {
		reruns, instead = append(reruns, "onLeaseExpiry"), append(instead, "onLeaseExpiry to uncertain")
	}
	switch {
	case !p.KeepForever || len(reruns) == 0:
		return nil
	case before.KeepForever:
		return &FieldError{reruns[0], "rerun lets a key run again, but the namespace keeps its keys for ever: " +
			"also set keepForever to false (--keep-forever=false), " +
			"or give only new work a namespace of its own, where the keys of this one would run again"}
	}
	return &FieldError{"keepForever", "contradicts " + strings.Join(reruns, ": rerun and ") +
		": rerun, under which a key can run again: also set " + strings.Join(instead, " and ")}
}

// FieldError names the refused member, as the API spells it.
type FieldError struct {
	Field  string
	Reason string
}

func (e *FieldError) Error() string { return e.Field + ": " + e.Reason }

// describeChanges lists the changed members and their new values, by their API names, for
// the audit trail. Readers of the trail want to know whether keys can run twice
// now.
func (p Policy) describeChanges(now Policy, level uint32) string {
	var list []string
	say := func(name, from, to string) {
		if from != to {
			list = append(list, name+" "+from+" to "+to)
		}
	}
	choice := func(other bool, usual, otherwise string) string {
		if other {
			return otherwise
		}
		return usual
	}
	number := func(n int64) string { return strconv.FormatInt(n, 10) }

	say("ttl", idem.FormatDuration(p.TTL), idem.FormatDuration(now.TTL))
	say("retention", idem.FormatDuration(p.Retention), idem.FormatDuration(now.Retention))
	say("lease", idem.FormatDuration(p.Lease), idem.FormatDuration(now.Lease))
	say("maxLease", idem.FormatDuration(p.MaxLease), idem.FormatDuration(now.MaxLease))
	say("onLeaseExpiry", choice(p.RerunOnLeaseExpiry, "uncertain", "rerun"), choice(now.RerunOnLeaseExpiry, "uncertain", "rerun"))
	say("onExpired", choice(p.RerunOnExpired, "reject", "rerun"), choice(now.RerunOnExpired, "reject", "rerun"))
	say("onDuplicate", choice(p.RejectDuplicates, "replay", "reject"), choice(now.RejectDuplicates, "replay", "reject"))
	say("redact", strconv.FormatBool(p.Redact), strconv.FormatBool(now.Redact))
	say("maxResponseBytes", number(p.MaxResponseBytes), number(now.MaxResponseBytes))
	say("maxRecords", number(p.MaxRecords), number(now.MaxRecords))
	say("maxBytes", number(p.MaxBytes), number(now.MaxBytes))
	say("fingerprintWindow", idem.FormatDuration(p.FingerprintWindow), idem.FormatDuration(now.FingerprintWindow))
	say("birthLead", idem.FormatDuration(p.BirthLead), idem.FormatDuration(now.BirthLead))
	say("caller", quoteCallerRule(p.Caller, level), quoteCallerRule(now.Caller, level))
	say("keepForever", strconv.FormatBool(p.KeepForever), strconv.FormatBool(now.KeepForever))
	return strings.Join(list, ", ")
}

// quoteCallerRule quotes a rule for the audit trail, which the state hash covers. strconv.Quote asks
// Go's Unicode tables, which grow with Go's versions. So it serves only the replay of stored logs:
// below EscapedCallerRuleLevel, a node proposes no change to or from a rule that is not ASCII.
func quoteCallerRule(rule string, level uint32) string {
	if level < EscapedCallerRuleLevel {
		return strconv.Quote(rule)
	}
	return strconv.QuoteToASCII(rule)
}

// IsASCII reports whether s has only ASCII characters.
func IsASCII(s string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool { return c >= utf8.RuneSelf })
}

func policyToProto(p *Policy) *fsmpb.Policy {
	lead := Micros(p.BirthLead)
	if p.BirthLead == maxBirthLead { // level 1 knows no other value
		lead = 0
	}
	return &fsmpb.Policy{
		TtlUs: Micros(p.TTL), RetentionUs: Micros(p.Retention),
		LeaseUs: Micros(p.Lease), MaxLeaseUs: Micros(p.MaxLease),
		RerunOnLeaseExpiry: p.RerunOnLeaseExpiry, RerunOnExpired: p.RerunOnExpired,
		RejectDuplicates: p.RejectDuplicates, Redact: p.Redact,
		MaxResponseBytes: p.MaxResponseBytes, MaxRecords: p.MaxRecords, MaxBytes: p.MaxBytes,
		FingerprintWindowUs: Micros(p.FingerprintWindow), Caller: p.Caller, BirthLeadUs: lead,
		KeepForever: p.KeepForever,
	}
}

func policyFromProto(p *fsmpb.Policy) Policy {
	lead := maxBirthLead
	if us := p.GetBirthLeadUs(); us != 0 {
		lead = Duration(us)
	}
	return Policy{
		TTL: Duration(p.GetTtlUs()), Retention: Duration(p.GetRetentionUs()),
		Lease: Duration(p.GetLeaseUs()), MaxLease: Duration(p.GetMaxLeaseUs()),
		RerunOnLeaseExpiry: p.GetRerunOnLeaseExpiry(), RerunOnExpired: p.GetRerunOnExpired(),
		RejectDuplicates: p.GetRejectDuplicates(), Redact: p.GetRedact(),
		MaxResponseBytes: p.GetMaxResponseBytes(), MaxRecords: p.GetMaxRecords(), MaxBytes: p.GetMaxBytes(),
		FingerprintWindow: Duration(p.GetFingerprintWindowUs()), Caller: p.GetCaller(), BirthLead: lead,
		KeepForever: p.GetKeepForever(),
	}
}
