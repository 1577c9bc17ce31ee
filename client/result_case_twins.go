package client

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"slices"
	"strings"
)

// decodeWithoutCaseTwins matches names in any case, but skips a member such as "id" if its object
// also has "ID", and only that is the exact name of a field.
func decodeWithoutCaseTwins(b []byte, p any) error {
	var options json.Options
	var filtered any // the struct whose object is about to be read without its twins
	skipTwins := json.UnmarshalFromFunc(func(dec *jsontext.Decoder, p any) error {
		t := reflect.TypeOf(p).Elem()
		if _, own := p.(json.Unmarshaler); own || p == filtered || t.Kind() != reflect.Struct || dec.PeekKind() != '{' {
			filtered = nil
			return errors.ErrUnsupported
		}
		object, err := dec.ReadValue()
		if err != nil {
			return err
		}
		filtered = p
		return json.Unmarshal(withoutCaseTwins(object, t), p, options)
	})
	options = json.JoinOptions(anyCase, json.WithUnmarshalers(json.JoinUnmarshalers(exactNumbers, skipTwins)))
	return json.Unmarshal(b, p, options)
}

func withoutCaseTwins(object jsontext.Value, t reflect.Type) jsontext.Value {
	members := jsonObjectMembers(object)
	byLowerName := map[string][]string{}
	for name := range members {
		lower := strings.ToLower(name)
		byLowerName[lower] = append(byLowerName[lower], name)
	}

	before := len(members)
	for _, names := range byLowerName {
		if len(names) == 1 {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return hasFieldNamed(t, name) })
		if len(others) < len(names) {
			for _, name := range others {
				delete(members, name)
			}
		}
	}
	if len(members) < before {
		object, _ = json.Marshal(members, jsontext.PreserveRawStrings(true)) // they have just been read as JSON
	}
	return object
}

func hasFieldNamed(t reflect.Type, name string) bool {
	probe, _ := json.Marshal(map[string]any{name: nil})
	return !errors.Is(json.Unmarshal(probe, reflect.New(t).Interface(), decoding, json.RejectUnknownMembers(true)), json.ErrUnknownName)
}
