package main

import (
	"fmt"
	"time"

	"github.com/onced/onced/idem"
)

func policyKeepsKeysForever(p *idem.Policy) bool { return p.KeepForever != nil && *p.KeepForever }

// formatCallerRule formats policy.caller, which the API leaves out if it is not set.
func formatCallerRule(s *string) string {
	if s == nil || *s == "" {
		return "not set"
	}
	return *s
}

func ttlPlusRetention(p *idem.Policy) time.Duration {
	return parsePolicyPeriod(p.TTL) + parsePolicyPeriod(p.Retention)
}

func parsePolicyPeriod(period *string) time.Duration {
	d, _ := idem.DurationOf(stringOrDash(period)) // a node has formatted it
	return d
}

// describeWhenKeysAreForgotten says when a namespace that does not keep its keys forgets one, and how to keep them.
func describeWhenKeysAreForgotten(ns *idem.Namespace) string {
	after := ttlPlusRetention(&ns.Policy)
	if stringOrDash(ns.Policy.OnExpired) == "rerun" {
		after = parsePolicyPeriod(ns.Policy.TTL)
	}
	return "A key is forgotten " + idem.FormatDuration(after) +
		" after it is settled, and can then run again. To keep keys for ever: " + keepForeverCommandLine(ns)
}

// sayWhenKeysAreForgotten says so if a namespace does not keep its keys. Standard output stays JSON if it is.
func (a *app) sayWhenKeysAreForgotten(ns *idem.Namespace, out outputFormat) {
	switch {
	case policyKeepsKeysForever(&ns.Policy):
	case out.json:
		fmt.Fprintln(a.stderr, describeWhenKeysAreForgotten(ns))
	default:
		fmt.Fprintf(a.stdout, "\n%s\n", describeWhenKeysAreForgotten(ns))
	}
}

// keepForeverCommandLine returns the command that turns keepForever on, and turns off what contradicts it.
func keepForeverCommandLine(ns *idem.Namespace) string {
	line := "onced ns set " + ns.Name + " --keep-forever"
	if stringOrDash(ns.Policy.OnExpired) == "rerun" {
		line += " --on-expired reject"
	}
	if stringOrDash(ns.Policy.OnLeaseExpiry) == "rerun" {
		line += " --on-lease-expiry uncertain"
	}
	return line
}
