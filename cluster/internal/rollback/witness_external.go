package rollback

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/latest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/sleep"
	"github.com/onced/onced/internal/timeouts"
)

// The time limits of a witness outside the data directory.
const (
	witnessCallTimeout = 30 * time.Second // of each call
	witnessStopTimeout = time.Second
	// storeWitnessIndexEvery is how often the identity records how far a file has been written.
	storeWitnessIndexEvery = 10 * time.Minute
)

// externalWitnessFile is a witness file outside the data directory. When a data directory goes back
// to a snapshot, this file does not. It may be on a share that hangs, fails or is mounted late,
// so it is read each time before it is replaced.
//
// The copy beside the backups has the name of the data directory's instance. So nodes may share
// a backup directory, and a node that was restored, recovered or replaced never reads an earlier one's.
type externalWitnessFile struct {
	source          string // sourceWitnessFile or sourceBackupDir
	path            string
	regular         bool   // it is written every writeWitnessEvery, and not only with a backup
	process         string // marks what this process has written
	indexAtStart    uint64 // where the data ended at this start
	wroteAllBackups bool   // at this start, all backups of the cluster were this node's
	guard           fsguard.Guard

	uncheckedSince atomic.Uint64 // where the data ended at the first start that the recorded file has not checked
	evidence       latest.Value[history.Witness]
	readFailed     atomic.Bool // a read has failed, or has not returned within the limit
	failure        latest.Value[error]

	mu            sync.Mutex // held during a read and its write; nothing that serves callers waits for it
	indexStoredAt time.Time  // of history.WitnessRecord.Index
}

// hasFinishedRollbackCheck reports whether the file has shown all that it can about this start.
func (ext *externalWitnessFile) hasFinishedRollbackCheck() bool {
	state := ext.evidence.Get().State
	return state == history.Compared || state == history.New
}

// externalWitnessEntry is a witnessedDiskLogIndex in an externalWitnessFile. Only the entry of the node that wrote
// the file has a Process, and the id of the file.
type externalWitnessEntry struct {
	Instance string `json:"instance"`
	Process  string `json:"process,omitzero"`
	FileID   string `json:"fileId,omitzero"`
	Index    uint64 `json:"index"`
}

func witnessFileID(entries map[string]externalWitnessEntry) (id string) {
	for _, entry := range entries {
		id = max(id, entry.FileID)
	}
	return id
}

// openExternalWitnesses reads the external witnesses for the first time.
func (c *Checker) openExternalWitnesses(ctx context.Context, self identity.Identity) {
	add := func(source, path string, regular bool) {
		if absolute, err := filepath.Abs(path); err == nil {
			path = absolute
		}
		ext := &externalWitnessFile{source: source, path: path, regular: regular, process: rand.Text()}
		ext.indexAtStart, ext.wroteAllBackups = self.Progress, isSoleFoundingMember(self)
		ext.guard.Limit = witnessCallTimeout
		ext.uncheckedSince.Store(indexAtFirstUncheckedStart(self, source))
		c.externalWitnesses = append(c.externalWitnesses, ext)
	}
	if c.cfg.WitnessFile != "" {
		add(sourceWitnessFile, c.cfg.WitnessFile, true)
	}
	if c.cfg.BackupDir != "" {
		add(sourceBackupDir, filepath.Join(c.cfg.BackupDir, ".witness-"+self.Instance+".json"), c.cfg.WitnessFile == "")
	}
	for _, ext := range c.externalWitnesses {
		limited, cancel := context.WithTimeout(ctx, timeouts.Of(startReadTimeout))
		_, _, err := c.checkExternalWitness(limited, ext)
		cancel()
		ext.failure.Set(err)
	}
}

// checkExternalWitness reads a file, posts its evidence, and adds what it knows to the witness. It
// returns the content and its state, or an *OldCopyError, or why the content is unknown.
func (c *Checker) checkExternalWitness(
	ctx context.Context, ext *externalWitnessFile,
) (map[string]externalWitnessEntry, history.WitnessState, error) {
	found, w, err := c.readExternalWitness(ctx, ext)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%s: %w", ext.path, fsguard.ErrTimeout)
	}
	if err != nil {
		w = history.Witness{State: history.Failing, Problem: err.Error()}
	}
	w.Regular = ext.regular
	if w.Loss != (history.Loss{}) {
		ext.evidence.Set(w)
		return nil, w.State, &OldCopyError{c.cfg.NodeID, w.Loss.Had, w.Loss.Has}
	}

	c.witness.mergeExternalWitnessEntries(found)
	c.uncheckedMu.Lock()
	defer c.uncheckedMu.Unlock()
	if w.State == history.Compared {
		// That must be durable before the file is written, or the next start would take the node's own progress for a loss.
		if err := c.id.Update(func(id *identity.Identity) {
			id.Unchecked = identity.WithMapEntry(id.Unchecked, ext.source, allStartsChecked)
		}); err != nil {
			return nil, w.State, err
		}
	}
	if !ext.hasFinishedRollbackCheck() && ext.evidence.Get().Loss == (history.Loss{}) {
		ext.evidence.Set(w)
	}
	return found, w.State, err
}

