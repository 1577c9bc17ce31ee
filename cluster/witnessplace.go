package cluster

import (
	"cmp"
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
	"github.com/onced/onced/internal/history"
)

// The time limits of a witness outside the data directory.
const (
	placeAtStart = 3 * time.Second  // then the start goes on without it
	placeLimit   = 30 * time.Second // of each call
	placeAtStop  = time.Second
	// noteIndexEvery is how often the identity learns how far a place has been written.
	noteIndexEvery = 10 * time.Minute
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
	openedAt   uint64 // where the data ended at this start
	alone      bool   // at this start, all backups of the cluster were this node's
	guard      fsguard.Guard

	startedAt atomic.Uint64 // where the data ended at the first start that the noted file has not seen
	evidence  posted[history.Witness]
	failed    atomic.Bool // a read has failed, or has not returned within the limit
	failure   posted[error]

	mu      sync.Mutex // held during a read and its write; nothing that serves callers waits for it
	notedAt time.Time  // of history.WitnessNote.Index
}

// settled reports whether the place has told all that it can about this start.
func (p *witnessPlace) settled() bool {
	state := p.evidence.get().State
	return state == history.Compared || state == history.New
}

// placeEntry is a witnessed in a place. Only the entry of the node that wrote the file has a Process,
// and the id of the file.
type placeEntry struct {
	Instance string `json:"instance"`
	Process  string `json:"process,omitzero"`
	FileID   string `json:"fileId,omitzero"`
	Index    uint64 `json:"index"`
}

func fileID(entries map[string]placeEntry) (id string) {
	for _, entry := range entries {
		id = max(id, entry.FileID)
	}
	return id
}

// openPlaces reads the places for the first time.
func (n *Node) openPlaces(self identity) {
	add := func(name, path string, regular bool) {
		if absolute, err := filepath.Abs(path); err == nil {
			path = absolute
		}
		p := &witnessPlace{name: name, path: path, regular: regular, process: rand.Text()}
		p.openedAt, p.alone = self.Progress, self.writesAllBackups()
		p.guard.Limit = placeLimit
		p.startedAt.Store(self.unseen(name))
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
		_, _, err := n.checkPlace(ctx, p)
		cancel()
		p.failure.post(err)
	}
}

// checkPlace reads a place, posts its evidence, and adds what it knows to the witness. It returns the
// content and its state, or an *OldCopyError, or why the content is unknown.
func (n *Node) checkPlace(ctx context.Context, p *witnessPlace) (map[string]placeEntry, history.WitnessState, error) {
	found, w, err := n.readPlace(ctx, p)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%s: %w", p.path, fsguard.ErrTimeout)
	}
	if err != nil {
		w = history.Witness{State: history.Failing, Problem: err.Error()}
	}
	w.Regular = p.regular
	if w.Loss != (history.Loss{}) {
		p.evidence.post(w)
		return nil, w.State, &OldCopyError{n.cfg.NodeID, w.Loss.Had, w.Loss.Has}
	}
	n.witness.add(found)
	n.witness.checking.Lock()
	defer n.witness.checking.Unlock()
	if w.State == history.Compared {
		// That must be durable before the place is written, or the next start would take the node's own progress for a loss.
		if err := n.id.update(func(id *identity) { id.Unchecked = with(id.Unchecked, p.name, allSeen) }); err != nil {
			return nil, w.State, err
		}
	}
	if !p.settled() && p.evidence.get().Loss == (history.Loss{}) {
		p.evidence.post(w)
	}
	return found, w.State, err
}

// readPlace returns the content of a place and what that shows, or why it is unknown.
func (n *Node) readPlace(ctx context.Context, p *witnessPlace) (found map[string]placeEntry, w history.Witness, err error) {
	text, err := fsguard.Get(ctx, &p.guard, p.path, os.ReadFile)
	if fsguard.Unknown(err) {
		if ctx.Err() == nil {
			p.failed.Store(true)
		}
		return nil, w, err
	}
	if err != nil && p.failed.Load() && !p.settled() && n.greeter.waits.Load() {
		// Whoever repairs a mount unmounts it first, and the empty mount point says nothing about the data.
		return nil, w, fmt.Errorf("%w, after its file system has failed: mount that again, or restart the node if there is no such file", err)
	}
	problem := p.path + " is not the file that this node has written last"
	if err != nil {
		problem = err.Error()
	} else if err := json.Unmarshal(text, &found); err != nil {
		found, problem = nil, p.path+" is malformed: "+err.Error()
	}
	self := n.id.get()
	own := found[self.NodeID]
	if own.Instance != self.Instance {
		own = placeEntry{}
	}
	heard := p.name == ownPlace && own.Process == "" // another node may share the file, and have heard of this one since
	file := history.WitnessFile{ID: fileID(found), Index: own.Index, Current: own.Process == p.process || heard}
	w = self.Witnesses[p.name].Judge(p.path, file, p.startedAt.Load())
	w.Problem = problem
	if heard {
		w.Loss = history.Compare(own.Index, self.Progress)
	}
	// Once the node runs, members that join may write backups there too.
	early := !p.settled() && (n.raft.Load() == nil || p.evidence.get().State == history.Failing)
	if p.name == backupPlace && !file.Current && early && p.alone && n.cfg.NewestBackup != nil {
		backedUp, err := fsguard.Get(ctx, &p.guard, n.cfg.BackupDir, n.cfg.NewestBackup)
		if fsguard.Unknown(err) {
			return nil, w, err
		}
		if backedUp > w.Loss.Had {
			w.Loss = cmp.Or(history.Compare(backedUp, p.openedAt), w.Loss)
		}
	}
	return found, w, nil
}

