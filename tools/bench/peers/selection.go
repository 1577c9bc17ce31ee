package peers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/tools/bench/setup"
)

// selection is what a run measures, and for how long.
type selection struct {
	plan    plan
	ratios  []ratioSpec
	systems []string // in the order in which they start
	callers int      // 0: any number
	timing  roundTiming
}

func selectFromOptions(o setup.Options) (selection, error) {
	c := selection{plan: peersPlan, ratios: ratios, systems: systemNames, callers: o.Callers}
	usual := roundTiming{warmup: 400 * time.Millisecond, measured: 1200 * time.Millisecond}
	if o.Quick {
		usual = roundTiming{warmup: 300 * time.Millisecond, measured: 600 * time.Millisecond}
	}
	c.timing = roundTiming{warmup: cmp.Or(o.Warmup, usual.warmup), measured: cmp.Or(o.For, usual.measured)}
	for _, name := range o.Systems {
		if !slices.Contains(systemNames, name) {
			return c, fmt.Errorf("--systems: %q is none of %s", name, strings.Join(systemNames, ", "))
		}
	}
	if o.Systems != nil {
		c.systems = o.Systems
	}
	if o.Against != "" {
		c.plan, c.ratios = slices.Concat(c.plan, documentsPlan).pairWithOtherBuild()
		c.systems = withTwins(c.systems)
	}
	return c, nil
}

func withTwins(systems []string) (all []string) {
	for _, name := range systems {
		all = append(all, name, name+twinSuffix)
	}
	return all
}

// steps returns the chosen steps of some parts.
func (sel selection) steps(parts ...string) []planStep {
	return slices.DeleteFunc(slices.Clone(sel.plan), func(s planStep) bool {
		return !slices.Contains(parts, s.part) || sel.callers != 0 && sel.callers != s.clients
	})
}

// neededSystems returns the systems that must run for some parts, in the order in which they start.
func (sel selection) neededSystems(parts ...string) []string {
	needed := map[string]bool{}
	for _, s := range sel.steps(parts...) {
		for _, t := range s.turnsOf(sel.systems, 0) {
			needed[t.system], needed[storeOf(t.system)] = true, true
		}
	}
	return slices.DeleteFunc(withTwins(systemNames), func(name string) bool { return !needed[name] })
}
