package main

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestFaultRoundIsSeededAndHasEveryFault(t *testing.T) {
	all, old := append(faultCatalogue(allGuards), killWhileRecordingFault), []string{"node1", "node2", "node3", "gateway1", "python1"}
	of := func(seed uint64) []fault { return scheduleRound(rand.New(rand.NewPCG(seed, 0)), all, old) }
	for seed := range uint64(20) {
		faults := of(seed)
		if !slices.Equal(faults, of(seed)) || slices.Equal(faults, of(seed+1)) {
			t.Fatal("the seed does not decide the faults")
		}
		names := "callers,nginx,gateway,service,python,typescript,orm,java,ledger,leader,follower"
		for kind := range injectorsByKind {
			if kind != "outage" { // it comes once in a run
				names += "," + kind
			}
		}
		if _, err := chooseFaults(faults, names); err != nil {
			t.Fatal(err)
		}
		finish := slices.IndexFunc(faults, func(f fault) bool { return f.kind == "finish" })
		if before, _ := chooseFaults(faults[:finish], "upgrade"); len(before) != 5 {
			t.Fatalf("upgrades before the step that finishes them = %v, want all 5", before)
		}
	}
	if _, err := chooseFaults(all, "kill,pasue"); err == nil {
		t.Error("a misspelt fault is accepted")
	}
}

func TestFaultCatalogueCoversEveryGuard(t *testing.T) {
	for _, guard := range allGuards {
		if _, err := chooseFaults(faultCatalogue(allGuards), "kill:"+guard+",pause:"+guard+",isolate:"+guard+",deploy:"+guard); err != nil {
			t.Error(err)
		}
	}
}
