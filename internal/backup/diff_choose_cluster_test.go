package backup

import (
	"slices"
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/history"
)

func TestDiffAfterAnOrdinaryRestoreGivesNoWarning(t *testing.T) {
	t.Parallel()
	_, c := newTestArchiveWithOneCluster(t)
	c.setPolicy("payments", nil)
	for i, key := range []string{"order-1", "order-2", "order-3"} {
		former, known := c, len(c.log)
		former.reserveAndSettle(fsmpb.Op_OP_COMMIT, "payments", key, 0)
		former.deleteNamespace("payments")
		c = former.newClusterRestoredUpTo(known)
		fork := c.Fork
		if i == 0 { // the restored cluster has not written to the archive yet
			c.Fork = history.Fork{}
		}
		got := c.diffWithArchive(former.ID, "payments")
		if len(got.rows) != 1 || got.rows[0].Key != key || got.Since == 0 || len(got.Ancestors)+len(got.Relatives) > 0 || got.short.Keys > 0 {
			t.Fatalf("diff after a restore that lost %s = %+v, short lifetimes = %+v; "+
				"want only that key, a start time and no warning", key, got, got.short)
		}
		c.Fork = fork
		c.importRows("payments", got.rows)
		c.liftNamespaceHold("payments")
	}
}

func TestDiffAfterTwoRestoresListsWhatTheFirstClusterHasRemoved(t *testing.T) {
	t.Parallel()
	_, first := newTestArchiveWithOneCluster(t)
	first.setPolicy("payments", nil)
	known := len(first.log)
	first.reserveAndSettle(fsmpb.Op_OP_COMMIT, "payments", "order-1", 0)
	first.deleteNamespace("payments")
	first.sweep()

	second := first.newClusterRestoredUpTo(known)
	second.setPolicy("other", nil) // so that the second fork is later than the removal
	third := second.newClusterRestoredUpTo(len(second.log))
	if got := third.diffWithArchive(first.ID, "payments").rows; len(got) != 1 || got[0].Key != "order-1" {
		t.Errorf("keys to import from the first cluster = %+v, want order-1", got)
	}
}

func TestDiffOfARestoredClusterWithItselfWarnsOfItsParent(t *testing.T) {
	t.Parallel()
	_, former := newTestArchiveWithOneCluster(t)
	former.reserveAndSettle(fsmpb.Op_OP_COMMIT, "default", "order-1", 0)
	undone, whole := former.newClusterRestoredUpTo(1), former.newClusterRestoredUpTo(len(former.log))
	assertWarnsOf := func(what string, got diffResult, want ...string) {
		t.Helper()
		if !slices.Equal(got.Ancestors, want) {
			t.Errorf("%s: the diff warns of the ancestors %v, want %v", what, got.Ancestors, want)
		}
	}
	assertWarnsOf("its own id, while it is held", undone.diffWithArchive(undone.ID, "default"), former.ID)
	undone.liftNamespaceHold("default")
	whole.liftNamespaceHold("default")
	assertWarnsOf("its own id", undone.diffWithArchive(undone.ID, "default"))
	assertWarnsOf("no id", undone.diffWithArchive("", "default"), former.ID)
	assertWarnsOf("no id and no namespace", undone.diffWithArchive("", ""), former.ID)
	assertWarnsOf("the parent ends at the fork", whole.diffWithArchive("", "default"))
}
