package backup

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// commitNewUUIDv7Key runs a new key in the namespace shop, from a clock that is so far ahead.
func (c *testCluster) commitNewUUIDv7Key(ahead time.Duration) (key string) {
	c.archive.t.Helper()
	ms := c.archive.now.Add(time.Second + ahead).Std().UnixMilli()
	key = fmt.Sprintf("%08x-%04x-7000-8000-000000000000", ms>>16, ms&0xffff)
	if c.reserveAndSettle(fsmpb.Op_OP_COMMIT, "shop", key, 0) == nil {
		c.archive.t.Fatalf("the new key %s was refused, want it to run", key)
	}
	return key
}

// expireAndSweepKey waits until the retention of a key in the namespace shop is over, and removes it.
func (c *testCluster) expireAndSweepKey(key string) {
	c.archive.t.Helper()
	c.archive.now = c.archive.now.Add(9 * oneDay)
	c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep})
	if _, found := c.machine.Record("shop", key); found {
		c.archive.t.Fatalf("%s has a record after the sweep, want none", key)
	}
}

func (c *testCluster) newClusterRestoredInFull() *testCluster {
	return c.newClusterRestoredUpTo(len(c.log))
}

// backupOfUnstartedRestore returns the state of a restored node that has decided nothing yet.
func (c *testCluster) backupOfUnstartedRestore(entries int) []byte {
	return c.newClusterRestoredUpTo(entries).base
}

func (a *testArchive) diffWarnsOfMissingHorizon(target, source []byte) bool {
	old, err := ReadBaseline("target", bytes.NewReader(target))
	a.must(err)
	a.must(old.Diff("source", bytes.NewReader(source), func(Change) error { return nil }))
	return old.MissingHorizon("shop") != 0
}

// A horizonBackupPairBuilder begins with a cluster whose second entry has created the namespace shop.
type horizonBackupPairBuilder func(c *testCluster) (target, source []byte)

func assertHorizonWarningPerScenario(t *testing.T, want bool, scenarios map[string]horizonBackupPairBuilder) {
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) {
			a, c := newTestArchiveWithOneCluster(t)
			c.setPolicy("shop", nil)
			if got := a.diffWarnsOfMissingHorizon(scenario(c)); got != want {
				t.Errorf("warning of the horizon = %v, want %v", got, want)
			}
		})
	}
}

func TestHorizonWarnsOfRemovedKeysThatTheTargetWouldRun(t *testing.T) {
	t.Parallel()
	assertHorizonWarningPerScenario(t, true, map[string]horizonBackupPairBuilder{
		"both sites went on": func(c *testCluster) (target, source []byte) {
			restored := c.newClusterRestoredInFull()
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			restored.sweep()
			return restored.encodeBackup(), c.encodeBackup()
		},
		"the target lacks the namespace": func(c *testCluster) (target, source []byte) {
			target = c.newClusterRestoredUpTo(1).encodeBackup()
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			return target, c.encodeBackup()
		},
		"the source has deleted the namespace": func(c *testCluster) (target, source []byte) {
			target = c.newClusterRestoredInFull().encodeBackup()
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			c.deleteNamespace("shop")
			return target, c.encodeBackup()
		},
		"the source was restored, and then removed a key": func(c *testCluster) (target, source []byte) {
			restored := c.newClusterRestoredInFull()
			restored.liftNamespaceHold("shop")
			restored.expireAndSweepKey(restored.commitNewUUIDv7Key(0))
			return c.encodeBackup(), restored.encodeBackup()
		},
		"a key came and went between two backups": func(c *testCluster) (target, source []byte) {
			target = c.encodeBackup()
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			return target, c.encodeBackup()
		},
		"a move whose hold was lifted for a while": func(c *testCluster) (target, source []byte) {
			c.holdNamespace("shop")
			target = c.encodeBackup()
			c.liftNamespaceHold("shop")
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			c.holdNamespace("shop")
			return target, c.encodeBackup()
		},
		"a move that outlasts a shortened lead": func(c *testCluster) (target, source []byte) {
			c.setPolicy("shop", &fsmpb.PolicyPatch{BirthLeadUs: new(fsm.Micros(23 * time.Hour))})
			c.holdNamespace("shop")
			target = c.encodeBackup()
			c.archive.now = c.archive.now.Add(oneDay)
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			return target, c.encodeBackup()
		},
	})
}

