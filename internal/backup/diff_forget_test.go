package backup

import (
	"bytes"
	"slices"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestDiffAfterForgetsAndLongerRetentions(t *testing.T) {
	t.Parallel()
	type step func(*testCluster)
	const ns, key = "shop", "order-1"
	retain := func(days int64) step {
		return func(c *testCluster) {
			c.setPolicy(ns, &fsmpb.PolicyPatch{RetentionUs: new(days * fsm.Micros(oneDay))})
		}
	}
	var (
		keep    = func(c *testCluster) { c.setPolicy(ns, &fsmpb.PolicyPatch{KeepForever: new(true)}) }
		commit  = func(c *testCluster) { c.reserveAndSettle(fsmpb.Op_OP_COMMIT, ns, key, 0) }
		imports = func(c *testCluster) { c.holdNamespace(ns); c.importRows(ns, []ImportRow{{Key: key}}) }
		redact  = func(c *testCluster) {
			c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_REDACT, Namespace: ns, Key: key})
		}
		nineDays = func(c *testCluster) { c.archive.now = c.archive.now.Add(9 * oneDay); c.sweep() }
		forget   = func(c *testCluster) {
			if removed := c.forgetAll(ns); removed != 1 {
				t.Errorf("the forget removed %d keys, want 1", removed)
			}
		}
	)

	for name, row := range map[string]struct {
		before, after        []step
		listed, lacksHorizon bool
	}{
		"extended":                     {before: []step{commit}, after: []step{retain(10), nineDays}},
		"extended twice, and kept":     {before: []step{commit}, after: []step{retain(10), nineDays, retain(20), nineDays, keep, nineDays}},
		"extended, and redacted":       {before: []step{commit}, after: []step{retain(10), nineDays, redact}, listed: true},
		"forgotten":                    {before: []step{keep, commit, nineDays}, after: []step{forget}},
		"forgotten, and run again":     {before: []step{keep, commit, nineDays}, after: []step{forget, commit, nineDays}, listed: true},
		"forgotten, and imported anew": {before: []step{keep, imports, nineDays}, after: []step{forget, imports, nineDays}, listed: true},
		"run later, and forgotten":     {before: []step{keep}, after: []step{commit, nineDays, forget}, lacksHorizon: true},
	} {
		a, c := newTestArchiveWithOneCluster(t)
		c.setPolicy(ns, nil)
		for _, do := range row.before {
			do(c)
		}
		old, err := ReadBaseline("old", bytes.NewReader(c.encodeBackup()))
		a.must(err)
		for _, do := range row.after {
			do(c)
		}

		var keys []string
		a.must(old.Diff("new", bytes.NewReader(c.encodeBackup()), func(c Change) error { keys = append(keys, c.Key); return nil }))
		if listed, lacks := slices.Contains(keys, key), old.MissingHorizon(ns) != 0; listed != row.listed || lacks != row.lacksHorizon {
			t.Errorf("%s: listed = %v, lacks the horizon = %v; want %v and %v", name, listed, lacks, row.listed, row.lacksHorizon)
		}
	}
}
