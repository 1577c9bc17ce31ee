package gateway

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// KeySource is a location where the key of a request may be found.
type KeySource struct {
	Kind string // one of FromHeader, FromBody, FromQuery, FromPath, FromJoin and FromFingerprint
	// Name is that of the header, parameter or placeholder, a JSON pointer into the body, or "trade". For
	// FromJoin it lists the sources that make up the key, as in "body:/type + body:/id" or "text:order + body:/id".
	Name string
}

// The kinds of a KeySource.
const (
	FromHeader      = "header"
	FromBody        = "body"
	FromQuery       = "query"
	FromPath        = "path"
	FromJoin        = "join"
	FromFingerprint = "fingerprint"
)

// UnmarshalText parses a source such as "header:Idempotency-Key",
// "body:/idempotencyKey", "query:id", "path:id", "join:body:/type + body:/id" or "fingerprint:trade".
func (k *KeySource) UnmarshalText(b []byte) error {
	text, isLiteral := strings.CutPrefix(strings.TrimSpace(string(b)), literalMark)
	kind, name, _ := strings.Cut(text, ":")
	s := KeySource{kind, name}
	if err := s.validate(); err != nil {
		return err
	}
	if kind == FromHeader {
		s.Name = http.CanonicalHeaderKey(name)
	}
	if isLiteral {
		s.Kind = literalMark + kind
	}
	*k = s
	return nil
}

func (k KeySource) String() string { return k.Kind + ":" + k.Name }

func (k KeySource) validate() error {
	switch k.Kind {
	case FromHeader:
		if !idem.IsHeaderName(k.Name) {
			return fmt.Errorf("%q is not a header name such as Idempotency-Key", k.Name)
		}
		return nil
	case FromBody:
		return payload.ValidateJSONPointer(k.Name)
	case FromQuery:
		if k.Name == "" || strings.ContainsAny(k.Name, "?&=+ ") {
			return fmt.Errorf("%q is not the name of a query parameter, such as id", k.Name)
		}
		return nil
	case FromPath:
		if !pathKeyText.MatchString(k.Name) {
			return fmt.Errorf("%q is not the name of a placeholder: write path:id for /orders/{id}/pay", k.Name)
		}
		return nil
	case FromJoin:
		return k.validateComposite()
	case fixedText:
		return errOnlyFixedText
	case FromFingerprint:
		if k.Name != "trade" {
			return fmt.Errorf("fingerprint %q is not known: use fingerprint:trade", k.Name)
		}
		return nil
	}
	return fmt.Errorf("%q is not a key source: "+
		"use header:NAME, body:POINTER, query:NAME, path:NAME, join:SOURCE + SOURCE or fingerprint:trade", k.String())
}

// extractedKey is the key or the fingerprint of a request.
type extractedKey struct {
	sent           string   // the key as the client sent it, or ""
	key            string   // with the mode appended, if the rule uses it
	mode           string   // live or test, if the rule uses it
	otherSpellings []string // of sent: a UUID in another case, or the key as a guard reads it that decodes headers as Latin-1
	inHeader       bool     // a header has the whole key
	recoded        bool     // the key was not UTF-8, so it is not known how the service reads it
	fingerprint    *idem.Fingerprint
	absent         bool // no source has a key, not even a malformed one
	incomplete     bool // a joined key lacks a part
	unread         bool // with absent: the body is neither JSON nor a form, so it was not searched
}

// extractKeyFromSources finds the key of a request in the rule's sources. A malformed key is
// refused, and so are different keys in two sources: nothing falls back silently
// (fsm/DESIGN.md, "Why these rules"). The fingerprint is used only if no other source has
// a key.
func (r *Rule) extractKeyFromSources(in *payload.Request) (extractedKey, *idem.Error) {
	var id extractedKey
	var from KeySource
	for _, source := range r.Keys {
		if source.Kind == FromFingerprint {
			continue
		}
		key, present, err := source.readKey(r, in)
		switch {
		case err != nil:
			id.incomplete = source.Kind == FromJoin && !present
			return id, err
		case !present:
		case id.key != "" && id.key != key:
			return id, &idem.Error{
				Code:   idem.CodeKeyInvalid,
				Detail: from.String() + " and " + source.String() + " have different keys: send one of them",
			}
		case id.key == "":
			id.key, from = key, source
		}

		if present && source.Kind == FromHeader {
			id.inHeader = true
			id.recoded = !utf8.ValidString(in.HTTP.Header[source.Name][0])
			if other := idem.OtherReading(key); other != key && !id.recoded {
				id.otherSpellings = []string{other}
			}
		}
		if present && id.otherSpellings == nil {
			id.otherSpellings = source.otherUUIDSpellings(r, in, key)
		}
	}

	switch {
	case id.key != "" && r.KeyMode != "":
		mode, err := r.readLiveOrTestMode(in)
		if err != nil {
			return id, err
		}
		id.sent, id.mode, id.key = id.key, mode, id.key+":"+mode
		return id, nil
	case id.key != "":
		id.sent = id.key
		return id, nil
	}

	if !r.usesFingerprintKey() {
		id.absent = true
		return id, &idem.Error{
			Code:   idem.CodeKeyMissing,
			Detail: "the request has no key: send one by " + formatKeySources(r.Keys),
		}
	}
	var err *idem.Error
	id.fingerprint, err = r.readTradeFingerprint(in)
	id.absent = err != nil && err.Code == idem.CodeKeyMissing
	return id, err
}

