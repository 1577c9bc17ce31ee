package client

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/idem"
)

// lostIDPattern matches what fmt, reflect and text/template print for a value that is missing, or of
// which they have only the address. A wrong verb as in "%!s(int=7001)" keeps the id, so its key is valid.
var lostIDPattern = regexp.MustCompile(`(^|:)<(nil|no value|invalid reflect\.Value|invalid Value)>(:|$)|` +
	`%![a-zA-Z]\((<nil>\)|MISSING\)|BADINDEX\)|PANIC=|\*[^=]+=(<nil>|0x[0-9a-f]+)\))`)

// KeyOf forms a key from ids of any length with any printable characters, as in
// KeyOf("invoice", email). It joins them with colons, so only the last should contain
// one. A result that the API would refuse is replaced by a digest, the same as in the
// Python and TypeScript clients. An empty part is ErrKeyMissing: all calls that lack the
// id would share one key. So is a part that is only what fmt or a template prints for a
// missing value, such as "<nil>" or "%!s(<nil>)".
func KeyOf(parts ...string) (string, error) {
	if len(parts) == 0 || slices.ContainsFunc(parts, func(p string) bool { return strings.TrimSpace(p) == "" }) {
		return "", &idem.Error{Code: idem.CodeKeyMissing, Detail: "a part of the key is empty"}
	}
	key := strings.Join(parts, ":")
	switch {
	case strings.ContainsAny(key, "<%") && lostIDPattern.MatchString(key):
		return "", &idem.Error{Code: idem.CodeKeyMissing, Detail: "a part of the key is what Go prints in place of a missing id: " +
			strings.Trim(lostIDPattern.FindString(key), ":")}
	case strings.ContainsFunc(key, func(r rune) bool { return r == utf8.RuneError || !strconv.IsGraphic(r) }):
		return "", &idem.Error{Code: idem.CodeKeyInvalid, Detail: "a part of the key has a character that is not printable"}
	case idem.CheckKey(key) != nil:
		return idem.StoredKey(key, ""), nil
	}
	return key, nil
}