// savePlace checks a place, and with write brings it up to date. The node halts if the place shows
// that its data was old.
func (n *Node) savePlace(ctx context.Context, p *witnessPlace, write bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	found, state, err := n.checkPlace(ctx, p)
	if _, old := errors.AsType[*OldCopyError](err); old {
		n.haltIfRefused(p.path)
	}
	if err != nil || !write {
		return err
	}
	if n.greeter.waits.Load() {
		return errors.New("the node waits for its witness")
	}
	if state != history.Compared {
		if err := n.adoptPlace(ctx, p, found, state); err != nil {
			return err
		}
	}
	n.noteProgress()
	self := n.id.get()
	entries := map[string]placeEntry{}
	for id, disk := range n.witness.known() {
		entries[id] = placeEntry{Instance: disk.Instance, Index: disk.Index}
	}
	own := placeEntry{self.Instance, p.process, self.Witnesses[p.name].ID, entries[self.NodeID].Index}
	entries[self.NodeID] = own
	if maps.Equal(entries, found) {
		return nil
	}
	due := time.Since(p.notedAt) >= noteIndexEvery
	if err := p.write(ctx, entries, due); err != nil || !due {
		return err
	}
	p.notedAt = time.Now()
	_ = n.id.update(func(id *identity) { // on a full disk, the earlier index stays
		note := id.Witnesses[p.name]
		note.Index = own.Index
		id.Witnesses[p.name] = note
	})
	return nil
}

// adoptPlace makes the file that is there the node's witness, or creates one. The file comes before
// the note, so that no crash leaves a note of a file that never was.
func (n *Node) adoptPlace(ctx context.Context, p *witnessPlace, found map[string]placeEntry, state history.WitnessState) error {
	self := n.id.get()
	file := fileID(found)
	if file == "" || file == self.Witnesses[p.name].ID { // the latter is an earlier copy
		file = rand.Text()
		// Without an index: until the note is stored, progress in an unknown file would look like a loss.
		if err := p.write(ctx, map[string]placeEntry{self.NodeID: {self.Instance, p.process, file, 0}}, true); err != nil {
			return err
		}
	}
	if state == history.Missing {
		n.log.Warn("the witness is not the one that this node has written last: going on with the one that is there now. If a share is not mounted, mount it", "file", p.path)
	}
	n.witness.checking.Lock()
	defer n.witness.checking.Unlock()
	left := p.startedAt.Load()
	if p.evidence.get().State == history.Compared {
		left = self.Progress
	}
	err := n.id.update(func(id *identity) {
		id.Witnesses = with(id.Witnesses, p.name, id.Witnesses[p.name].Adopt(p.path, file, left))
		id.Unchecked = with(id.Unchecked, p.name, allSeen)
	})
	if err != nil {
		return err
	}
	p.startedAt.Store(self.Progress)
	p.evidence.post(history.Witness{State: history.Compared, Regular: p.regular})
	p.notedAt = time.Time{}
	return nil
}

// write replaces the file. With durably, a power cut does not bring back the one before.
func (p *witnessPlace) write(ctx context.Context, entries map[string]placeEntry, durably bool) error {
	text, err := json.Marshal(entries, json.Deterministic(true))
	if err != nil {
		return err
	}
	// A call that hangs on a former mount may go on much later. So it has a file of its own, and renames nothing.
	dir, temporary := filepath.Dir(p.path), p.path+"."+rand.Text()+".new"
	err = p.guard.Do(ctx, p.path, func() error {
		if p.name == backupPlace {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return err
			}
		}
		f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = f.Write(text)
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			_ = os.Remove(temporary)
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	return p.guard.Do(ctx, p.path, func() error {
		if err := os.Rename(temporary, p.path); err != nil {
			_ = os.Remove(temporary)
			return err
		}
		if durably {
			_ = storage.SyncDir(dir) // some network file systems have no such call
		}
		return nil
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

// keepPlaces reads each place until it is settled. Once the node takes part, it keeps the
// regular ones up to date.
func (n *Node) keepPlaces() {
	for _, p := range n.witness.places {
		n.task(func(ctx context.Context) { n.warnOfPlace(ctx, p) })
		n.task(func(ctx context.Context) {
			writes := func() bool { return p.regular && n.raft.Load() != nil }
			for !beat(ctx, pingEvery) && (p.regular || !p.settled()) {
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
		Remedy: "make sure that " + filepath.Dir(path) + " responds, is writable and has free space; until then, keep a majority of the nodes running",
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