// readExternalWitness returns the content of a file and what that shows, or why it is unknown.
func (c *Checker) readExternalWitness(
	ctx context.Context, ext *externalWitnessFile,
) (found map[string]externalWitnessEntry, w history.Witness, err error) {
	text, err := fsguard.Get(ctx, &ext.guard, ext.path, os.ReadFile)
	if fsguard.IsInconclusive(err) {
		if ctx.Err() == nil {
			ext.readFailed.Store(true)
		}
		return nil, w, err
	}
	if err != nil && ext.readFailed.Load() && !ext.hasFinishedRollbackCheck() && c.IsWaitingForWitness() {
		// Whoever repairs a mount unmounts it first, and the empty mount point says nothing about the data.
		return nil, w, fmt.Errorf("%w, after its file system has failed: "+
			"mount that again, or restart the node if there is no such file", err)
	}

	problem := ext.path + " is not the file that this node has written last"
	if err != nil {
		problem = err.Error()
	} else if err := json.Unmarshal(text, &found); err != nil {
		found, problem = nil, ext.path+" is malformed: "+err.Error()
	}

	self := c.id.Get()
	own := found[self.NodeID]
	if own.Instance != self.Instance {
		own = externalWitnessEntry{}
	}
	// Another node may share the file, and have recorded this one's progress since.
	fromPeer := ext.source == sourceWitnessFile && own.Process == ""
	file := history.WitnessFile{ID: witnessFileID(found), Index: own.Index, Current: own.Process == ext.process || fromPeer}
	w = self.Witnesses[ext.source].CompareFile(ext.path, file, ext.uncheckedSince.Load())
	w.Problem = problem
	if fromPeer {
		w.Loss = history.DetectLoss(own.Index, self.Progress)
	}

	// Once the node runs, members that join may write backups there too.
	early := !ext.hasFinishedRollbackCheck() && (!c.host.RaftStarted() || ext.evidence.Get().State == history.Failing)
	if ext.source == sourceBackupDir && !file.Current && early && ext.wroteAllBackups && c.cfg.NewestBackup != nil {
		backedUp, err := fsguard.Get(ctx, &ext.guard, c.cfg.BackupDir, c.cfg.NewestBackup)
		if fsguard.IsInconclusive(err) {
			return nil, w, err
		}
		if backedUp > w.Loss.Had {
			w.Loss = cmp.Or(history.DetectLoss(backedUp, ext.indexAtStart), w.Loss)
		}
	}
	return found, w, nil
}

// syncExternalWitness checks a file, and with write brings it up to date. The node halts if the file
// shows that its data was old.
func (c *Checker) syncExternalWitness(ctx context.Context, ext *externalWitnessFile, write bool) error {
	ext.mu.Lock()
	defer ext.mu.Unlock()

	found, state, err := c.checkExternalWitness(ctx, ext)
	if _, old := errors.AsType[*OldCopyError](err); old {
		c.haltIfEvidenceShowsRollback(ext.path)
	}
	if err != nil || !write {
		return err
	}

	if c.IsWaitingForWitness() {
		return errors.New("the node waits for its witness")
	}
	if state != history.Compared {
		if err := c.adoptExternalWitness(ctx, ext, found, state); err != nil {
			return err
		}
	}

	c.recordIndexesInWitness()
	self := c.id.Get()
	entries := map[string]externalWitnessEntry{}
	for id, disk := range c.witness.copyIndexesByNode() {
		entries[id] = externalWitnessEntry{Instance: disk.Instance, Index: disk.Index}
	}
	own := externalWitnessEntry{self.Instance, ext.process, self.Witnesses[ext.source].ID, entries[self.NodeID].Index}
	entries[self.NodeID] = own
	if maps.Equal(entries, found) {
		return nil
	}

	due := time.Since(ext.indexStoredAt) >= storeWitnessIndexEvery
	if err := ext.write(ctx, entries, due); err != nil || !due {
		return err
	}
	ext.indexStoredAt = time.Now()
	_ = c.id.Update(func(id *identity.Identity) { // on a full disk, the earlier index stays
		note := id.Witnesses[ext.source]
		note.Index = own.Index
		id.Witnesses[ext.source] = note
	})
	return nil
}

