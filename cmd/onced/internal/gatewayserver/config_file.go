package gatewayserver

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/textfile"
)

// gatewayFile is the content of the --config file of gateway. The settings above the
// routes are the defaults for each route. If there are no routes, they are the only
// route.
type gatewayFile struct {
	top    configSection
	routes []configSection
}

// configSection holds the values of a route, or those above the routes, by their keys. Each value
// has the type that its parser in options gives it. A missing value is nil.
type configSection map[string]any

// valueOfKey returns the value of a key, or nil.
func valueOfKey[T any](s configSection, key string) (value T) {
	if s[key] == nil {
		return value
	}
	return s[key].(T)
}

// newTOMLTargetStruct returns a pointer to a struct with a field for each key. With a struct, the
// TOML library finds unknown keys and wrong types, and names their lines.
func newTOMLTargetStruct() reflect.Value {
	var top, route []reflect.StructField
	for _, o := range options {
		field := reflect.StructField{Name: goFieldNameForKey(o.key), Tag: reflect.StructTag(fmt.Sprintf("toml:%q", o.key))}
		if o.route != nil {
			field.Type = o.route.inFile
			route = append(route, field)
		} else {
			field.Type = o.process.inFile
		}
		top = append(top, field)
	}
	routes := reflect.StructField{Name: "Routes", Type: reflect.SliceOf(reflect.StructOf(route)), Tag: `toml:"routes"`}
	return reflect.New(reflect.StructOf(append(top, routes)))
}

// goFieldNameForKey returns the name of an exported field: TLS_DIR for tls-dir.
func goFieldNameForKey(key string) string {
	return strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
}

// gatewayFileFromStruct converts a struct from newTOMLTargetStruct, after it was decoded.
func gatewayFileFromStruct(document reflect.Value) *gatewayFile {
	f := &gatewayFile{top: sectionFromStruct(document.Elem())}
	for _, route := range document.Elem().FieldByName("Routes").Seq2() {
		f.routes = append(f.routes, sectionFromStruct(route))
	}
	return f
}

func sectionFromStruct(decoded reflect.Value) configSection {
	s := configSection{}
	for _, o := range options {
		switch value := decoded.FieldByName(goFieldNameForKey(o.key)); {
		case !value.IsValid() || value.IsZero():
		case o.route != nil:
			s[o.key] = o.route.fromFile(value)
		default:
			s[o.key] = value.Interface()
		}
	}
	return s
}

// readGatewayFile reads the file. Its errors name the line.
func readGatewayFile(name string, nearest func(string, []string) string) (*gatewayFile, []byte, error) {
	if name == "" {
		return &gatewayFile{top: configSection{}}, nil, nil
	}
	text, err := textfile.Read(name)
	if err != nil {
		return nil, nil, configErrorf("--config %s: %v", name, cmp.Or(errors.Unwrap(err), err))
	}

	d := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields()
	document := newTOMLTargetStruct()
	err = d.Decode(document.Interface())
	var unknown *toml.StrictMissingError
	switch {
	case err == nil:
		return gatewayFileFromStruct(document), text, nil
	case errors.As(err, &unknown):
		e := &unknown.Errors[0]
		line, _ := e.Position()
		key := strings.Join(e.Key(), ".")
		msg := fmt.Sprintf("--config %s, line %d: unknown key %s", name, line, strconv.Quote(key))
		last := e.Key()[len(e.Key())-1]
		if near := nearest(last, configKeysForTypoSuggestions()); near != "" {
			return nil, nil, &ConfigError{msg, "did you mean: " + near}
		}
		return nil, nil, &ConfigError{msg, "the keys are in docs/reference/settings.md#gateway"}
	}
	line := findTOMLErrorLine(text, err)
	return nil, nil, configErrorf("--config %s, line %d: %s", name, line, tomlErrorMessage(err)+invisibleCharacterHint(text, line))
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

// invisibleCharacterHint names a character in a line that TOML refuses and that editors do not show.
func invisibleCharacterHint(text []byte, line int) string {
	lines := strings.Split(string(text), "\n")
	switch s := lines[min(max(line, 1), len(lines))-1]; {
	case strings.Contains(s, "\u00a0"):
		return " (the line has a no-break space: use a plain one)"
	case strings.Contains(strings.TrimSuffix(s, "\r"), "\r"):
		return " (lines end with CR alone: save the file with LF or CRLF)"
	}
	return ""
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
		err := toml.Unmarshal(bytes.Join(lines[:n+1], nil), newTOMLTargetStruct().Interface())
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

// buildRules returns the rules of the file, and for each the line of its route.
func (f *gatewayFile) buildRules(text []byte) (rules []gateway.Rule, lines []int) {
	routes := f.routes
	if len(routes) == 0 {
		routes = []configSection{{}}
	}
	headers := regexp.MustCompile(`(?m)^[ \t]*\[\[[ \t]*routes[ \t]*\]\]`).FindAllIndex(text, -1)
	for i := range routes {
		rule := gateway.Rule{}
		if f.presetForRoute(routes[i]) == "trading-webhook" {
			rule = gateway.TradingWebhook()
		}
		rule.Probe = &gateway.Probe{}
		f.top.applyToRule(&rule)
		routes[i].applyToRule(&rule)
		rules = append(rules, rule)
		line := 1
		if i < len(headers) {
			line += bytes.Count(text[:headers[i][0]], []byte("\n"))
		}
		lines = append(lines, line)
	}
	return rules, lines
}

// presetForRoute returns the preset that applies to a route, or "".
func (f *gatewayFile) presetForRoute(route configSection) string {
	return string(*cmp.Or(valueOfKey[*presetText](route, "preset"), valueOfKey[*presetText](f.top, "preset"), new(presetText)))
}

// applyToRule copies the settings of the section into rule. Missing settings change nothing.
func (s configSection) applyToRule(rule *gateway.Rule) {
	for _, o := range options {
		if o.route != nil && s[o.key] != nil {
			o.route.apply(rule, s[o.key])
		}
	}
}
