package main

import (
	"slices"
	"testing"
)

func TestChooseGuardsNeedsTheGatewayAndKnownUniqueNames(t *testing.T) {
	if guards, err := chooseGuards("java,gateway"); err != nil || !slices.Equal(guards, []string{"gateway", "java"}) {
		t.Errorf("chooseGuards of java,gateway = %v, %v, want [gateway java]", guards, err)
	}
	for _, list := range []string{"java", "gateway,jvaa", "gateway,gateway", ","} {
		if _, err := chooseGuards(list); err == nil {
			t.Errorf("chooseGuards(%q) succeeded, want an error", list)
		}
	}
}
