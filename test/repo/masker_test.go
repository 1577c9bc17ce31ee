package repotest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// outputMasker puts placeholders in the place of what differs from run to run. Fencing tokens and
// ids are numbered in their order, so a value that is repeated in one text must be repeated
// in the other too.
type outputMasker struct {
	seen map[string]string
}

func newOutputMasker() *outputMasker { return &outputMasker{map[string]string{}} }

var (
	fencingTokenPattern = regexp.MustCompile(`\b[0-9]{16}\b`)
	idPattern           = regexp.MustCompile(`\b(?:[A-Z2-7]{26}|[0-9a-f]{32})\b`)
	masks               = []struct {
		shape *regexp.Regexp
		name  string
	}{
		{regexp.MustCompile(`\b[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z`), "<time>"},
		// Replays are counted about once a second.
		{regexp.MustCompile(`"replays":[0-9]+(,"lastReplayedAt":"<time>")?`), `"replays":<number>`},
		{regexp.MustCompile(`"retryAfterMs":[0-9]+`), `"retryAfterMs":<ms>`},
		{regexp.MustCompile(`"(appliedIndex|lag|term|lastContactMs)":[0-9]+`), `"$1":<number>`},
		{regexp.MustCompile(`"stateHash":"[0-9a-f]{16}"`), `"stateHash":"<hash>"`},
		{regexp.MustCompile(`\bleader n[123]\b`), "leader n<leader>"},
		{regexp.MustCompile(`\bn[123] leads\b`), "n<leader> leads"},
		{regexp.MustCompile(`\bcharge-[a-z2-7]{6}\b`), "charge-<random>"},
		// The sweep, which may run at any time, drops the bytes of an expired
		// outcome and so makes another version of the record.
		{regexp.MustCompile(`("status":"expired","attempt":[0-9]+,"version":)[23]\b`), "$1<2 or 3>"},
	}
)

func (m *outputMasker) mask(s string) string {
	number := func(kind string) func(string) string {
		return func(id string) string {
			if m.seen[id] == "" {
				m.seen[id] = fmt.Sprintf("<%s %d>", kind, len(m.seen)+1)
			}
			return m.seen[id]
		}
	}
	s = fencingTokenPattern.ReplaceAllStringFunc(s, number("token"))
	s = idPattern.ReplaceAllStringFunc(s, number("id"))
	for _, k := range masks {
		s = k.shape.ReplaceAllString(s, k.name)
	}
	return s
}

// firstDifference describes the first line in which two masked texts differ, or returns "" when
// there is none.
func firstDifference(want, got string) string {
	a := strings.Split(strings.TrimRight(want, "\n"), "\n")
	b := strings.Split(strings.TrimRight(got, "\n"), "\n")
	for i := range max(len(a), len(b)) {
		var x, y string
		if i < len(a) {
			x = a[i]
		}
		if i < len(b) {
			y = b[i]
		}
		if x != y || i >= len(a) || i >= len(b) {
			return fmt.Sprintf("line %d of the output is\n\t%s\nand not\n\t%s", i+1, y, x)
		}
	}
	return ""
}

// A changed line of output is found, and a masked value must keep its shape and its identity.
func TestOutputMaskingDoesNotHideRealChanges(t *testing.T) {
	t.Parallel()
	const real = `{"outcome":"reserved","token":"1796066656701778","attemptId":"PN3J3FBFJP6SW5Y7X6WUCL2BPZ",` +
		`"at":"2026-11-30T19:24:16.701Z"}` + "\n201\n1796066656701778\n"
	const same = `{"outcome":"reserved","token":"1796099999999999","attemptId":"AAAAAAAAAAAAAAAAAAAAAAAAAA",` +
		`"at":"2027-01-01T00:00:00.000Z"}` + "\n201\n1796099999999999\n"
	if d := firstDifference(newOutputMasker().mask(same), newOutputMasker().mask(real)); d != "" {
		t.Errorf("two runs that differ only in ids and times still differ after masking: %s", d)
	}

	for _, other := range []string{
		strings.Replace(real, "reserved", "replayed", 1),
		strings.Replace(real, "201", "200", 1),
		strings.Replace(real, "1796066656701778", "17960666567", 1),
		strings.Replace(real, "PN3J", "pn3j", 1),
		strings.Replace(real, "2026-11-30T", "2026-11-30 ", 1),
		strings.Replace(real, "1796066656701778\n", "1796066656701779\n", 1), // not the token above
		strings.TrimSuffix(real, "1796066656701778\n"),
		real + "more\n",
	} {
		if firstDifference(newOutputMasker().mask(other), newOutputMasker().mask(real)) == "" {
			t.Errorf("masking hides the change in this output:\n%s", other)
		}
	}
}