// adoptExternalWitness makes the file that is there the node's witness, or creates one. The file comes
// before its record in the identity, so that no crash leaves a record of a file that never was.
func (c *Checker) adoptExternalWitness(
	ctx context.Context, ext *externalWitnessFile, found map[string]externalWitnessEntry, state history.WitnessState,
) error {
	self := c.id.Get()
	file := witnessFileID(found)
	if file == "" || file == self.Witnesses[ext.source].ID { // the latter is an earlier copy
		file = rand.Text()
		// Without an index: until the identity records the file, progress in an unknown file would look like a loss.
		entries := map[string]externalWitnessEntry{self.NodeID: {self.Instance, ext.process, file, 0}}
		if err := ext.write(ctx, entries, true); err != nil {
			return err
		}
	}
	if state == history.Missing {
		c.log.Warn("the witness is not the one that this node has written last: going on with the one that is there now. If a share is not mounted, mount it",
			"file", ext.path)
	}

	c.uncheckedMu.Lock()
	defer c.uncheckedMu.Unlock()
	left := ext.uncheckedSince.Load()
	if ext.evidence.Get().State == history.Compared {
		left = self.Progress
	}
	err := c.id.Update(func(id *identity.Identity) {
		id.Witnesses = identity.WithMapEntry(id.Witnesses, ext.source, id.Witnesses[ext.source].Adopt(ext.path, file, left))
		id.Unchecked = identity.WithMapEntry(id.Unchecked, ext.source, allStartsChecked)
	})
	if err != nil {
		return err
	}

	ext.uncheckedSince.Store(self.Progress)
	ext.evidence.Set(history.Witness{State: history.Compared, Regular: ext.regular})
	ext.indexStoredAt = time.Time{}
	return nil
}

// write replaces the file. With durably, a power cut does not bring back the one before.
func (ext *externalWitnessFile) write(ctx context.Context, entries map[string]externalWitnessEntry, durably bool) error {
	text, err := json.Marshal(entries, json.Deterministic(true))
	if err != nil {
		return err
	}

	// A call that hangs on a former mount may go on much later. So it has a file of its own, and renames nothing.
	dir := filepath.Dir(ext.path)
	var draft *fsowner.Draft
	err = ext.guard.Do(ctx, ext.path, func() (err error) {
		if ext.source == sourceBackupDir {
			if err := fsowner.MkdirAll(dir, 0o700); err != nil {
				return err
			}
		}
		draft, err = fsowner.WriteDraft(ext.path, text, fsowner.ReplaceOptions{Sync: fsowner.SyncFileOnly, Mode: 0o600})
		return err
	})
	if err != nil {
		return err
	}

	return ext.guard.Do(ctx, ext.path, func() error {
		if err := draft.Commit(); err != nil {
			return err
		}
		if durably {
			_ = fsowner.SyncDir(os.Open, dir) // some network file systems have no such call
		}
		return nil
	})
}

// SaveWitnessInBackupDir brings the witness in the backup directory up to date, if there is one.
func (c *Checker) SaveWitnessInBackupDir(ctx context.Context) error {
	for _, ext := range c.externalWitnesses {
		if ext.source == sourceBackupDir {
			return c.syncExternalWitness(ctx, ext, true)
		}
	}
	return nil
}

// runExternalWitnessSync reads a file until that is conclusive. Once the node takes part, it keeps a
// regular one up to date.
func (c *Checker) runExternalWitnessSync(ctx context.Context, ext *externalWitnessFile) {
	writes := func() bool { return ext.regular && c.host.RaftStarted() }
	for !sleep.UntilBoundary(ctx, writeWitnessEvery) && (ext.regular || !ext.hasFinishedRollbackCheck()) {
		ext.failure.Set(c.syncExternalWitness(ctx, ext, writes()))
	}
	if writes() {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), witnessStopTimeout)
		defer cancel()
		_ = c.syncExternalWitness(last, ext, true) // the file then lacks the last two seconds, as after a crash
	}
}

// watchExternalWitnessFailures reports a file that fails or hangs. It makes no call to it.
func (c *Checker) watchExternalWitnessFailures(ctx context.Context, ext *externalWitnessFile) {
	for failed := false; !sleep.UntilBoundary(ctx, writeWitnessEvery); {
		err := ext.failure.Get()
		if err == nil {
			err = ext.guard.Overdue(fsguard.DefaultLimit)
		}
		if err != nil && !failed {
			c.log.Warn("cannot keep the witness file: if all nodes go back to old copies of their data, that may go unnoticed",
				"error", err)
		}
		failed = err != nil
		c.host.SetWarnings("witness in "+ext.source, witnessFileFailureWarnings(ext.path, err)...)
	}
}

// witnessFileFailureWarnings returns the warning for a witness file that could not be kept, if err is set.
func witnessFileFailureWarnings(path string, err error) []idem.Warning {
	if err == nil {
		return nil
	}
	return []idem.Warning{{
		Kind: "witness_fails", Summary: "old data would go unnoticed",
		Detail: "the node cannot note how far its log has got, so it might start on a snapshot of its data: " + err.Error(),
		Remedy: "make sure that " + filepath.Dir(path) + " responds, is writable and has free space; " +
			"until then, keep a majority of the nodes running",
	}}
}

// OldCopyError is why a node refuses data that ends before what it had confirmed.
type OldCopyError struct {
	NodeID   string
	Had, Has uint64 // log indexes
}

func (e *OldCopyError) Error() string {
	return fmt.Sprintf("the data of %s is an old copy: "+
		"the node had confirmed log entry %d, and the data ends at %d. Keys could run twice with it",
		e.NodeID, e.Had, e.Has)
}
