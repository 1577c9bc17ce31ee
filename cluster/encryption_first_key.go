package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/keychoice"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// firstEncryptionKeyCommands returns what a new leader adds to its first entry, so that no response of
// a new cluster is stored in clear or under a former key. It is empty in all later terms.
func (n *Node) firstEncryptionKeyCommands() []*fsm.Command {
	id := n.id.Get()
	current, needed := n.neededEncryptionKeys()
	key := keychoice.OfNewCluster(n.cfg.Keyring.InFile(), current, needed, id.Level, id.Restored)
	if key == 0 || n.hasEntryAfter(id.Origin.Fork.Index) {
		return nil
	}
	return []*fsm.Command{{
		Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: uint64(key), Reason: "a new cluster starts with the last key of its file",
	}}
}

// hasEntryAfter reports whether the cluster may have an entry with commands after index. The state alone
// cannot tell: a new leader may not have applied its log yet.
func (n *Node) hasEntryAfter(index uint64) bool {
	last, err := n.store.Logs.LastIndex()
	if err != nil {
		return true
	}
	last = max(last, n.fsm.Index()) // after a snapshot, the log may end before the state

	for i := index + 1; i <= last; i++ {
		var l raft.Log
		if n.store.Logs.GetLog(i, &l) != nil || l.Type == raft.LogCommand {
			return true
		}
	}
	return false
}
