package main

import (
	"context"
	"regexp"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// effectID matches an effect id, also with the suffix of one of several effects.
var effectID = regexp.MustCompile(`^[0-9a-f]{32}([._:-]|$)`)

// mostSuspects is how many keys of that form are looked up.
const mostSuspects = 100

// suspect warns if a row has an effect id in place of its key. Callers may use keys of
// the same form, so it cannot be refused.
func (t *telling) suspect(ctx context.Context, row outcomefile.Row, stored string) {
	if t.suspects >= mostSuspects || !effectID.MatchString(row.Key) {
		return
	}
	t.suspects++
	if _, err := t.client.do(ctx, t.app, "GET", namespacePath(t.namespace, "records", stored), nil, 0); err != nil {
		t.suspects = mostSuspects
		t.warn(row, "the cluster does not know this key, and it looks like an effect id. With redrive, receivers get that id in place of the key. "+
			`Importing it protects nothing: the retry would run again. See docs/held-namespace.md, "Keys with redrive"`)
	}
}
