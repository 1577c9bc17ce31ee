package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/fsguard"
)

// The time limits of a witness outside the data directory.
const (
	placeAtStart = 3 * time.Second  // then the start goes on without it
	placeLimit   = 30 * time.Second // of each call
	placeAtStop  = time.Second
)

// The names of the places, as identity.Unchecked has them.
const (
	ownPlace    = "witness-file"
	backupPlace = "backup-dir"
)

// witnessPlace is a witness file outside the data directory. When a data directory goes back
// to a snapshot, this file does not. It may be on a share that hangs, fails or is mounted late,
// so it is read each time before it is replaced.
//
// The copy beside the backups has the name of the data directory's instance. So nodes may share
// a backup directory, and a node that was restored, recovered or replaced never reads an earlier one's.
type witnessPlace struct {
	name, path string
	regular    bool   // it is written at each beat, and not only with a backup
	process    string // marks what this process has written
	startedAt  uint64 // where the data ended at the first start that the place has not seen
	openedAt   uint64 // where it ended at this start
	alone      bool   // at this start, all backups of the cluster were this node's
	guard      fsguard.Guard

	checked atomic.Bool // it was read, and does not object to the data
	failed  atomic.Bool // a read has failed, or has not returned within the limit
	failure posted[error]

	mu sync.Mutex // held during a read and its write; nothing that serves callers waits for it
}

// placeEntry is a witnessed in a place. Only the entry of the node that wrote the file has a Process.
type placeEntry struct {
	Instance string `json:"instance"`
	Process  string `json:"process,omitzero"`
	Index    uint64 `json:"index"`
}

// openPlaces reads the places for the first time. One that cannot be read stays unchecked.
func (n *Node) openPlaces(self identity) error {
	add := func(name, path string, regular bool) {
		p := &witnessPlace{name: name, path: path, regular: regular, process: rand.Text(), startedAt: self.Progress}
		p.openedAt, p.alone = self.Progress, self.writesAllBackups()
		p.guard.Limit = placeLimit
		if index, unchecked := self.Unchecked[name]; unchecked {
			p.startedAt = min(p.startedAt, index)
		}
		n.witness.places = append(n.witness.places, p)
	}
	if n.cfg.WitnessFile != "" {
		add(ownPlace, n.cfg.WitnessFile, true)
	}
	if n.cfg.BackupDir != "" {
		add(backupPlace, filepath.Join(n.cfg.BackupDir, ".witness-"+self.Instance+".json"), n.cfg.WitnessFile == "")
	}
	for _, p := range n.witness.places {
		ctx, cancel := context.WithTimeout(n.ctx, placeAtStart)
		_, err := n.checkPlace(ctx, p)
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("%s: %w", p.path, fsguard.ErrTimeout)
		}
		cancel()
		if old, ok := errors.AsType[*OldCopyError](err); ok {
			if _, ranUnchecked := self.Unchecked[p.name]; ranUnchecked {
				err = n.rememberOld(old)
			}
			return storage.Refusef("%w", err)
		}
		p.failure.post(err)
	}
	return nil
}

// checkPlace reads a place, and adds what it knows to the witness. It returns the content, or an
// *OldCopyError, or why the content is unknown. A file that is missing, forbidden or malformed is empty.
func (n *Node) checkPlace(ctx context.Context, p *witnessPlace) (map[string]placeEntry, error) {
	text, err := fsguard.Get(ctx, &p.guard, p.path, os.ReadFile)
	if fsguard.Unknown(err) {
		if ctx.Err() == nil {
			p.failed.Store(true)
		}
		return nil, err
	}
	if err != nil && p.failed.Load() && !p.checked.Load() && n.greeter.waits.Load() {
		// Whoever repairs a mount unmounts it first, and the empty mount point says nothing about the data.
		return nil, fmt.Errorf("%w, after its file system has failed: mount that again, or restart the node if there is no such file", err)
	}
	var found map[string]placeEntry
	if err == nil {
		err = json.Unmarshal(text, &found)
	}
	if err != nil {
		found = nil
		if !p.checked.Load() && !errors.Is(err, os.ErrNotExist) {
			n.log.Warn("cannot use the witness file: relying on the other nodes to notice old data", "file", p.path, "error", err)
		}
	}
	self := n.id.get()
	own := found[self.NodeID]
	if own.Instance != self.Instance {
		own = placeEntry{}
	}
	if own.Process == p.process {
		return found, nil
	}
	had, has := own.Index, p.startedAt
	if p.name == ownPlace && own.Process == "" {
		has = self.Progress // another node may share the file, and have heard of this one since
	}
	if p.name == backupPlace && !p.checked.Load() && p.alone && n.cfg.NewestBackup != nil {
		backedUp, err := fsguard.Get(ctx, &p.guard, n.cfg.BackupDir, n.cfg.NewestBackup)
		if fsguard.Unknown(err) {
			return nil, err
		}
		if p.openedAt < backedUp {
			had = max(had, backedUp)
		}
	}
	if has < had {
		return nil, &OldCopyError{self.NodeID, had, has}
	}
	n.witness.add(found)
	return found, n.noteChecked(p)
}

