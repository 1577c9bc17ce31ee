package fsm

import (
	"fmt"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Level is the highest feature level that this version knows. A cluster works at
// its active level. The log raises that level only when every node knows the next
// one. Until then nothing new is used, so the previous version can read all data
// and continue with it. Every version works at every level from 1.
const Level = 9

// ClosedLevel is the highest level that gains no more rules. An existing cluster
// rises beyond it only if a person asks for that.
const ClosedLevel = 9

// The levels of rules that came without a new operation or field.
const (
	keptEffectLevel                = 4 // a release keeps the effect id
	noPointersWithoutResponseLevel = 4 // a record without a response has no pointers to redacted values
	strictImportLevel              = 4 // an import cannot fail a redriven key
	earlyAbandonLevel              = 7 // after a restore, an abandon that overtakes its reserve is not refused
)

// SentKeyLevel is the level from which a claim keeps its key as the caller sent it.
const SentKeyLevel = 6

// OverlapLevel is the level from which a leader may have several entries under way. It changes no rule for keys.
// A node of an earlier release takes only one of them on a full disk, and then none that would free space.
const OverlapLevel = 8

// unbindLevel is the level from which a resolve can unbind a key.
const unbindLevel = 7

// LargeResponsesLevel is the level from which a new namespace stores DefaultMaxResponseBytes, and
// any namespace can store up to MaxResponseBytes.
const LargeResponsesLevel = 9

// EscapedCallerRuleLevel is the level from which the audit trail escapes all characters of a caller
// rule that are not ASCII.
const EscapedCallerRuleLevel = 9

// DigestVersionLevel is the level from which a record keeps the version of its caller's digests.
const DigestVersionLevel = 9

// UnboundDoubtLevel is the level from which a doubt can ask that not_applied releases the key unbound.
const UnboundDoubtLevel = 9

// dropConflictingProbeLevel is the level from which a key loses its probe if an attempt under another of its
// names takes it over with another probe.
const dropConflictingProbeLevel = 9

// KeepByDefaultLevel is the level from which a new namespace keeps its keys for ever, kept keys count towards
// no quota and can be forgotten, a redaction covers what is kept, and a longer retention covers stored keys.
const KeepByDefaultLevel = 9

// fullHoldLevel is the level from which a hold grants no key, unless the namespace has a shorter birthLead than
// the default.
const fullHoldLevel = 9

// levelGatedFeature is an operation or field that came after level 1.
type levelGatedFeature struct {
	level uint32
	used  func(c *Command) bool
}

// features says which operations and fields of a command need a level above 1. Any other change
// to what an entry does must check Machine.Level where it is applied, even if it fixes a fault:
// a restore applies an archive's old entries with this code, and compares the state hashes.
var features = []levelGatedFeature{
	{2, func(c *Command) bool {
		return c.Op == fsmpb.Op_OP_TOKEN_PUT || c.Op == fsmpb.Op_OP_TOKEN_DELETE || c.Grant != nil || c.Credential != ""
	}},
	{2, func(c *Command) bool {
		return c.Op >= fsmpb.Op_OP_NODE_WISH && c.Op <= fsmpb.Op_OP_NODE_DRAIN || c.Wish != 0 || c.Join != nil
	}},
	{2, func(c *Command) bool {
		return c.Op >= fsmpb.Op_OP_NAMESPACE_HOLD && c.Op <= fsmpb.Op_OP_REDACT || len(c.Settlements) > 0 ||
			c.Policy != nil && c.Policy.BirthLeadUs != nil
	}},
	{2, func(c *Command) bool { return c.Probe != "" || c.Traceparent != "" }},
	{3, func(c *Command) bool { return c.RedriveForUs != 0 || c.AllAttempts }},
	{EncryptionLevel, commandUsesEncryption},
	{SentKeyLevel, func(c *Command) bool { return c.SentKey != "" }},
	{6, func(c *Command) bool { return c.Op == fsmpb.Op_OP_ABANDON || c.Generation != 0 }},
	{7, func(c *Command) bool { return c.Policy != nil && c.Policy.KeepForever != nil }},
	{unbindLevel, func(c *Command) bool { return c.Op == fsmpb.Op_OP_RESOLVE && c.Unbound }},
	{LargeResponsesLevel, func(c *Command) bool {
		return c.Policy != nil && (c.Policy.MaxResponseBytesIfNew != nil || c.Policy.GetMaxResponseBytes() > maxResponseBytesAtLevel8)
	}},
	{EscapedCallerRuleLevel, func(c *Command) bool { return !IsASCII(c.Policy.GetCaller()) }},
	{DigestVersionLevel, func(c *Command) bool { return c.DigestVersion != 0 }},
	{UnboundDoubtLevel, func(c *Command) bool { return c.Op == fsmpb.Op_OP_DOUBT && c.Unbound }},
	{KeepByDefaultLevel, func(c *Command) bool {
		return c.Op == fsmpb.Op_OP_FORGET || c.BeforeUs != 0 || c.FromKey != "" || c.Policy != nil && c.Policy.KeepForeverIfNew != nil
	}},
}

// LevelOf returns the level that a command needs.
func LevelOf(c *Command) uint32 {
	need := uint32(1)
	for _, f := range features {
		if f.level > need && f.used(c) {
			need = f.level
		}
	}
	return need
}

// Level returns the active feature level. It never falls.
func (m *Machine) Level() uint32 { return max(1, m.level) }

// LevelHeld reports whether only a person may raise the level.
func (m *Machine) LevelHeld() bool { return m.levelHeld }

// raiseOrHoldFeatureLevel raises the level, or makes it wait for a person.
func (m *Machine) raiseOrHoldFeatureLevel(c *Command) Result {
	before := m.Level()
	switch {
	case c.Hold == (c.Level > 0):
		return refuse(idem.CodeInvalidRequest, "level: give a level, or hold")
	case c.Hold && m.levelHeld, !c.Hold && m.levelHeld && !c.Force, !c.Hold && !m.levelHeld && c.Level <= before:
		return Result{Outcome: OutcomeDone}
	case c.Hold:
		m.levelHeld = true
		m.addAuditEntry(c, "level", fmt.Sprintf("held at %d", before))
	default:
		detail := fmt.Sprintf("no longer held at %d", before)
		if c.Level > before {
			m.level, detail = c.Level, fmt.Sprintf("from %d to %d", before, c.Level)
		}
		if before < KeepByDefaultLevel && m.Level() >= KeepByDefaultLevel {
			m.markEarlierRedactions()
		}
		m.levelHeld = false
		m.addAuditEntry(c, "level", detail)
	}
	return Result{Outcome: OutcomeDone, Changed: true}
}

// Level returns the active feature level of the view.
func (v *View) Level() uint32 { return max(1, v.header.Level) }
