// Package sentkey leads from a key as a client sent it to the name of its record. Guards,
// imports, commands and searches all go this way, so that they meet at one record.
package sentkey

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/onced/onced/idem"
)

// Key is what is known about a request's key.
type Key struct {
	Sent   string
	Caller string // "" if callers share their keys
	Mode   string // live or test on a route with key-mode, otherwise ""
}

// SeparatesCallers reports whether each caller has keys of its own under a caller rule.
func SeparatesCallers(rule string) bool { return rule != "" && rule != "none" }

// Check returns nil if a guard accepts k.
func (k Key) Check() *idem.Error {
	if k.Mode != "" && k.Mode != "live" && k.Mode != "test" {
		return &idem.Error{Code: idem.CodeInvalidRequest, Detail: "mode must be live or test"}
	}
	return idem.CheckSentKey(k.Unquoted().Sent)
}

// Unquoted returns k as a guard reads it from a header, where quotes around it are no part
// of the key. A service may have stored it with them. In a body they count.
func (k Key) Unquoted() Key {
	if inner, _, err := idem.SentHeaderKey([]string{k.Sent}); err == nil && strings.HasPrefix(k.Sent, `"`) {
		k.Sent = inner
	}
	return k
}

// WithoutCaller returns k without its caller.
func (k Key) WithoutCaller() Key { return Key{Sent: k.Sent, Mode: k.Mode} }

// Stored returns the name under which a guard claims k.
func (k Key) Stored() string {
	if k.Mode != "" {
		return idem.StoredKey(k.Sent+":"+k.Mode, k.Caller)
	}
	return idem.StoredKey(k.Sent, k.Caller)
}

// StoredVariants returns Stored, and the names of a header that is quoted, or read as Latin-1.
func (k Key) StoredVariants() []string {
	var names []string
	for _, sent := range []string{k.Sent, k.Unquoted().Sent} {
		for _, k.Sent = range []string{sent, idem.OtherReading(sent), idem.Latin1(sent)} {
			names = appendUnique(names, k.Stored())
		}
	}
	return names
}

// NamesToSearch returns every name that the record of k may have, those of StoredVariants first. The cluster
// does not know the routes of guards, so a key without a mode is sought in both.
func (k Key) NamesToSearch() []string {
	names := appendUnique(k.StoredVariants(), k.tradeFingerprintKey())
	if k.Mode == "" {
		for _, k.Mode = range []string{"live", "test"} {
			names = appendUnique(names, k.StoredVariants()...)
		}
	}
	return names
}

// NamesToImport returns the names that must have a record for k not to run again. A guard
// renames a key that begins like a generated one, and the API does not, so that has two.
func (k Key) NamesToImport() []string {
	names := appendUnique(nil, k.tradeFingerprintKey())
	if k.Caller == "" && k.Mode == "" && idem.CheckKey(k.Sent) == nil {
		names = appendUnique(names, k.Sent)
	}
	return appendUnique(names, k.Unquoted().Stored(), k.Stored())
}

var digestPattern = regexp.MustCompile(`^((sent|caller):[0-9a-f]{64}|trade:h:[0-9a-f]{64}:(live|test):\d+)$`)

// IsDigest reports whether key is a name that onced has generated.
func IsDigest(key string) bool { return digestPattern.MatchString(key) }

// tradeFingerprintKey returns the stored key of the trade that k spells out as
// trade:EXCHANGE:SYMBOL:ACTION:QUANTITY:MODE:MINUTE, or "" if k is no such key.
func (k Key) tradeFingerprintKey() string {
	p := strings.Split(k.Sent, ":")
	if len(p) != 7 || p[0] != "trade" {
		return ""
	}
	f := idem.Fingerprint{
		Kind: p[0], Exchange: p[1], Symbol: p[2], Action: p[3],
		Quantity: []byte(strconv.Quote(p[4])), Mode: p[5], Caller: k.Caller,
	}
	form, err := f.Form()
	if err != nil || idem.CheckKey(form+":"+p[6]) != nil {
		return ""
	}
	return form + ":" + p[6]
}

func appendUnique(names []string, more ...string) []string {
	for _, name := range more {
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
