package gatewayserver

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/onced/onced/gateway"
)

// guardsAnyMethod reports whether a rule guards any method. A nil list means the default methods,
// and an empty one none.
func guardsAnyMethod(r gateway.Rule) bool { return r.Methods == nil || len(r.Methods) > 0 }

// mayRouteByHost reports whether an upstream may choose its service by the Host header, as a hosting platform does.
func mayRouteByHost(upstream *url.URL) bool {
	_, err := netip.ParseAddr(upstream.Hostname())
	return err != nil && !strings.EqualFold(upstream.Hostname(), "localhost")
}

func (f *gatewayFile) setsPreserveHost(route int) bool {
	return valueForRoute[bool](f, route, "preserve-host") != nil
}

// applyPreserveHostDefault completes the rules that do not set preserve-host. Their whoami never gets the
// caller's Host: the identities that it has named without that Host are part of stored keys.
func (f *gatewayFile) applyPreserveHostDefault(rules []gateway.Rule) {
	for i := range rules {
		if !f.setsPreserveHost(i) {
			rules[i].PreserveHost = !slices.ContainsFunc(rules[i].Upstreams, mayRouteByHost)
			rules[i].WhoamiUsesOwnHost = true
		}
	}
}

// Each hint has two places for a setting, which is spelt as a flag or as a line of the file.
const (
	namespaceHint = "if this gateway has already served without a namespace, add %s: " +
		"any other name moves its keys, so retries would run again\n  " +
		"for a new gateway, run onced ns set NAME, and add %s"
	preserveHostHint = "if the service accepts your public host name, add %s, so that its links lead to the gateway\n  " +
		"if it responds only to its own name, add %s: that also keeps the behaviour of a gateway that has served it without the setting"
)

// findMissingSettings returns a *ConfigError for the first route that lacks a setting which has no safe
// default, or nil. A route that guards nothing needs preserve-host too, because its pages carry the links.
func (c *Config) findMissingSettings(f *gatewayFile) error {
	spell := func(flag, line string) string {
		if c.source.File == "" {
			return flag
		}
		return line
	}

	for i, r := range c.rules {
		var problems, hints []string
		if r.Namespace == "" && guardsAnyMethod(r) {
			problems = append(problems, "namespace is missing, and services that share one get each other's responses")
			hints = append(hints, fmt.Sprintf(namespaceHint,
				spell("--namespace default", `namespace = "default"`), spell("--namespace NAME", `namespace = "NAME"`)))
		}
		if named := slices.IndexFunc(r.Upstreams, mayRouteByHost); named >= 0 && !f.setsPreserveHost(i) {
			problems = append(problems, "preserve-host is missing, and the upstream "+r.Upstreams[named].Host+" may route by the Host header")
			hints = append(hints, fmt.Sprintf(preserveHostHint,
				spell("--preserve-host", "preserve-host = true"), spell("--preserve-host=false", "preserve-host = false")))
		}
		if problems == nil {
			continue
		}

		if len(f.routes) > 0 {
			hints = append(hints, "add the line to this route, or above the routes for all that do not set it")
		}
		cause := errors.New(strings.Join(problems, "; "))
		if c.source.File != "" {
			cause = c.ruleError(&gateway.RuleError{Index: i, Err: cause})
		}
		return &ConfigError{cause.Error(), strings.Join(hints, "\n  ")}
	}
	return nil
}