// savePlace checks a place, and with write brings it up to date. The node halts if the place shows
// that its data was old.
func (n *Node) savePlace(ctx context.Context, p *witnessPlace, write bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	found, err := n.checkPlace(ctx, p)
	if old, ok := errors.AsType[*OldCopyError](err); ok {
		why := fmt.Errorf("%s could be read only now, and shows that %w. Start the node again: it then says what to do", p.path, n.rememberOld(old))
		n.fsm.stop(&HaltError{ExitCode: ExitRefused, Err: why})
	}
	if err != nil || !write {
		return err
	}
	n.noteProgress()
	entries := map[string]placeEntry{}
	for id, disk := range n.witness.known() {
		entry := placeEntry{Instance: disk.Instance, Index: disk.Index}
		if id == n.cfg.NodeID {
			entry.Process = p.process
		}
		entries[id] = entry
	}
	if found != nil && maps.Equal(entries, found) {
		return nil
	}
	return p.write(ctx, entries)
}

func (p *witnessPlace) write(ctx context.Context, entries map[string]placeEntry) error {
	text, err := json.Marshal(entries, json.Deterministic(true))
	if err != nil {
		return err
	}
	return p.guard.Do(ctx, p.path, func() error {
		if p.name == backupPlace {
			if err := os.MkdirAll(filepath.Dir(p.path), 0o700); err != nil {
				return err
			}
		}
		f, err := os.OpenFile(p.path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		_, err = f.Write(text)
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
		return os.Rename(f.Name(), p.path)
	})
}

// SaveWitness records beside the backups how much of the log this node has. From then on
// the node refuses to start on an older copy of its data.
func (n *Node) SaveWitness() error {
	for _, p := range n.witness.places {
		if p.name == backupPlace {
			return n.savePlace(n.ctx, p, true)
		}
	}
	return nil
}

// keepPlaces reads each place until it is checked. Once the node takes part, it keeps the
// regular ones up to date.
func (n *Node) keepPlaces() {
	for _, p := range n.witness.places {
		n.task(func(ctx context.Context) { n.warnOfPlace(ctx, p) })
		n.task(func(ctx context.Context) {
			writes := func() bool { return p.regular && n.raft.Load() != nil }
			for !beat(ctx, pingEvery) && (p.regular || !p.checked.Load()) {
				p.failure.post(n.savePlace(ctx, p, writes()))
			}
			if writes() {
				last, cancel := context.WithTimeout(context.WithoutCancel(ctx), placeAtStop)
				defer cancel()
				_ = n.savePlace(last, p, true) // the place then lacks the last two seconds, as after a crash
			}
		})
	}
}

// warnOfPlace reports a place that fails or hangs. It makes no call to it.
func (n *Node) warnOfPlace(ctx context.Context, p *witnessPlace) {
	for failed := false; !beat(ctx, pingEvery); {
		err := p.failure.get()
		if err == nil {
			err = p.guard.Overdue(fsguard.DefaultLimit)
		}
		if err != nil && !failed {
			n.log.Warn("cannot keep the witness file: if all nodes go back to old copies of their data, that may go unnoticed", "error", err)
		}
		failed = err != nil
		n.SetWarnings("witness in "+p.name, witnessWarnings(p.path, err)...)
	}
}

// witnessWarnings returns the warning for a witness file that could not be kept, if err is set.
func witnessWarnings(path string, err error) []idem.Warning {
	if err == nil {
		return nil
	}
	return []idem.Warning{{
		Kind: "witness_fails", Summary: "old data would go unnoticed",
		Detail: "the node cannot note how far its log has got, so it might start on a snapshot of its data: " + err.Error(),
		Remedy: "make sure that " + filepath.Dir(path) + " responds, is writable and has room; until then, keep a majority of the nodes running",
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
