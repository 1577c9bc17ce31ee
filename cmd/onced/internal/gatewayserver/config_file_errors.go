package gatewayserver

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/onced/onced/internal/textfile"
)

// explainDecodeError returns an error of decodeGatewayFile with the file's name, the line and a hint.
func explainDecodeError(name string, text []byte, err error, nearest func(string, []string) string) error {
	unknown, isUnknown := errors.AsType[*toml.StrictMissingError](err)
	if !isUnknown {
		line := findTOMLErrorLine(text, err)
		return configErrorf("--config %s, line %d: %s", name, line, tomlErrorMessage(err)+textfile.LookalikeHint(text, line))
	}

	line, _ := unknown.Errors[0].Position()
	path := unknown.Errors[0].Key()
	message := fmt.Sprintf("--config %s, line %d: unknown key %q", name, line, strings.Join(path, "."))
	key := path[len(path)-1]
	if slices.ContainsFunc(options, func(o option) bool { return o.key == key && o.process != nil }) {
		return &ConfigError{message, "it applies to the whole gateway: move it above the routes"}
	}
	if near := nearest(key, configKeysForTypoSuggestions()); near != "" {
		return &ConfigError{message, "did you mean: " + near}
	}
	return &ConfigError{message, "the keys are in docs/reference/settings.md#gateway"}
}

// wrongTypePattern matches the library's messages about a value of the wrong type.
var wrongTypePattern = regexp.MustCompile(`^cannot (?:decode TOML|store an?) (?:local )?([a-z ]+?) in(?:to)? `)

// tomlErrorMessage returns the library's message, without the Go types that it may name.
func tomlErrorMessage(err error) string {
	message := strings.TrimPrefix(err.Error(), "toml: ")
	match := wrongTypePattern.FindStringSubmatch(message)
	if match == nil {
		return message
	}
	if slices.Contains([]string{"date", "time", "datetime"}, match[1]) {
		return "a TOML date or time is not a valid value for this key: put it in quotes"
	}
	return "a TOML " + match[1] + " is not a valid value for this key"
}

// findTOMLErrorLine returns the line of an error. The library names none for ttl = 30, and the
// first line for a nested array. Then more and more lines are parsed, until the error appears.
func findTOMLErrorLine(text []byte, want error) int {
	if malformed, ok := errors.AsType[*toml.DecodeError](want); ok {
		if line, _ := malformed.Position(); line > 1 {
			return line
		}
	}

	lines := bytes.SplitAfter(text, []byte("\n"))
	for n := range lines {
		_, err := decodeGatewayFile(bytes.Join(lines[:n+1], nil))
		if err != nil && err.Error() == want.Error() {
			return n + 1
		}
	}
	return len(lines)
}

// configKeysForTypoSuggestions returns the keys of the file. Of several keys that are equally near to a
// misspelt one, the first is suggested.
func configKeysForTypoSuggestions() (keys []string) {
	firstOfRoute := slices.IndexFunc(options, func(o option) bool { return o.route != nil })
	all := slices.Insert(slices.Clone(options), firstOfRoute, option{key: "routes"})
	slices.SortStableFunc(all, func(a, b option) int { return a.hint - b.hint })
	for _, o := range all {
		keys = append(keys, o.key)
	}
	return keys
}
