package fsm

import (
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestOnlyTheFoundingGivesDefaultTheNewLimit(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint32]int64{8: 64 << 10, 9: 256 << 10} {
		tm := newTestMachine(t)
		for _, c := range FoundingCommands("first", level) {
			if need := LevelOf(c); need > level {
				t.Errorf("founding at level %d: %v needs level %d", level, c.Op, need)
			}
			tm.mustApply(c)
		}
		tm.applyEntry(FoundingCommands("first", Level)...)
		tm.applyEntry(FoundingCommands("second", Level)...)
		tm.m.FenceRestore(tm.m.Now(), "restored", false)

		ns, _ := loadSnapshot(t, snapshotOf(t, tm.m)).Namespace(DefaultNamespace)
		if ns.Policy.MaxResponseBytes != want || ns.Version != 1 {
			t.Errorf("founded at level %d, upgraded and restored: default has the limit %d and version %d, want %d and 1",
				level, ns.Policy.MaxResponseBytes, ns.Version, want)
		}
	}
}

func TestDefaultsForANewNamespaceChangeNoExistingOne(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	tm.putNamespace("old", nil)
	for _, c := range []struct {
		namespace string
		limit     *int64
		want      int64
	}{
		{"old", nil, 64 << 10},
		{"new", nil, 256 << 10},
		{"nothing", new(int64(0)), 0},
		{"nothing", nil, 0},
	} {
		patch := &fsmpb.PolicyPatch{MaxResponseBytes: c.limit}
		AddNewNamespaceDefaults(patch, Level)
		if got := tm.mustApply(putNamespaceCmd(c.namespace, "", patch)).Namespace.Policy.MaxResponseBytes; got != c.want {
			t.Errorf("after the patch %v, %s has the limit %d, want %d", patch, c.namespace, got, c.want)
		}
	}
}

func TestOnlyTheFoundingAtLevel9MakesDefaultKeepItsKeys(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint32]bool{8: false, 9: true} {
		tm := newTestMachine(t)
		tm.applyEntry(FoundingCommands("first", level)...)
		tm.applyEntry(FoundingCommands("first", Level)...)
		tm.backUpAndRestoreWithHold()
		if ns, _ := tm.m.Namespace(DefaultNamespace); ns.Policy.KeepForever != want {
			t.Errorf("founded at level %d, upgraded and restored: default has keepForever %t", level, !want)
		}
	}
}

func TestANewNamespaceKeepsItsKeysUnlessItsRequestAsksToForget(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		patch *fsmpb.PolicyPatch
		keeps bool
	}{
		"nothing":            {&fsmpb.PolicyPatch{}, true},
		"ttl":                {&fsmpb.PolicyPatch{TtlUs: new(int64(second))}, true},
		"strict":             {&fsmpb.PolicyPatch{Preset: new("strict")}, true},
		"no-rerun":           {noRerunPolicy(), true},
		"retention-and-keep": {&fsmpb.PolicyPatch{RetentionUs: new(int64(0)), KeepForever: new(true)}, true},
		"retention":          {retentionPolicy(0), false},
		"gateway":            {&fsmpb.PolicyPatch{Preset: new("gateway")}, false},
		"rerun-expired":      {&fsmpb.PolicyPatch{RerunOnExpired: new(true)}, false},
		"rerun-lapsed":       {&fsmpb.PolicyPatch{RerunOnLeaseExpiry: new(true)}, false},
		"off":                {keepForeverPolicy(false), false},
	} {
		tm := machineAtFeatureLevel(t, Level)
		AddNewNamespaceDefaults(c.patch, Level)
		later := &fsmpb.PolicyPatch{MaxRecords: new(int64(5))}
		AddNewNamespaceDefaults(later, Level)
		for _, patch := range []*fsmpb.PolicyPatch{c.patch, later} {
			if got := tm.mustApply(putNamespaceCmd(name, "", patch)).Namespace.Policy.KeepForever; got != c.keeps {
				t.Errorf("%s: keepForever is %t after the patch %v", name, got, patch)
			}
		}
	}
}
