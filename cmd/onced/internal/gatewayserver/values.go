package gatewayserver

import (
	"cmp"
	"encoding"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/cmdline"
)

// Flag is an option on the command line. Source.Values has its value under Name.
type Flag struct{ Name, Default, Usage string }

// Flags returns the flags of the gateway, in the order of the help.
func Flags() (flags []Flag) {
	for _, o := range inHelpOrder() {
		if o.flag != 0 {
			flags = append(flags, Flag{o.key, o.byDefault, o.usage})
		}
	}
	return flags
}

func inHelpOrder() []option {
	return slices.SortedStableFunc(slices.Values(options), func(a, b option) int { return cmp.Compare(a.flag, b.flag) })
}

// routeValue says how an option of a route is read, and where it goes in the rule.
type routeValue struct {
	inFile   reflect.Type // a pointer or a slice; the functions use the same type
	fromFlag func(text string) (any, error)
	apply    func(rule *gateway.Rule, value any)
}

// one is an option with a single value.
func one[T any](apply func(*gateway.Rule, T)) *routeValue {
	return &routeValue{
		inFile: reflect.TypeFor[*T](),
		fromFlag: func(text string) (any, error) {
			value := new(T)
			return value, parseFlag(value, text)
		},
		apply: func(rule *gateway.Rule, value any) { apply(rule, *value.(*T)) },
	}
}

// list is an option that is an array in the file, and comma-separated in a flag.
func list[T any](apply func(*gateway.Rule, []T)) *routeValue {
	return &routeValue{
		inFile: reflect.TypeFor[[]T](),
		fromFlag: func(text string) (any, error) {
			parts := cmdline.List(text)
			if len(parts) == 0 {
				return nil, nil // only commas: the option is missing, even if the file has it above the routes
			}
			values := make([]T, len(parts))
			for i, part := range parts {
				if err := parseFlag(&values[i], part); err != nil {
					return nil, err
				}
			}
			return values, nil
		},
		apply: func(rule *gateway.Rule, value any) { apply(rule, value.([]T)) },
	}
}

// parseFlag reads the text of a flag into the value that into points to.
func parseFlag(into any, text string) error {
	switch into := into.(type) {
	case *modeText: // only a file may have the former spelling
		return into.mode.UnmarshalText([]byte(text))
	case encoding.TextUnmarshaler:
		return into.UnmarshalText([]byte(text))
	case *string:
		*into = text
		return nil
	case *bool:
		if text != "true" && text != "false" {
			return fmt.Errorf("%q: use true or false", text)
		}
		*into = text == "true"
		return nil
	}
	panic(fmt.Sprintf("the type of a flag needs UnmarshalText, and %T has none", into))
}

// processValue says how an option of the whole process is read. A value from the file is
// checked as if it were that of the flag.
type processValue struct {
	inFile reflect.Type
	set    func(c *Config, flag, value string) error
}

// checked is an option that has the type T in the file. set checks and stores its value.
func checked[T string | []string | *bool](set func(c *Config, flag, value string) error) *processValue {
	return &processValue{reflect.TypeFor[T](), set}
}

// flagText returns a value of one of the types of checked, as a flag would have it.
func flagText(inFile any) string {
	switch value := inFile.(type) {
	case []string:
		return strings.Join(value, ",")
	case *bool:
		return fmt.Sprint(*value)
	}
	return inFile.(string)
}

func anyText(field func(*Config) *string) *processValue {
	return checked[string](func(c *Config, _, value string) error {
		*field(c) = value
		return nil
	})
}

func address(field func(*Config) *string) *processValue {
	return checked[string](func(c *Config, flag, value string) error {
		if _, _, err := net.SplitHostPort(value); err != nil {
			return refusef("%s %q: use host:port, as in 127.0.0.1:4780", flag, value)
		}
		*field(c) = value
		return nil
	})
}

func onByDefault(field func(*Config) *bool) *processValue {
	return checked[*bool](func(c *Config, flag, value string) error {
		if value != "" && value != "true" && value != "false" {
			return refusef("%s %q: use true or false", flag, value)
		}
		*field(c) = value != "false"
		return nil
	})
}
