package cluster

import (
	"hash/crc32"
	"sync"
)

// storedEntryChecker reads the nodes' stores at the moment when an entry is applied or acknowledged. A
// commit that comes too early loses an outcome only if the leader dies just then, but it always shows here.
// A nil checker checks nothing.
type storedEntryChecker struct {
	*simCluster

	appliedMu sync.Mutex
	applied   map[uint64]entryIdentity // by index, from the first node that applied it
}

// entryIdentity tells apart the entries that logs can have at one index. Its zero value is no entry.
type entryIdentity struct {
	term     uint64
	checksum uint32
}

func newStoredEntryChecker(s *simCluster) *storedEntryChecker {
	return &storedEntryChecker{simCluster: s, applied: map[uint64]entryIdentity{}}
}

func (n *simNode) storedEntry(index uint64) entryIdentity {
	entry, found := n.log.readEntry(index)
	if !found {
		return entryIdentity{}
	}
	return entryIdentity{entry.Term, crc32.ChecksumIEEE(entry.Data)}
}

func (n *simNode) hasSnapshotWith(index uint64) bool {
	snapshots, _ := n.crash.SnapshotStore.List()
	return len(snapshots) > 0 && snapshots[0].Index >= index
}

// countVotersWith returns how many voters have stored the entry, or a snapshot that has replaced it.
func (c *storedEntryChecker) countVotersWith(index uint64, entry entryIdentity) (voters int) {
	for _, x := range c.nodes[:simVoters] {
		if entry != (entryIdentity{}) && x.storedEntry(index) == entry || x.hasSnapshotWith(index) {
			voters++
		}
	}
	return voters
}

// checkApplied checks that the entry which x has just applied is the committed one.
func (c *storedEntryChecker) checkApplied(x *simNode, index uint64) {
	if c == nil {
		return
	}
	entry := x.storedEntry(index)
	c.appliedMu.Lock()
	first, seen := c.applied[index]
	if !seen {
		c.applied[index] = entry
	}
	c.appliedMu.Unlock()

	switch {
	case seen && entry != first:
		c.t.Errorf("%s applies entry %d as %+v, but %+v was applied there before", x.id, index, entry, first)
	case !seen && c.countVotersWith(index, entry) <= simVoters/2:
		c.t.Errorf("%s applies entry %d of term %d, which no majority has stored", x.id, index, entry.term)
	}
}

// checkAcknowledged checks that a majority has the entry whose index a caller has just got.
func (c *storedEntryChecker) checkAcknowledged(index uint64) {
	if c == nil {
		return
	}
	c.appliedMu.Lock()
	entry := c.applied[index]
	c.appliedMu.Unlock()
	if voters := c.countVotersWith(index, entry); voters <= simVoters/2 {
		c.t.Errorf("entry %d was acknowledged while %d of %d voters had stored it", index, voters, simVoters)
	}
}