func (r *Rule) usesFingerprintKey() bool {
	for _, s := range r.Keys {
		if s.Kind == FromFingerprint {
			return true
		}
	}
	return false
}

func formatKeySources(sources []KeySource) string {
	names := make([]string, len(sources))
	for i, s := range sources {
		names[i] = s.String()
	}
	return strings.Join(names, " or ")
}

// readKey reads the key from one source of r.
func (k KeySource) readKey(r *Rule, in *payload.Request) (key string, present bool, err *idem.Error) {
	switch k.Kind {
	case FromJoin:
		parts, present, err := k.readCompositeParts(r, in)
		return joinKeyParts(parts), present, err
	case FromPath:
		return r.readKeyFromPath(in.HTTP, k.Name)
	case FromQuery:
		return k.readKeyFromQuery(in.HTTP.URL.RawQuery)
	case FromHeader:
		lines := in.HTTP.Header[k.Name]
		if len(lines) == 1 && !utf8.ValidString(lines[0]) {
			lines = []string{idem.Latin1(lines[0])}
		}
		return idem.SentHeaderKey(lines)
	}

	v, ok, err := in.ValueAtPointer(k.Name)
	if !ok {
		return "", false, err
	}

	// null means that the key is missing. It must not count as an absent member, for
	// which another source would be used (B55).
	switch v.Kind() {
	case 'n':
		return "", true, &idem.Error{Code: idem.CodeKeyMissing, Detail: "the key at " + k.Name + " is null"}
	case '0':
		if !bytes.ContainsAny(v, ".eE") {
			return string(v), true, idem.CheckSentKey(string(v))
		}
	case '"':
		text, fault := jsontext.AppendUnquote(nil, v)
		if fault == nil {
			return string(text), true, idem.CheckSentKey(string(text))
		}
	}
	return "", true, &idem.Error{
		Code:   idem.CodeKeyInvalid,
		Detail: "the key at " + k.Name + " is neither a string nor a whole number",
	}
}

// readLiveOrTestMode returns live or test. A request that has neither is live.
func (r *Rule) readLiveOrTestMode(in *payload.Request) (string, *idem.Error) {
	pointer := r.KeyMode
	if pointer == "" {
		pointer = "/mode"
	}
	v, ok, err := in.ValueAtPointer(pointer)
	if err != nil {
		return "", err
	}
	if !ok {
		return "live", nil
	}
	if s := string(v); s == `"live"` || s == `"test"` {
		return strings.Trim(s, `"`), nil
	}
	return "", &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the value at " + pointer + ` must be "live" or "test"`}
}

// readTradeFingerprint reads the fingerprint of a trade from the body.
func (r *Rule) readTradeFingerprint(in *payload.Request) (*idem.Fingerprint, *idem.Error) {
	f := &idem.Fingerprint{Kind: "trade"}
	found := false
	for pointer, dst := range map[string]*string{"/exchange": &f.Exchange, "/symbol": &f.Symbol, "/action": &f.Action} {
		v, ok, err := in.ValueAtPointer(pointer)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		found = true
		text, fault := jsontext.AppendUnquote(nil, v)
		if v.Kind() != '"' || fault != nil {
			return nil, &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the value at " + pointer + " must be a string"}
		}
		*dst = string(text)
	}

	quantity, ok, err := in.ValueAtPointer("/quantity")
	if err != nil {
		return nil, err
	}
	if !found && !ok {
		return nil, &idem.Error{
			Code: idem.CodeKeyMissing,
			Detail: "the request has no key, and no trade in its body to name it by: send one by " +
				formatKeySources(r.Keys),
		}
	}

	f.Quantity = quantity
	if f.Mode, err = r.readLiveOrTestMode(in); err != nil {
		return nil, err
	}
	_, err = f.Form()
	return f, err
}
