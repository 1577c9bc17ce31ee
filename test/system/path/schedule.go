package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// fault is one step of a run. The seed decides all of it.
type fault struct {
	kind, target string
	instance     int           // which of two
	delay        time.Duration // after a call has reached the target
	duration     time.Duration
}

func (f fault) String() string { return f.kind + ":" + f.target }

// faultCatalogue returns every fault that can come again and again.
func faultCatalogue(guards []string) (all []fault) {
	add := func(kind string, targets ...string) {
		for _, target := range targets {
			all = append(all, fault{kind: kind, target: target})
		}
	}
	for _, kind := range []string{"kill", "pause", "reset", "deploy"} {
		add(kind, "nginx", "service", "ledger", "leader")
		for _, guard := range guards {
			if kind != "reset" || guard != consumerTier { // nobody calls those
				add(kind, guard)
			}
		}
	}
	add("hangup", "callers")
	add("kill", "follower", "cluster")
	add("cut", "service", "leader")
	add("isolate", "leader")
	add("isolate", guards...)
	add("replace", "leader")
	return all
}

// chooseFaults returns the faults that a list names by kind, by target or by both.
func chooseFaults(all []fault, list string) (chosen []fault, err error) {
	for name := range strings.SplitSeq(list, ",") {
		before := len(chosen)
		for _, f := range all {
			if slices.Contains([]string{"all", f.kind, f.target, f.String()}, name) {
				chosen = append(chosen, f)
			}
		}
		if len(chosen) == before {
			return nil, fmt.Errorf("no fault is named %q: there are %v", name, all)
		}
	}
	return chosen, nil
}

// maxFaultDelays are the longest delays of a fault, so that it meets the claims of a burst, its
// effects or its commits.
var maxFaultDelays = []time.Duration{20 * time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond}

// scheduleRound returns each of the faults once. The upgrades of the programs named in old
// alternate with the first ones, so that these hit mixed versions.
func scheduleRound(rng *rand.Rand, faults []fault, old []string) []fault {
	shuffled := func(all []fault) []fault {
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	faults = shuffled(slices.Clone(faults))
	if len(old) > 0 {
		var steps []fault
		for _, name := range old {
			steps = append(steps, fault{kind: "upgrade", target: name})
		}
		for i, step := range append(shuffled(steps), fault{kind: "finish", target: "cluster"}) {
			faults = slices.Insert(faults, min(2*i, len(faults)), step)
		}
	}
	for i := range faults {
		f := &faults[i]
		f.instance = rng.IntN(2)
		f.delay = randomDuration(rng, 0, maxFaultDelays[rng.IntN(len(maxFaultDelays))])
		f.duration = randomDuration(rng, lease/10, lease/2)
		if slices.Contains([]string{"pause", "cut", "isolate"}, f.kind) && rng.IntN(4) > 0 {
			f.duration += lease
		}
	}
	return faults
}
