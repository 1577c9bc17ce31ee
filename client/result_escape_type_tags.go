package client

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
)

// tagMember marks a value that JSON has no form for, in the results of the Python and
// TypeScript clients (clients/vectors/values.json). Go returns such tags as data. But a
// user's object with this member is wrapped, so that no client takes it for a tag.
const tagMember = "$onced"

func escapeTypeTagLookalikes(v jsontext.Value) jsontext.Value {
	if !bytes.Contains(v, []byte(tagMember)) {
		return v
	}
	if jsonObjectMembers(v)[tagMember] == nil {
		return mapJSONChildren(v, escapeTypeTagLookalikes)
	}
	return slices.Concat([]byte(`{"$onced":"object","value":`), []byte(mapJSONChildren(v, escapeTypeTagLookalikes)), []byte(`}`))
}

func unescapeTypeTagLookalikes(v jsontext.Value) jsontext.Value {
	if !bytes.Contains(v, []byte(tagMember)) {
		return v
	}
	if m := jsonObjectMembers(v); len(m) == 2 && string(m[tagMember]) == `"object"` && jsonObjectMembers(m["value"])[tagMember] != nil {
		v = m["value"]
	}
	return mapJSONChildren(v, unescapeTypeTagLookalikes)
}

// jsonObjectMembers returns nil if v is no object.
func jsonObjectMembers(v jsontext.Value) (members map[string]jsontext.Value) {
	if json.Unmarshal(v, &members) != nil {
		return nil
	}
	return members
}

// mapJSONChildren replaces the items of an array, or the names and values of an object. All
// other bytes stay.
func mapJSONChildren(v jsontext.Value, f func(jsontext.Value) jsontext.Value) (out jsontext.Value) {
	dec := jsontext.NewDecoder(bytes.NewReader(v))
	if _, err := dec.ReadToken(); err != nil {
		return v
	}
	for copied := 0; ; {
		child, err := dec.ReadValue()
		if err != nil { // there are no more
			return append(out, v[copied:]...)
		}
		end := int(dec.InputOffset())
		out = append(append(out, v[copied:end-len(child)]...), f(child)...)
		copied = end
	}
}
