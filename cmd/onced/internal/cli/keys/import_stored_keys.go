package keys

import (
	"fmt"
	"slices"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/outcomefile"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// storedKeysOfRow returns the keys under which a row is stored. If a guard may ask for one of
// several, it returns all of them. An *idem.Error is about this row alone.
func (im *importer) storedKeysOfRow(row outcomefile.Row) ([]string, error) {
	k, rule := sentkey.Key{Sent: row.Key, Caller: row.Caller, Mode: row.Mode}, cli.CallerRuleOf(im.ns)
	bare := k.Caller == "" && k.Mode == ""
	if im.stored && !bare {
		return nil, cli.UsageErrorf(
			"line %d has a caller or a mode, which --stored would ignore: leave out one or the other", row.Line)
	}
	if im.stored || k.Caller == "" && sentkey.IsDigest(k.Sent) {
		if err := idem.CheckKey(k.Sent); err != nil {
			return nil, err
		}
		return []string{k.Sent}, nil
	}
	if err := k.Check(); err != nil && (!bare || idem.CheckKey(k.Sent) != nil) { // the API's keys may be longer
		return nil, err
	}

	keys := []sentkey.Key{k}
	switch separate := sentkey.SeparatesCallers(rule); {
	case separate && !row.HasCaller:
		return nil, cli.NewExitError(
			cli.ExitUsage,
			fmt.Sprintf("line %d has no caller, and %s identifies callers by %s: "+
				"a retry would not find the key, and run again; nothing from there on was read",
				row.Line, im.namespace, rule),
			"add a column caller with the id of each key's caller; for keys that pass no gateway or middleware: --stored",
		)
	case separate && k.Caller == "":
		return nil, &idem.Error{
			Code:   idem.CodeInvalidRequest,
			Detail: "caller is empty: give the id of the caller that sent the key",
		}
	case rule == "none":
		keys[0] = k.WithoutCaller()
	case !separate && k.Caller != "":
		im.warnOnce(row, "the namespace has no caller rule, so these keys count for all callers. "+
			"To keep them apart, first: onced ns set "+im.namespace+" --caller RULE")
		keys = append(keys, k.WithoutCaller())
	}

	// The cluster knows no routes. But the policy preset gateway, which is for trades, rejects duplicates.
	if on := im.ns.Policy.OnDuplicate; !row.HasMode && on != nil && *on != "replay" {
		im.warnOnce(row, "there is no column mode. A route with key-mode, such as trading-webhook, "+
			"takes these keys for live ones, and would run test requests with them again")
	}

	var names []string
	for _, k := range keys {
		names = append(names, k.NamesToImport()...)
		if k.Mode == "" { // the route may have key-mode, where a request without a mode is live
			k.Mode = "live"
			names = append(names, slices.Compact([]string{k.Unquoted().Stored(), k.Stored()})...)
		}
	}
	return names, nil
}