func TestHorizonGivesNoWarningIfNoRemovedKeyCouldRunAgain(t *testing.T) {
	t.Parallel()
	assertHorizonWarningPerScenario(t, false, map[string]horizonBackupPairBuilder{
		"an undo": func(c *testCluster) (target, source []byte) {
			c.expireAndSweepKey(c.commitNewUUIDv7Key(time.Hour))
			c.deleteNamespace("shop")
			return c.newClusterRestoredUpTo(2).encodeBackup(), c.encodeBackup()
		},
		"an undo to before the namespace": func(c *testCluster) (target, source []byte) {
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			return c.newClusterRestoredUpTo(1).encodeBackup(), c.encodeBackup()
		},
		"the same, before the node has started": func(c *testCluster) (target, source []byte) {
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			return c.backupOfUnstartedRestore(1), c.encodeBackup()
		},
		"the source is a later restore": func(c *testCluster) (target, source []byte) {
			return c.newClusterRestoredInFull().encodeBackup(), c.newClusterRestoredInFull().encodeBackup()
		},
		"the source was restored without a hold": func(c *testCluster) (target, source []byte) {
			m := c.replayLog(len(c.log), nil)
			m.FenceRestore(c.archive.now, "copy", false)
			return c.encodeBackup(), c.archive.addCluster(m, c.Fork).encodeBackup()
		},
		"the source created the namespace after its restore": func(c *testCluster) (target, source []byte) {
			restored := c.newClusterRestoredUpTo(1)
			restored.setPolicy("shop", nil)
			return c.encodeBackup(), restored.encodeBackup()
		},
		"the source lacks the namespace": func(c *testCluster) (target, source []byte) {
			return c.encodeBackup(), c.newClusterRestoredUpTo(1).encodeBackup()
		},
		"the target has deleted the namespace": func(c *testCluster) (target, source []byte) {
			restored := c.newClusterRestoredInFull()
			restored.deleteNamespace("shop")
			c.expireAndSweepKey(c.commitNewUUIDv7Key(0))
			return restored.encodeBackup(), c.encodeBackup()
		},
		"the earlier backup has the removed key": func(c *testCluster) (target, source []byte) {
			key := c.commitNewUUIDv7Key(0)
			target = c.encodeBackup()
			c.expireAndSweepKey(key)
			return target, c.encodeBackup()
		},
		"a move, during which a key from a fast clock is removed": func(c *testCluster) (target, source []byte) {
			key := c.commitNewUUIDv7Key(time.Hour)
			c.holdNamespace("shop")
			target = c.encodeBackup()
			c.expireAndSweepKey(key)
			return target, c.encodeBackup()
		},
	})
}

func TestHorizonIsRaisedByARestoreAfterTheImport(t *testing.T) {
	t.Parallel()
	for _, restoreAgain := range []bool{false, true} {
		a, source := newTestArchiveWithOneCluster(t)
		source.setPolicy("shop", nil)
		target := source.newClusterRestoredInFull()
		removed := source.commitNewUUIDv7Key(0)
		source.expireAndSweepKey(removed)
		source.reserveAndSettle(fsmpb.Op_OP_COMMIT, "shop", "order-1", 0)

		target.importRows("shop", target.diffWithArchive(source.ID, "shop").rows)
		if restoreAgain {
			target = target.newClusterRestoredInFull()
		}
		warns := a.diffWarnsOfMissingHorizon(target.encodeBackup(), source.encodeBackup())
		target.liftNamespaceHold("shop")

		if runs := target.reserve("shop", removed, 0) != nil; runs == restoreAgain || warns == restoreAgain {
			t.Errorf("restored again = %v: warning = %v and the removed key runs = %v, want both %v", restoreAgain, warns, runs, !restoreAgain)
		}
		if target.reserve("shop", "order-1", 0) != nil {
			t.Errorf("restored again = %v: the imported key runs, want it refused", restoreAgain)
		}
	}
}
