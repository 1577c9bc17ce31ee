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
	top    section
	routes []section
}

// section holds the values of a route, or those above the routes, by their keys. Each has
// the type that its row gives it in the file, and nil means that it is missing.
type section map[string]any

// valueOf returns the value of a key, or nil. T is the type in the key's row.
func valueOf[T any](s section, key string) (value T) {
	if s[key] == nil {
		return value
	}
	return s[key].(T)
}

// newDocument returns a pointer to a struct with a field for each key. With a struct, the
// TOML library finds unknown keys and wrong types, and names their lines.
func newDocument() reflect.Value {
	var top, route []reflect.StructField
	for _, o := range options {
		field := reflect.StructField{Name: fieldName(o.key), Tag: reflect.StructTag(fmt.Sprintf("toml:%q", o.key))}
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

// fieldName returns TLSDir for tls-dir. Some messages of the library name the field.
func fieldName(key string) (name string) {
	for word := range strings.SplitSeq(key, "-") {
		capitals := 1
		if word == "ca" || word == "tls" || word == "ttl" {
			capitals = len(word)
		}
		name += strings.ToUpper(word[:capitals]) + word[capitals:]
	}
	return name
}

// fileOf returns the content of a decoded document.
func fileOf(document reflect.Value) *gatewayFile {
	f := &gatewayFile{top: sectionOf(document.Elem())}
	for _, route := range document.Elem().FieldByName("Routes").Seq2() {
		f.routes = append(f.routes, sectionOf(route))
	}
	return f
}

func sectionOf(decoded reflect.Value) section {
	s := section{}
	for field, value := range decoded.Fields() {
		if !value.IsZero() {
			s[field.Tag.Get("toml")] = value.Interface()
		}
	}
	return s
}

// readGatewayFile reads the file. Its errors name the line.
func readGatewayFile(name string, nearest func(string, []string) string) (*gatewayFile, []byte, error) {
	if name == "" {
		return &gatewayFile{top: section{}}, nil, nil
	}
	text, err := textfile.Read(name)
	if err != nil {
		return nil, nil, refusef("--config %s: %v", name, cmp.Or(errors.Unwrap(err), err))
	}
	d := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields()
	document := newDocument()
	err = decode(d, document)
	var unknown *toml.StrictMissingError
	var malformed *toml.DecodeError
	switch {
	case err == nil:
		return fileOf(document), text, nil
	case errors.As(err, &unknown):
		e := &unknown.Errors[0]
		line, _ := e.Position()
		key := strings.Join(e.Key(), ".")
		msg := fmt.Sprintf("--config %s, line %d: unknown key %s", name, line, strconv.Quote(key))
		last := e.Key()[len(e.Key())-1]
		if near := nearest(last, keysToSuggest()); near != "" {
			return nil, nil, &ConfigError{msg, "did you mean: " + near}
		}
		return nil, nil, &ConfigError{msg, "the keys are in docs/reference/settings.md#gateway"}
	case errors.As(err, &malformed):
		line, _ := malformed.Position()
		reason := reasonOf(malformed)
		if m := wrongType.FindStringSubmatch(reason); m != nil {
			reason = "a TOML " + m[1] + " is not a valid value for this key"
		}
		return nil, nil, refusef("--config %s, line %d: %s", name, line, reason+invisible(text, line))
	}
	return nil, nil, refusef("--config %s, line %d: %s", name, lineOf(text, err), reasonOf(err))
}

var errDate = errors.New("a TOML date or time is not a valid value for this key: put it in quotes")

// decode turns the library's panic at a date or a time into an error. A running gateway reads
// the file again at SIGHUP, and must survive that.
func decode(d *toml.Decoder, document reflect.Value) (err error) {
	defer func() {
		switch cause := recover(); {
		case cause == nil:
		case strings.HasPrefix(fmt.Sprint(cause), "reflect.Set: value of type"):
			err = errDate
		default:
			err = fmt.Errorf("the TOML library cannot read this: %v", cause)
		}
	}()
	return d.Decode(document.Interface())
}

// reasonOf returns the library's message. That may quote the types of newDocument, which have
// no names and would list every key.
func reasonOf(err error) string {
	document := newDocument().Elem()
	route := document.FieldByName("Routes").Type().Elem()
	names := strings.NewReplacer(document.Type().String(), "gatewayserver.gatewayFile", route.String(), "gatewayserver.routeFile")
	return names.Replace(strings.TrimPrefix(err.Error(), "toml: "))
}

// invisible names a character in a line that TOML refuses and that editors do not show.
func invisible(text []byte, line int) string {
	lines := strings.Split(string(text), "\n")
	switch s := lines[min(max(line, 1), len(lines))-1]; {
	case strings.Contains(s, "\u00a0"):
		return " (the line has a no-break space: use a plain one)"
	case strings.Contains(strings.TrimSuffix(s, "\r"), "\r"):
		return " (lines end with CR alone: save the file with LF or CRLF)"
	}
	return ""
}

// wrongType matches the library's message about a value of the wrong type.
var wrongType = regexp.MustCompile(`^cannot decode TOML (\w+) into`)

// lineOf returns the line of an error that does not name it, for example a duplicate
// key. It parses more and more lines until the error appears.
func lineOf(text []byte, want error) int {
	lines := bytes.SplitAfter(text, []byte("\n"))
	for n := range lines {
		err := decode(toml.NewDecoder(bytes.NewReader(bytes.Join(lines[:n+1], nil))), newDocument())
		if err != nil && err.Error() == want.Error() {
			return n + 1
		}
	}
	return len(lines)
}

// keysToSuggest returns the keys of the file, for suggestions after a typo.
func keysToSuggest() (keys []string) {
	firstOfRoute := slices.IndexFunc(options, func(o option) bool { return o.route != nil })
	all := slices.Insert(slices.Clone(options), firstOfRoute, option{key: "routes"})
	slices.SortStableFunc(all, func(a, b option) int { return a.hint - b.hint })
	for _, o := range all {
		keys = append(keys, o.key)
	}
	return keys
}

// rules returns the rules of the file, and for each the line of its route.
func (f *gatewayFile) rules(text []byte) (rules []gateway.Rule, lines []int) {
	routes := f.routes
	if len(routes) == 0 {
		routes = []section{{}}
	}
	headers := regexp.MustCompile(`(?m)^[ \t]*\[\[[ \t]*routes[ \t]*\]\]`).FindAllIndex(text, -1)
	for i := range routes {
		rule := gateway.Rule{}
		if f.presetOf(routes[i]) == "trading-webhook" {
			rule = gateway.TradingWebhook()
		}
		rule.Probe = &gateway.Probe{}
		f.top.into(&rule)
		routes[i].into(&rule)
		rules = append(rules, rule)
		line := 1
		if i < len(headers) {
			line += bytes.Count(text[:headers[i][0]], []byte("\n"))
		}
		lines = append(lines, line)
	}
	return rules, lines
}

// presetOf returns the preset that applies to a route, or "".
func (f *gatewayFile) presetOf(route section) string {
	return string(*cmp.Or(valueOf[*presetText](route, "preset"), valueOf[*presetText](f.top, "preset"), new(presetText)))
}

// into copies the settings of the section into rule. Missing settings change nothing.
func (s section) into(rule *gateway.Rule) {
	for _, o := range options {
		if o.route != nil && s[o.key] != nil {
			o.route.apply(rule, s[o.key])
		}
	}
}
