package keys

import (
	"context"
	"regexp"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// effectIDPattern matches an effect id, also with the suffix of one of several effects.
var effectIDPattern = regexp.MustCompile(`^[0-9a-f]{32}([._:-]|$)`)

// maxEffectIDLookups is how many keys of that form are looked up.
const maxEffectIDLookups = 100

// warnIfKeyIsEffectID warns if a row has an effect id in place of its key. Callers may use keys of
// the same form, so it cannot be refused.
func (im *importer) warnIfKeyIsEffectID(ctx context.Context, row outcomefile.Row, stored string) {
	if im.effectIDLookups >= maxEffectIDLookups || !effectIDPattern.MatchString(row.Key) {
		return
	}
	im.effectIDLookups++
	if _, err := im.client.Do(ctx, im.App, "GET", cli.NamespaceAPIPath(im.namespace, "records", stored), nil, 0); err != nil {
		im.effectIDLookups = maxEffectIDLookups
		im.warnOnce(row, "the cluster does not know this key, and it looks like an effect id. "+
			"With redrive, receivers get that id in place of the key. "+
			`Importing it protects nothing: the retry would run again. See docs/keys/import.md, "Keys with redrive"`)
	}
}
