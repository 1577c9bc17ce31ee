package gatewayserver

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

// movedKeysHint follows the refusal of routes that give guarded requests other keys.
const movedKeysHint = "keep the namespace and key of a live route, and repeat them in a narrower one. " +
	"If no earlier request can come again, or its key is imported, apply the file by a restart (docs/reference/gateway.md#change-live-routes)"

// compareWithOldRules returns a *ConfigError if c gives requests that old guards another key or namespace.
// Its warnings describe all other changes for those requests.
func (c *Config) compareWithOldRules(old []gateway.Rule) (warnings []string, err error) {
	changes, err := gateway.CompareRules(old, c.rules, client.DefaultNamespace)
	if err != nil {
		return nil, configErrorf("%v", err)
	}

	var moves []string
	for _, change := range changes {
		if change.MovesKeys {
			moves = append(moves, change.Description)
		} else {
			warnings = append(warnings, change.Description)
		}
	}
	if moves != nil {
		return warnings, &ConfigError{"retries of earlier requests would run again: " + strings.Join(moves, "; "), movedKeysHint}
	}
	return warnings, nil
}

// CompareWithFile compares c with the file that it replaces, as a reload does. The flags and the environment
// apply to both. The files that the old one names need not exist any more.
func (c *Config) CompareWithFile(name string) (warnings []string, err error) {
	old, err := c.loadReplacedFile(name)
	if err != nil {
		return nil, err
	}

	warnings, err = c.compareWithOldRules(old.rules)
	if !c.sharesEndpointWith(old) {
		warnings = append(warnings, allEndpointsChange)
	}
	return append(warnings, c.describeOverriddenDifferences(old)...), err
}

// ListUnsafeChanges makes the comparison of CompareWithFile for an installation, whose warnings nobody may read.
// So it returns every change after which a retry could run again, and also another cluster. name is the file
// that c replaces, and what cannot be compared counts as a change.
func (c *Config) ListUnsafeChanges(name string) (unsafe []string) {
	old, err := c.loadReplacedFile(name)
	if err != nil {
		return []string{"the installed file cannot be compared: " + strings.TrimPrefix(err.Error(), "--against ")}
	}
	changes, err := gateway.CompareRules(old.rules, c.rules, client.DefaultNamespace)
	if err != nil {
		return []string{"the installed file cannot be compared: " + err.Error()}
	}
	for _, change := range changes {
		unsafe = append(unsafe, change.Description)
	}

	switch isPinned := old.lineage != "" && old.lineage != idem.AnyLineage; {
	case isPinned && c.lineage != old.lineage:
		unsafe = append(unsafe, "lineage changes from "+old.lineage+" to "+cmp.Or(c.lineage, "none"))
	case !isPinned && !c.sharesEndpointWith(old):
		unsafe = append(unsafe, allEndpointsChange)
	}
	return unsafe
}

const allEndpointsChange = "all endpoints change: unless their cluster has the old keys, retries run again"

func (c *Config) sharesEndpointWith(other *Config) bool {
	return slices.ContainsFunc(c.endpoints, func(node string) bool { return slices.Contains(other.endpoints, node) })
}

// loadReplacedFile loads the file that c replaces, with the same flags and environment, and without its secrets.
func (c *Config) loadReplacedFile(name string) (*Config, error) {
	if name == "" {
		return nil, configErrorf("--against names no file")
	}
	source := c.source
	source.File, source.skipSecrets = name, true
	old, err := loadAllowingMissingSettings(source)
	if e, ok := errors.AsType[*ConfigError](err); ok {
		return nil, &ConfigError{"--against " + strings.TrimPrefix(e.Message, "--config "), e.Hint}
	}
	if err != nil {
		return nil, err
	}
	if !old.fileHasSettings {
		return nil, configErrorf("--against %q has no settings: give the file that the gateways use now", name)
	}
	return old, nil
}

// describeOverriddenDifferences returns a warning for each setting in which the two files differ, but which a flag or
// a variable replaces in both. CI may have an ONCED_NAMESPACE that the gateway does not have.
func (c *Config) describeOverriddenDifferences(old *Config) (warnings []string) {
	overrides := func(o option) bool {
		return o.group != noFlag && c.source.IsSet(o.key) && (o.process != nil || c.source.Values[o.key] != "")
	}
	differs := func(key string) bool { return !reflect.DeepEqual(c.fileDefaults[key], old.fileDefaults[key]) }
	sameSetting := map[string]string{"upstream": "upstreams", "upstreams": "upstream"}

	for _, o := range options {
		if overrides(o) && (differs(o.key) || differs(sameSetting[o.key])) {
			warnings = append(warnings, fmt.Sprintf(
				"the files differ in %s, but --%[1]s or ONCED_%s overrides both, so that change is not compared: "+
					"unless the gateway runs with this flag or variable too, compare again without it",
				o.key, goFieldNameForKey(o.key)))
		}
	}
	return warnings
}
