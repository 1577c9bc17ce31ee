package gateway

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// fixedText is the kind of a part of a join that is the same in every request. It is no source of a key.
const fixedText = "text"

var errOnlyFixedText = errors.New("fixed text alone would give every request the same key: " +
	"join it with a field, as in join:text:order + body:/order")

func (k KeySource) isFixedText() bool { return k.Kind == fixedText }

func (k KeySource) hasFixedText() bool {
	return slices.ContainsFunc(k.splitComposite(), KeySource.isFixedText)
}

// splitComposite returns the sources that a FromJoin source joins, or else the source itself.
func (k KeySource) splitComposite() []KeySource {
	if k.Kind != FromJoin {
		return []KeySource{k}
	}
	var parts []KeySource
	for text := range strings.SplitSeq(k.Name, "+") {
		kind, name, _ := strings.Cut(strings.TrimSpace(text), ":")
		if kind == FromHeader {
			name = http.CanonicalHeaderKey(name)
		}
		parts = append(parts, KeySource{kind, name})
	}
	return parts
}

// flattenKeySources returns every source that the rule reads a key, or a part of one, from.
func (r *Rule) flattenKeySources() (all []KeySource) {
	for _, k := range r.Keys {
		all = append(all, k.splitComposite()...)
	}
	return slices.DeleteFunc(all, KeySource.isFixedText)
}

func (k KeySource) validateComposite() error {
	parts := k.splitComposite()
	if !slices.ContainsFunc(parts, func(part KeySource) bool { return !part.isFixedText() }) {
		return errOnlyFixedText
	}
	if len(parts) < 2 {
		return errors.New("join needs two or more sources, as in join:body:/type + body:/id")
	}
	for _, part := range parts {
		if part.isFixedText() {
			if !pathKeyText.MatchString(part.Name) {
				return fmt.Errorf("join: the text %q must consist of ASCII letters, digits, - and _, as in text:order", part.Name)
			}
			continue
		}
		if part.Kind != FromHeader && part.Kind != FromBody && part.Kind != FromQuery && part.Kind != FromPath {
			return fmt.Errorf("join: %q is not header:NAME, body:POINTER, query:NAME, path:NAME or text:WORD; "+
				"a + separates the sources", strings.TrimSuffix(part.String(), ":"))
		}
		if err := part.validate(); err != nil {
			return fmt.Errorf("join: %w", err)
		}
	}
	return nil
}

// partEscaper keeps the separator out of the parts, so that different parts never give one key.
var partEscaper = strings.NewReplacer("%", "%25", ":", "%3A")

// readCompositeParts returns the escaped values of the parts. If only some parts are there, present is
// false and err is set.
func (k KeySource) readCompositeParts(r *Rule, in *payload.Request) (values []string, present bool, err *idem.Error) {
	var missing []KeySource
	for _, part := range k.splitComposite() {
		if part.isFixedText() {
			values = append(values, part.Name)
			continue
		}
		value, found, refused := part.readKey(r, in)
		present = present || found
		switch {
		case refused != nil:
			return nil, true, refused
		case found:
			values = append(values, partEscaper.Replace(value))
		default:
			missing = append(missing, part)
		}
	}

	if !present {
		return nil, false, nil
	}
	if len(missing) > 0 {
		return nil, false, &idem.Error{
			Code:   idem.CodeKeyMissing,
			Detail: "a part of the key is missing: send " + missing[0].String(),
		}
	}
	return values, true, nil
}

// joinKeyParts returns the values with a colon between them. Records are found by this text, so its form
// must never change.
func joinKeyParts(values []string) string {
	key := strings.Join(values, ":")
	if utf8.RuneCountInString(key) > idem.MaxSentKeyLength {
		key = fmt.Sprintf("sha256-%x", sha256.Sum256([]byte(key))) // without a colon, unlike every shorter one
	}
	return key
}

// readKeyFromQuery reads the key from a parameter of the query.
func (k KeySource) readKeyFromQuery(query string) (key string, present bool, err *idem.Error) {
	for _, p := range payload.ParseQueryParams(query) {
		if p[0] != k.Name {
			continue
		}
		if present { // services do not agree on which one counts
			return "", true, &idem.Error{
				Code:   idem.CodeKeyInvalid,
				Detail: "the query has the parameter " + k.Name + " twice: send one",
			}
		}
		key, present = p[1], true
	}
	if !present {
		return "", false, nil
	}
	return key, true, idem.CheckSentKey(key)
}
