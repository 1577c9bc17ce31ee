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

// comparison is what a configuration changes for the requests that an earlier one guards.
type comparison struct {
	unsafe  []string // after these changes, a retry could run again
	optOuts []string // routes that say themselves that they no longer guard
}

// compareWith is the one comparison of a reload, a start, onced install and --against.
func (c *Config) compareWith(old *Config) (result comparison) {
	changes, err := gateway.CompareRules(old.rules, c.rules, client.DefaultNamespace)
	if err != nil {
		return failedComparison(err)
	}
	for _, change := range changes {
		if c.routeSetsItself(change.OptOut) {
			result.optOuts = append(result.optOuts, change.Description)
		} else {
			result.unsafe = append(result.unsafe, change.Description)
		}
	}

	switch isPinned := old.lineage != "" && old.lineage != idem.AnyLineage; {
	case !slices.ContainsFunc(old.rules, func(r gateway.Rule) bool { return r.Mode == gateway.Enforce && guardsAnyMethod(r) }):
		// No key is in its cluster, and it is ready even with wrong endpoints.
	case isPinned && c.lineage != old.lineage:
		result.unsafe = append(result.unsafe, "lineage changes from "+old.lineage+" to "+cmp.Or(c.lineage, "none"))
	case !isPinned && !c.sharesEndpointWith(old):
		result.unsafe = append(result.unsafe, "all endpoints change, and no lineage was set that shows them to be the same cluster: "+
			"first set lineage, with the old endpoints")
	}

	// Such a file is being written, or its generator has failed.
	if old.fileHasSettings && !c.fileHasSettings && c.source.File != "" {
		result.unsafe = append(result.unsafe, "the file has no settings any more")
	}
	return result
}

func failedComparison(err error) comparison {
	return comparison{unsafe: []string{"the former file cannot be compared: " + strings.TrimPrefix(err.Error(), "--config ")}}
}

// routeSetsItself reports whether a route has the setting in its own lines. One from above the routes, a flag or
// a variable reaches routes that nobody has thought of.
func (c *Config) routeSetsItself(o gateway.OptOut) bool {
	return o.Setting != "" && (len(c.file.routes) == 0 || c.file.routes[o.Rule][o.Setting] != nil)
}

// refusal returns a *ConfigError if a change is unsafe. how says how to make the change all the same.
func (r comparison) refusal(how string) error {
	if r.unsafe == nil {
		return nil
	}
	return &ConfigError{
		"retries of earlier requests could run again: " + strings.Join(r.unsafe, "; "),
		"keep the lineage, and the namespace, key and action-header of each live route, also in a narrower one. " +
			`To stop guarding requests, give their own route mode = "observe", or an exact path and methods = []. ` +
			"If no earlier request can come again, or its key is imported, " + how + " (docs/reference/gateway.md#change-live-routes)",
	}
}

const restartHint = "apply the file by a restart"

// compareWithAccepted compares c with a file as it was served: with the flags and the variables of that time.
func (c *Config) compareWithAccepted(f *acceptedFile) comparison {
	if f.Digest == c.takeSnapshot().digest() {
		return comparison{}
	}
	if f.damage != nil {
		return failedComparison(f.damage)
	}
	old, err := loadFormerConfig(f.source(c.source, cmp.Or(f.path, "the accepted file")))
	if err != nil {
		return failedComparison(err)
	}
	return c.compareWith(old)
}

// CompareWithFile compares c with the file that it replaces. The flags and the environment apply to both.
func (c *Config) CompareWithFile(name string) (warnings []string, err error) {
	old, err := c.loadReplacedFile(name)
	if err != nil {
		return nil, err
	}
	result := c.compareWith(old)
	return append(result.optOuts, c.describeOverriddenDifferences(old)...), result.refusal("deploy the file without this check")
}

// loadFormerConfig loads a configuration that is only compared. It may be one that this release would not serve,
// and the files that it names need not exist any more.
func loadFormerConfig(source Source) (*Config, error) {
	source.skipSecrets = true
	return loadAllowingMissingSettings(source)
}

func (c *Config) sharesEndpointWith(other *Config) bool {
	return slices.ContainsFunc(c.endpoints, func(node string) bool { return slices.Contains(other.endpoints, node) })
}

// loadReplacedFile loads the file that c replaces, with the same flags and environment, and without its secrets.
func (c *Config) loadReplacedFile(name string) (*Config, error) {
	if name == "" {
		return nil, configErrorf("--against names no file")
	}
	source := c.source
	source.File = name
	old, err := loadFormerConfig(source)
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
