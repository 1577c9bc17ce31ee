package cli

import (
	"fmt"
	"time"

	"github.com/onced/onced/idem"
)

func PolicyKeepsKeysForever(p *idem.Policy) bool { return p.KeepForever != nil && *p.KeepForever }

// FormatCallerRule formats policy.caller, which the API leaves out if it is not set.
func FormatCallerRule(s *string) string {
	if s == nil || *s == "" {
		return "not set"
	}
	return *s
}

func TTLPlusRetention(p *idem.Policy) time.Duration {
	return ParsePolicyPeriod(p.TTL) + ParsePolicyPeriod(p.Retention)
}

func ParsePolicyPeriod(period *string) time.Duration {
	d, _ := idem.DurationOf(StringOrDash(period)) // a node has formatted it
	return d
}

// DescribeWhenKeysAreForgotten says when a namespace that does not keep its keys forgets one, and how to keep them.
func DescribeWhenKeysAreForgotten(ns *idem.Namespace) string {
	after := TTLPlusRetention(&ns.Policy)
	if StringOrDash(ns.Policy.OnExpired) == "rerun" {
		after = ParsePolicyPeriod(ns.Policy.TTL)
	}
	return "A key is forgotten " + idem.FormatDuration(after) +
		" after it is settled, and can then run again. To keep keys for ever: " + KeepForeverCommandLine(ns)
}

// SayWhenKeysAreForgotten says so if a namespace does not keep its keys. Standard output stays JSON if it is.
func (a *App) SayWhenKeysAreForgotten(ns *idem.Namespace, out OutputFormat) {
	switch {
	case PolicyKeepsKeysForever(&ns.Policy):
	case out.JSON:
		fmt.Fprintln(a.Stderr, DescribeWhenKeysAreForgotten(ns))
	default:
		fmt.Fprintf(a.Stdout, "\n%s\n", DescribeWhenKeysAreForgotten(ns))
	}
}

// KeepForeverCommandLine returns the command that turns keepForever on, and turns off what contradicts it.
func KeepForeverCommandLine(ns *idem.Namespace) string {
	line := "onced ns set " + ns.Name + " --keep-forever"
	if StringOrDash(ns.Policy.OnExpired) == "rerun" {
		line += " --on-expired reject"
	}
	if StringOrDash(ns.Policy.OnLeaseExpiry) == "rerun" {
		line += " --on-lease-expiry uncertain"
	}
	return line
}
