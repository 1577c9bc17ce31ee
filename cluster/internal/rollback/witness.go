package rollback

import (
	"context"
	"encoding/json/v2"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/sleep"
)

// witnessFile is where a node keeps what it knows of all nodes' disks. It is in the
// data directory, unless Config.WitnessFile names another path.
const witnessFile = "witness.json"

// writeWitnessEvery is the interval of the pings, which bring the indexes of the other nodes.
const writeWitnessEvery = 2 * time.Second

// Witness remembers how much of the log each node's disk has certainly had. It
// counts only committed entries, which are never taken back. If a node returns with
// less, its data is an old copy, or its disk has lost what it had confirmed. With
// that node's vote the others could lose those entries, too, and keys would run
// again.
type Witness struct {
	path  string                           // of the file in the data directory; empty: there is none
	saved map[string]witnessedDiskLogIndex // what that file has

	mu    sync.Mutex
	nodes map[string]witnessedDiskLogIndex
}

// witnessedDiskLogIndex is the highest log index that a disk is known to have had.
type witnessedDiskLogIndex struct {
	Instance string `json:"instance"`
	Index    uint64 `json:"index"`
}

// readWitness reads what this node knew when it stopped. An unreadable file counts
// as empty: the other nodes have theirs.
func readWitness(path string) (*Witness, error) {
	w := &Witness{path: path, nodes: map[string]witnessedDiskLogIndex{}}
	if path == "" {
		return w, nil
	}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &w.nodes)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil || w.nodes == nil {
		w.nodes = map[string]witnessedDiskLogIndex{}
	}
	w.saved = maps.Clone(w.nodes)
	return w, err
}

// RecordNodeCommittedIndex stores that a disk has the log up to index, all of it committed.
func (w *Witness) RecordNodeCommittedIndex(id, instance string, index uint64) {
	if instance == "" || index == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if known := w.nodes[id]; known.Instance != instance || known.Index < index {
		w.nodes[id] = witnessedDiskLogIndex{instance, index}
	}
}

// mergeExternalWitnessEntries records what an external witness knows, unless it is about another disk than the one that is known.
func (w *Witness) mergeExternalWitnessEntries(entries map[string]externalWitnessEntry) {
	known := w.copyIndexesByNode()
	for id, disk := range entries {
		if own, ok := known[id]; !ok || own.Instance == disk.Instance {
			w.RecordNodeCommittedIndex(id, disk.Instance, disk.Index)
		}
	}
}

// HighestIndexOfNode returns the highest index that a disk is known to have had.
func (w *Witness) HighestIndexOfNode(id, instance string) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if known := w.nodes[id]; known.Instance == instance {
		return known.Index
	}
	return 0
}

// copyIndexesByNode returns all that the witness knows.
func (w *Witness) copyIndexesByNode() map[string]witnessedDiskLogIndex {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.nodes)
}

// save writes the file if something has changed. It does not sync: after a power
// cut, the other nodes still know. It holds no lock while it writes, because the
// file may be on a disk that hangs. Only one goroutine may call it.
func (w *Witness) save() error {
	nodes := w.copyIndexesByNode()
	if w.path == "" || maps.Equal(nodes, w.saved) {
		return nil
	}
	b, err := json.Marshal(nodes, json.Deterministic(true))
	if err == nil {
		err = fsowner.ReplaceFile(w.path, b, fsowner.ReplaceOptions{Sync: fsowner.SyncNothing, Mode: 0o600, DraftPath: w.path + ".new"})
	}
	if err == nil {
		w.saved = nodes
	}
	return err
}

// openWitnesses reads what this node knew, and its witnesses outside the data directory. It refuses
// data that is older, or of a cluster that was replaced.
func (c *Checker) openWitnesses(ctx context.Context) error {
	path := ""
	if c.cfg.WitnessFile == "" && c.cfg.DataDir != "" {
		path = filepath.Join(c.cfg.DataDir, witnessFile)
	}
	w, err := readWitness(path)
	if err != nil {
		c.log.Warn("cannot read the witness file: relying on the other nodes to notice old data", "file", path, "error", err)
	}
	c.witness = w
	c.id.SetWitness(w)
	self := c.id.Get()
	if err := identity.CheckClusterNotSuperseded(self); err != nil {
		return err
	}
	had := w.HighestIndexOfNode(self.NodeID, self.Instance)
	if isSoleFoundingMember(self) {
		had = max(had, c.cfg.BackedUp)
	}
	if self.Initialised {
		c.localWitnessLoss = history.DetectLoss(had, self.Progress)
	}
	c.openExternalWitnesses(ctx, self)
	return c.rememberAndReturnRefusal(c.DecideFromEvidence(false))
}

// isSoleFoundingMember reports whether nobody else can have written a backup of this cluster. A node
// that joins a single one also knows of one member only, but that is the other.
func isSoleFoundingMember(id identity.Identity) bool {
	return id.Initialised && len(id.Members) == 1 && id.Joined == 0
}

// askPeersForObjections asks the other nodes, before this one takes part again, whether its
// data is an old copy, or whether it was removed or superseded. It does not wait
// for nodes that do not respond: a quorum is enough to go on.
func (c *Checker) askPeersForObjections(ctx context.Context) error {
	members := c.id.Get().Members
	proofs := make(chan string, len(members))
	var asked sync.WaitGroup
	for _, m := range members {
		if m.ID == c.cfg.NodeID {
			continue
		}
		asked.Go(func() {
			reply, err := c.host.Network().Handshake(ctx, m.Address)
			if err != nil {
				return
			}
			if why := identity.WhySupersededByRestore(c.id.Get(), reply); why != "" {
				proofs <- why
			} else if reply.Halt {
				proofs <- reply.Refused
			}
		})
	}
	asked.Wait()

	select {
	case why := <-proofs:
		return storage.Refusef("%s", why)
	default:
		return nil
	}
}

// runLocalWitnessWriter keeps the witness file in the data directory up to date.
func (c *Checker) runLocalWitnessWriter(ctx context.Context) {
	failed := false
	for ended := false; !ended; {
		ended = sleep.UntilBoundary(ctx, writeWitnessEvery) // saves once more at the end
		c.recordIndexesInWitness()
		err := c.witness.save()
		if err != nil && !failed {
			c.log.Warn("cannot write the witness file: if all nodes restart, an old copy of a node's data may go unnoticed",
				"error", err)
		}
		failed = err != nil
		c.host.SetWarnings("witness", witnessFileFailureWarnings(c.witness.path, err)...)
	}
}

// recordIndexesInWitness records what this node has applied, and what its followers have
// confirmed to it.
func (c *Checker) recordIndexesInWitness() {
	self := c.id.Get()
	c.witness.RecordNodeCommittedIndex(self.NodeID, self.Instance, c.host.AppliedIndex())
	for id, index := range c.host.Network().Followers().CommitIndexes() {
		c.witness.RecordNodeCommittedIndex(id, self.Instances[id], index)
	}
}

// NewOldCopyRefusal refuses data that is older than what the node had confirmed.
func NewOldCopyRefusal(id string, had, has uint64) *identity.Refusal {
	r := identity.NewFatalRefusal("%v. Put the newest data back, or let it join anew: "+
		"onced node remove %s, empty its data directory, onced node add %[2]s=HOST. "+
		"Without a majority of nodes with current data, run onced recover on one that has it",
		&OldCopyError{id, had, has}, id)
	r.Halt = true
	return r
}
