package gateway

import (
	"encoding/json/jsontext"
	"slices"
	"strings"
)

// literalMark precedes a value that looks misspelt, but is meant as it is written.
const literalMark = "literal:"

// removeLiteralMarks moves the marks from the rule's values to its literals. It changes no slice of the caller.
func (r *Rule) removeLiteralMarks() {
	unmark := func(value, rest string) string {
		plain, marked := strings.CutPrefix(value, literalMark)
		if marked {
			r.literals = append(r.literals, plain+rest)
		}
		return plain
	}
	unmarkText := func(text string) string { return unmark(text, "") }
	unmarkPattern := func(p Pattern) Pattern { return Pattern(unmarkText(string(p))) }

	r.Path, r.Query, r.KeyMode = unmarkText(r.Path), unmarkText(r.Query), unmarkText(r.KeyMode)
	r.Methods, r.IgnoreQuery = convertEach(r.Methods, unmarkText), convertEach(r.IgnoreQuery, unmarkText)
	r.Ignore, r.FormerIgnore = convertEach(r.Ignore, unmarkPattern), convertEach(r.FormerIgnore, unmarkPattern)
	r.Keys = convertEach(r.Keys, func(k KeySource) KeySource { return KeySource{unmark(k.Kind, ":"+k.Name), k.Name} })
	r.SoftFail = convertEach(r.SoftFail, func(m Match) Match {
		return Match{jsontext.Pointer(unmark(string(m.Pointer), "="+m.Value)), m.Value}
	})
}

// convertEach returns a converted copy. A nil list stays nil, and an empty one empty.
func convertEach[T any](list []T, convert func(T) T) []T {
	list = slices.Clone(list)
	for i := range list {
		list[i] = convert(list[i])
	}
	return list
}
