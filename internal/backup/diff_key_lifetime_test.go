package backup

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// In each row the former cluster takes the steps of before and then of after. It is restored to the point between.
func TestDiffCountsKeysWhoseLifetimeAnImportWouldShorten(t *testing.T) {
	t.Parallel()
	type step func(*testCluster)
	const ns, key, long = "shop", "order-1", 40 * oneDay
	run := func(op fsmpb.Op, ttl time.Duration) step {
		return func(c *testCluster) { c.reserveAndSettle(op, ns, key, ttl) }
	}
	reserve := func(ttl time.Duration) step { return func(c *testCluster) { c.reserve(ns, key, ttl) } }
	set := func(patch *fsmpb.PolicyPatch) step { return func(c *testCluster) { c.setPolicy(ns, patch) } }
	commitClaim := func(c *testCluster) {
		r, _ := c.machine.Record(ns, key)
		c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_COMMIT, Namespace: ns, Key: key, Token: r.Token})
	}
	var (
		commit, commitLong = run(fsmpb.Op_OP_COMMIT, 0), run(fsmpb.Op_OP_COMMIT, long)
		release            = run(fsmpb.Op_OP_RELEASE, 0)
		cancel             = func(c *testCluster) {
			c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_CANCEL, Namespace: ns, Key: key})
		}
		remove = func(c *testCluster) { c.deleteNamespace(ns) }
		wait   = func(c *testCluster) { c.archive.now = c.archive.now.Add(long) }
		keep   = set(&fsmpb.PolicyPatch{KeepForever: new(true)})
		retain = set(&fsmpb.PolicyPatch{RetentionUs: new(fsm.Micros(long))})
		rerun  = set(&fsmpb.PolicyPatch{RerunOnExpired: new(true)})
		reject = set(&fsmpb.PolicyPatch{RerunOnExpired: new(false)})
	)

	for name, row := range map[string]struct {
		before, after []step
		keys, ownTTL  int64
	}{
		"the same policy":                    {after: []step{commit}},
		"the same policy, for ever":          {before: []step{keep}, after: []step{commit}},
		"the same policy, with reruns":       {before: []step{rerun}, after: []step{commitLong, wait, commit}},
		"its own ttl":                        {after: []step{commitLong}, keys: 1},
		"its own ttl, which is nearly over":  {after: []step{commitLong, wait}},
		"its own ttl, and a failure":         {after: []step{run(fsmpb.Op_OP_FAIL, long)}, keys: 1},
		"its own ttl, and no outcome":        {after: []step{reserve(long)}, keys: 1},
		"its own ttl, and a release":         {after: []step{run(fsmpb.Op_OP_RELEASE, long)}},
		"its own ttl, and a removal":         {after: []step{commitLong, remove}, keys: 1},
		"a longer retention":                 {after: []step{retain, commit}, keys: 1},
		"a longer retention, and a cancel":   {after: []step{retain, cancel}, keys: 1},
		"a cancel outlasts reruns":           {before: []step{rerun}, after: []step{cancel}, keys: 1},
		"reruns have ended":                  {before: []step{rerun}, after: []step{reject, commit}, keys: 1},
		"reruns have ended for a known key":  {before: []step{rerun, commit}, after: []step{reject}, keys: 1},
		"kept":                               {after: []step{keep, commit}, keys: 1},
		"a known key is kept":                {before: []step{commit}, after: []step{keep}, keys: 1},
		"a known key is kept and removed":    {before: []step{commit}, after: []step{keep, remove}, keys: 1},
		"a known claim stays uncertain":      {before: []step{reserve(0)}, after: []step{keep}},
		"a known claim has its own ttl":      {before: []step{reserve(long)}, after: []step{commitClaim}},
		"the same, and a removal":            {before: []step{reserve(long)}, after: []step{commitClaim, remove}},
		"a known release has a shorter ttl":  {before: []step{release}, after: []step{commitLong}, keys: 1},
		"a known release has its own ttl":    {before: []step{run(fsmpb.Op_OP_RELEASE, time.Hour)}, after: []step{commit}, keys: 1},
		"a known key is retained for longer": {before: []step{commit}, after: []step{retain}, keys: 1},
		"a known key has a higher ttl":       {before: []step{commit}, after: []step{set(&fsmpb.PolicyPatch{TtlUs: new(fsm.Micros(long))})}, keys: 1},
		"a known key is retained for years": {before: []step{commit}, keys: 1, ownTTL: 1, after: []step{
			set(&fsmpb.PolicyPatch{TtlUs: new(fsm.Micros(fsm.MaxTTL)), RetentionUs: new(fsm.Micros(fsm.MaxTTL))}),
		}},
		"both retain a known key for longer": {before: []step{commit, retain}},
		"a new key is retained for longer":   {after: []step{commit, retain}, keys: 1},
		"a known outcome is over, and rerun": {before: []step{commit}, after: []step{wait, (*testCluster).sweep, commit}},
	} {
		_, former := newTestArchiveWithOneCluster(t)
		former.setPolicy(ns, nil)
		for _, do := range row.before {
			do(former)
		}
		known := len(former.log)
		for _, do := range row.after {
			do(former)
		}

		c := former.newClusterRestoredUpTo(known)
		short := c.diffWithArchive(former.ID, ns).short
		if short.Keys != row.keys || short.WithOwnTTL != row.ownTTL {
			t.Errorf("%s: keys whose lifetime an import would shorten = %+v, want Keys = %d and WithOwnTTL = %d",
				name, short, row.keys, row.ownTTL)
		}

		c.lengthenKeyLifetimes(ns, short)
		if short = c.diffWithArchive(former.ID, ns).short; short.Keys != 0 {
			t.Errorf("%s: short lifetimes after the policy was raised as advised = %+v, want none", name, short)
		}
	}
}

// The former site has run the key after the backup was saved, so the import is later still.
func TestDiffGivesNoLifetimeWarningForKeysAfterTheBackup(t *testing.T) {
	t.Parallel()
	_, former := newTestArchiveWithOneCluster(t)
	c := former.newClusterRestoredUpTo(1)
	former.reserveAndSettle(fsmpb.Op_OP_COMMIT, "default", "order-1", 0)
	if got := c.diffWithArchive(former.ID, "default"); len(got.rows) != 1 || got.short.Keys != 0 {
		t.Errorf("diff of a backup older than the key = %+v, short lifetimes = %+v; want one row and none",
			got, got.short)
	}
}
