package cluster

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/history"
)

// witnessFile is where a node keeps what it knows of all nodes' disks. It is in the
// data directory, unless Config.WitnessFile names another place.
const witnessFile = "witness.json"

// witness remembers how much of the log each node's disk has certainly had. It
// counts only committed entries, which are never taken back. If a node returns with
// less, its data is an old copy, or its disk has lost what it had confirmed. With
// that node's vote the others could lose those entries, too, and keys would run
// again.
type witness struct {
	path  string               // of the file in the data directory; empty: there is none
	saved map[string]witnessed // what that file has

	loss history.Loss // that the file showed at the start

	places   []*witnessPlace // outside the data directory
	checking sync.Mutex      // keeps their evidence and identity.Unchecked in step

	mu    sync.Mutex
	nodes map[string]witnessed
}

// witnessed is the highest log index that a disk is known to have had.
type witnessed struct {
	Instance string `json:"instance"`
	Index    uint64 `json:"index"`
}

// readWitness reads what this node knew when it stopped. An unreadable file counts
// as empty: the other nodes have theirs.
func readWitness(path string) (*witness, error) {
	w := &witness{path: path, nodes: map[string]witnessed{}}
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
		w.nodes = map[string]witnessed{}
	}
	w.saved = maps.Clone(w.nodes)
	return w, err
}

// heard records that a disk has the log up to index, all of it committed.
func (w *witness) heard(id, instance string, index uint64) {
	if instance == "" || index == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if known := w.nodes[id]; known.Instance != instance || known.Index < index {
		w.nodes[id] = witnessed{instance, index}
	}
}

// add records what a place knows, unless it is about another disk than the one that is known.
func (w *witness) add(entries map[string]placeEntry) {
	known := w.known()
	for id, disk := range entries {
		if own, ok := known[id]; !ok || own.Instance == disk.Instance {
			w.heard(id, disk.Instance, disk.Index)
		}
	}
}

// index returns the highest index that a disk is known to have had.
func (w *witness) index(id, instance string) uint64 {
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if known := w.nodes[id]; known.Instance == instance {
		return known.Index
	}
	return 0
}

// known returns all that the witness knows.
func (w *witness) known() map[string]witnessed {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.nodes)
}

// save writes the file if something has changed. It does not sync: after a power
// cut, the other nodes still know. It holds no lock while it writes, because the
// file may be on a disk that hangs. Only one goroutine may call it.
func (w *witness) save() error {
	nodes := w.known()
	if w.path == "" || maps.Equal(nodes, w.saved) {
		return nil
	}
	b, err := json.Marshal(nodes, json.Deterministic(true))
	if err == nil {
		err = os.WriteFile(w.path+".new", b, 0o600)
	}
	if err == nil {
		err = os.Rename(w.path+".new", w.path)
	}
	if err == nil {
		w.saved = nodes
	}
	return err
}

// openWitness reads what this node knew, and its witnesses outside the data directory. It refuses
// data that is older, or of a cluster that was replaced.
func (n *Node) openWitness() error {
	path := ""
	if n.cfg.WitnessFile == "" && n.cfg.DataDir != "" {
		path = filepath.Join(n.cfg.DataDir, witnessFile)
	}
	w, err := readWitness(path)
	if err != nil {
		n.log.Warn("cannot read the witness file: relying on the other nodes to notice old data", "file", path, "error", err)
	}
	n.witness, n.id.witness = w, w
	self := n.id.get()
	if err := checkSuccessor(self); err != nil {
		return err
	}
	had := w.index(self.NodeID, self.Instance)
	if self.writesAllBackups() {
		had = max(had, n.cfg.BackedUp)
	}
	if self.Initialised {
		w.loss = history.Compare(had, self.Progress)
	}
	n.openPlaces(self)
	return n.refusal(n.decide(false))
}

// writesAllBackups reports whether nobody else can have written a backup of this cluster. A node
// that joins a single one also knows of one member only, but that is the other.
func (id identity) writesAllBackups() bool {
	return id.Initialised && len(id.Members) == 1 && id.Joined == 0
}

// askWitnesses asks the other nodes, before this one takes part again, whether its
// data is an old copy, or whether it was removed or superseded. It does not wait
// for nodes that do not answer: a quorum is enough to go on.
func (n *Node) askWitnesses(ctx context.Context) error {
	members := n.id.get().Members
	proofs := make(chan string, len(members))
	var asked sync.WaitGroup
	for _, m := range members {
		if m.ID == n.cfg.NodeID {
			continue
		}
		asked.Go(func() {
			reply, err := n.net.Handshake(ctx, m.Address)
			if err != nil {
				return
			}
			if why := superseded(n.id.get(), reply); why != "" {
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

// remember keeps the witness file in the data directory up to date.
func (n *Node) remember(ctx context.Context) {
	failed := false
	for ended := false; !ended; {
		ended = beat(ctx, pingEvery) // saves once more at the end
		n.noteProgress()
		err := n.witness.save()
		if err != nil && !failed {
			n.log.Warn("cannot write the witness file: if all nodes restart, an old copy of a node's data may go unnoticed", "error", err)
		}
		failed = err != nil
		n.SetWarnings("witness", witnessWarnings(n.witness.path, err)...)
	}
}

// noteProgress records what this node has applied, and what its followers have
// confirmed to it.
func (n *Node) noteProgress() {
	self := n.id.get()
	n.witness.heard(self.NodeID, self.Instance, n.fsm.index())
	for id, index := range n.net.Commits().Confirmed() {
		n.witness.heard(id, self.Instances[id], index)
	}
}

// progress returns the index of the last log entry that this node has.
func (n *Node) progress() uint64 {
	last, err := n.store.Logs.LastIndex()
	if err != nil {
		last = 0
	}
	return max(last, n.fsm.index())
}

// wentBack refuses data that is older than what the node had confirmed.
func wentBack(id string, had, has uint64) *handshakeRefusal {
	r := refuseForGood("%v. Put the newest data back, or let it join anew: onced node remove %s, empty its data directory, onced node add %[2]s=HOST. Without a majority of nodes with current data, run onced recover on one that has it",
		&OldCopyError{id, had, has}, id)
	r.halt = true
	return r
}
