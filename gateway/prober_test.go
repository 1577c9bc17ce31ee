package gateway

import (
	"fmt"
	"testing"
)

func TestUncertainKeysOfOneNamespaceStopNoProbeOfAnother(t *testing.T) {
	t.Parallel()
	p := prober{pursued: map[doubted]*pursuit{}, each: map[string]int{}}
	fill := func(namespace string, awaited bool) int {
		for p.admits(namespace, awaited) {
			p.pursued[doubted{namespace, fmt.Sprint(len(p.pursued))}] = nil
			p.each[namespace]++
		}
		return p.each[namespace]
	}
	got := [...]int{fill("broken", false), fill("broken", true), fill("calm", false), fill("calm", true)}
	if want := [...]int{mostPursued / 2, mostPursued, ownPursued / 2, ownPursued}; got != want {
		t.Errorf("%v keys are pursued, want %v", got, want)
	}
}
