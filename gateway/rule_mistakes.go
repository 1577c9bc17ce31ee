package gateway

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// This file refuses rules that are well-formed, but do not do what they say. buildRuleset accepts them,
// because an earlier release may have served them, and CompareRules must know what they guarded.

// MistakeError is the Err of a RuleError for a setting that cannot have the effect that it seems to have.
type MistakeError struct {
	Setting string // its name in a gateway's file
	Problem string
	Remedy  string // the correction, and how to keep what the setting does as it is written
}

func (e *MistakeError) Error() string { return e.Setting + ": " + e.Problem + ": " + e.Remedy }

// ValidateRules makes those checks of New that need neither a client nor a file. Its error is a *RuleError.
func ValidateRules(rules []Rule) error {
	set, err := buildRuleset(rules)
	if err != nil {
		return err
	}
	return set.findMistake(rules)
}

// findMistake returns a *RuleError for the first mistake, or nil. written are the rules that rs was built from.
func (rs *ruleset) findMistake(written []Rule) error {
	for i := range rs.rules {
		if mistake := rs.rules[i].findMisspelling(); mistake != nil {
			return &RuleError{i, mistake}
		}
	}
	for i := range rs.rules {
		if mistake := cmp.Or(rs.findHidingRule(i, written), findUnusedSetting(i, written)); mistake != nil {
			return &RuleError{i, mistake}
		}
	}
	return rs.findTiedRules()
}

// findUnusedSetting refuses a middleware's rule that guards nothing, but has a setting that no guarding rule has.
// A copy of a guarding rule is no mistake. A gateway knows which settings a route has inherited, and checks that itself.
func findUnusedSetting(index int, written []Rule) *MistakeError {
	r := written[index]
	if r.Methods == nil || len(r.Methods) > 0 || r.isForProxy() {
		return nil
	}
	for _, s := range [][2]string{
		{"key", "Keys"},
		{"operation", "Operation"},
		{"status", "Statuses"},
		{"success", "Success"},
		{"action-header", "ActionHeader"},
		{"soft-fail", "SoftFail"},
	} {
		field := func(r Rule) reflect.Value { return reflect.ValueOf(r).FieldByName(s[1]) }
		usesIt := func(other Rule) bool {
			return (other.Methods == nil || len(other.Methods) > 0) && reflect.DeepEqual(field(other).Interface(), field(r).Interface())
		}
		if !field(r).IsZero() && !slices.ContainsFunc(written, usesIt) {
			return &MistakeError{
				s[0], "the rule guards no method, so its " + s[1] + " has no effect",
				"set it in the rules that need it. To keep today's behaviour, remove it",
			}
		}
	}
	return nil
}

// isForProxy reports whether a rule has an upstream, as each route in a gateway's file has.
func (r *Rule) isForProxy() bool { return r.Upstream != nil || len(r.Upstreams) > 0 }

// spellMethods returns a list of methods as the rule's author writes it: in TOML or in Go.
func (r *Rule) spellMethods(methods ...string) string {
	quoted := make([]string, len(methods))
	for i, method := range methods {
		if slices.Contains(r.literals, method) {
			method = literalMark + method
		}
		quoted[i] = strconv.Quote(method)
	}
	if r.isForProxy() {
		return "methods = [" + strings.Join(quoted, ", ") + "]"
	}
	return "Methods: []string{" + strings.Join(quoted, ", ") + "}"
}

// spellCondition returns an entry of soft-fail as the rule's author writes it.
func (r *Rule) spellCondition(m Match) string {
	if !r.isForProxy() {
		return fmt.Sprintf("{Pointer: %q, Value: %#q}", m.Pointer, m.Value)
	}
	if strings.ContainsFunc(m.text(), func(c rune) bool { return c == '\'' || c < ' ' }) {
		return strconv.Quote(m.text())
	}
	return "'" + m.text() + "'"
}
