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
