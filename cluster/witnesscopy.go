package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
)

// witnessCopy is a copy of the witness file beside the backups. When a data directory goes
// back to a snapshot, its own witness file goes back with it, and this one does not.
//
// The file has the name of the data directory's instance. So nodes may share a backup
// directory, and a node that was restored, recovered or replaced never reads an earlier one's.
type witnessCopy struct {
	path string

	mu    sync.Mutex // held while the file is written; nothing that serves callers waits for it
	saved map[string]witnessed
}

// openWitnessCopy adds what the copy knows to the witness.
func (n *Node) openWitnessCopy(instance string) {
	if n.cfg.BackupDir == "" {
		return
	}
	path := filepath.Join(n.cfg.BackupDir, ".witness-"+instance+".json")
	known, err := readWitness(path)
	if err != nil {
		n.log.Warn("cannot read the copy of the witness file: relying on the other nodes to notice old data", "file", path, "error", err)
	}
	for id, disk := range known.nodes {
		if own, ok := n.witness.nodes[id]; !ok || own.Instance == disk.Instance {
			n.witness.heard(id, disk.Instance, disk.Index)
		}
	}
	n.witness.copy = &witnessCopy{path: path}
}

// SaveWitness records beside the backups how much of the log this node has. From then on
// the node refuses to start on an older copy of its data.
func (n *Node) SaveWitness() error {
	c := n.witness.copy
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n.noteProgress()
	nodes := n.witness.known()
	if _, err := os.Stat(c.path); err == nil && maps.Equal(nodes, c.saved) {
		return nil
	}
	if err := c.write(nodes); err != nil {
		return err
	}
	c.saved = nodes
	return nil
}

func (c *witnessCopy) write(nodes map[string]witnessed) error {
	text, err := json.Marshal(nodes, json.Deterministic(true))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(c.path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(c.path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), c.path)
}

// keepWitnessCopy keeps the copy up to date between backups, unless the operator has chosen
// a place for the witness file. A backup disk that hangs delays the node's stop by a second.
func (n *Node) keepWitnessCopy(ctx context.Context) {
	if n.witness.copy == nil || n.cfg.WitnessFile != "" {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		failed := false
		for ended := false; !ended; {
			ended = beat(ctx, pingEvery) // saves once more at the end
			err := n.SaveWitness()
			if err != nil && !failed {
				n.log.Warn("cannot write the copy of the witness file: if all nodes go back to old copies of their data, that may go unnoticed", "error", err)
			}
			failed = err != nil
			n.SetWarnings("witness copy", witnessWarnings(n.witness.copy.path, err)...)
		}
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(time.Second):
	}
}

// witnessWarnings returns the warning for a witness file that could not be written, if err is set.
func witnessWarnings(path string, err error) []idem.Warning {
	if err == nil {
		return nil
	}
	return []idem.Warning{{
		Kind: "witness_fails", Summary: "old data would go unnoticed",
		Detail: "the node cannot note how far its log has got, so it might start on a snapshot of its data: " + err.Error(),
		Remedy: "make sure that " + filepath.Dir(path) + " is writable and has room",
	}}
}

// OldCopyError is why a node refuses data that ends before what it had confirmed.
type OldCopyError struct {
	NodeID   string
	Had, Has uint64 // log indexes
}

func (e *OldCopyError) Error() string {
	return fmt.Sprintf("the data of %s is an old copy: the node had confirmed log entry %d, and the data ends at %d. Keys could run twice with it", e.NodeID, e.Had, e.Has)
}
