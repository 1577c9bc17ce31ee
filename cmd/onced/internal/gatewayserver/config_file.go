package gatewayserver

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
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

// valueForRoute returns the single value that the route with this index has or inherits for a key, or nil.
func valueForRoute[T any](f *gatewayFile, index int, key string) *T {
	if index < len(f.routes) && f.routes[index][key] != nil {
		return valueOfKey[*T](f.routes[index], key)
	}
	return valueOfKey[*T](f.top, key)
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

// decodeGatewayFile decodes the text of the file.
func decodeGatewayFile(text []byte) (*gatewayFile, error) {
	var table map[string]any
	if err := toml.Unmarshal(text, &table); err != nil {
		return nil, err
	}
	if err := rejectAmbiguousKeys(table); err != nil {
		return nil, err
	}

	document := newTOMLTargetStruct()
	if err := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(document.Interface()); err != nil {
		return nil, err
	}
	return gatewayFileFromStruct(document), nil
}

// rejectAmbiguousKeys refuses what the library would fit into the struct by a guess. It ignores the
// case of keys, so that [[Routes]] would replace all [[routes]], and it takes a table for a list.
func rejectAmbiguousKeys(table map[string]any) error {
	spellings := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(table)) {
		lower := strings.ToLower(key)
		if other, seen := spellings[lower]; seen {
			return fmt.Errorf("%s and %s are the same key: use only %s", other, key, lower)
		}
		spellings[lower] = key

		list, isList := table[key].([]any)
		if lower == "routes" && !isList {
			return errors.New("routes is a list: begin each route with [[routes]]")
		}
		for _, item := range list {
			route, _ := item.(map[string]any)
			if err := rejectAmbiguousKeys(route); err != nil {
				return err
			}
		}
	}
	return nil
}

// readGatewayFile reads the file. Its errors name the line.
func readGatewayFile(from Source) (_ *gatewayFile, text []byte, err error) {
	name, nearest := from.File, from.Nearest
	if name == "" {
		return &gatewayFile{top: configSection{}}, nil, nil
	}
	if from.text != nil {
		text = []byte(*from.text)
	} else if text, err = textfile.Read(name); err != nil {
		return nil, nil, configErrorf("--config %s: %v", name, cmp.Or(errors.Unwrap(err), err))
	}

	file, err := decodeGatewayFile(text)
	if err != nil {
		return nil, nil, explainDecodeError(name, text, err, nearest)
	}
	return file, text, nil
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
		rule.MethodsInherited = routes[i]["methods"] == nil
		if routes[i]["respond-early"] == nil && (f.presetForRoute(routes[i]) != "" || rule.RedriveFor != 0) {
			rule.RespondEarly = false // it was meant for the routes that can have it
		}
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
