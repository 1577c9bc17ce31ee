package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/encryption"
)

// encryptionKeyOfNewCluster returns the key that a founded, restored or recovered cluster makes current
// with its first entry, or 0 if it keeps what its data has. inFile are the keys of the node's key file.
//
// A backup may be from before a rotation, so a restored cluster takes the last key of the file. A
// recovered one has seen every rotation, and takes that key only if encryption is off.
func encryptionKeyOfNewCluster(
	inFile []encryption.ID, current encryption.ID, needed []fsm.EncryptionKey, level uint32, restored bool,
) encryption.ID {
	switch {
	case len(inFile) == 0 || level < fsm.EncryptionLevel:
		return 0
	case current == 0:
		return inFile[len(inFile)-1]
	case restored:
		return encryptionKeyToActivate(inFile, current, needed)
	}
	return 0
}

// FirstEncryptionKey returns the key that the new cluster makes current if its node starts with these
// keys in its file, or 0 if it keeps what its data has.
func (o Outline) FirstEncryptionKey(inFile []encryption.ID) encryption.ID {
	needed := make([]fsm.EncryptionKey, len(o.NeededKeys))
	for i, id := range o.NeededKeys {
		needed[i].ID = uint64(id)
	}
	return encryptionKeyOfNewCluster(inFile, o.EncryptionKey, needed, o.Level, !o.FromDisk)
}

// firstEncryptionKeyCommands returns what a new leader adds to its first entry, so that no response of
// a new cluster is stored in clear or under a former key. It is empty in all later terms.
func (n *Node) firstEncryptionKeyCommands() []*fsm.Command {
	id := n.id.Get()
	current, needed := n.neededEncryptionKeys()
	key := encryptionKeyOfNewCluster(n.cfg.Keyring.InFile(), current, needed, id.Level, id.Restored)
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
