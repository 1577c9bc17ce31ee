package gatewayserver

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"

	"github.com/onced/onced/gateway"
)

// This file refuses a configuration that is well-formed, but does not do what it says. A file that is only
// compared is not checked, because an earlier release may have served it.

// settingsOfGuardedRoutes say which requests are the same, and what their responses mean.
var settingsOfGuardedRoutes = []string{"preset", "key", "operation", "status", "success", "action-header", "soft-fail"}

// findMistake returns a *ConfigError for the first rule that is invalid or mistaken, or nil.
func (c *Config) findMistake() error {
	err := cmp.Or(gateway.ValidateRules(c.rules), c.findUnusedSettings())
	ruleErr, ok := errors.AsType[*gateway.RuleError](err)
	if !ok {
		return err
	}
	mistake, ok := ruleErr.Err.(*gateway.MistakeError)
	if !ok {
		return c.ruleError(err)
	}
	return &ConfigError{c.locateSetting(ruleErr.Index, mistake.Setting) + ": " + mistake.Problem, mistake.Remedy}
}

// findUnusedSettings returns a *gateway.RuleError for a route that guards nothing, but has such settings of its own.
// In TOML, settings that were pasted below a route belong to it, so the routes that need them would get the defaults.
func (c *Config) findUnusedSettings() error {
	for i, route := range c.file.routes {
		var unused []string
		for _, key := range settingsOfGuardedRoutes {
			if !guardsAnyMethod(c.rules[i]) && !isUnsetOrCleared(route[key]) {
				unused = append(unused, key)
			}
		}
		if unused != nil {
			return &gateway.RuleError{Index: i, Err: &gateway.MistakeError{
				Setting: unused[0],
				Problem: fmt.Sprintf("the route %s guards no method, but sets %s", cmp.Or(c.rules[i].Path, "/*"), strings.Join(unused, ", ")),
				Remedy: "a setting below a route applies only to that route: move it to the route that needs it, or above the first [[routes]]. " +
					"Another key there would let retries of earlier requests run again. To keep today's behaviour, delete " +
					strings.Join(unused, ", ") + " from this route",
			}}
		}
	}
	return nil
}

// isUnsetOrCleared is also true for a value that only undoes an inherited one, as preset = "" does.
func isUnsetOrCleared(value any) bool {
	v := reflect.Indirect(reflect.ValueOf(value))
	return !v.IsValid() || v.IsZero() || v.Kind() == reflect.Slice && v.Len() == 0
}

// locateSetting names the line or the flag from which the route with this index has a setting.
func (c *Config) locateSetting(index int, key string) string {
	first := c.routeLines[index]
	switch {
	case index < len(c.file.routes) && c.file.routes[index][key] != nil:
	case c.source.Values[key] != "":
		return "--" + key
	case c.file.top[key] != nil:
		first = 1
	default:
		return fmt.Sprintf("--config %s, line %d: %s", c.source.File, first, key)
	}

	assignment := regexp.MustCompile(`(?i)^\s*["']?` + regexp.QuoteMeta(key) + `["']?\s*=`)
	line := first
	for i, text := range bytes.Split(c.text, []byte("\n"))[first-1:] {
		if assignment.Match(text) {
			line += i
			break
		}
	}
	return fmt.Sprintf("--config %s, line %d: %s", c.source.File, line, key)
}
