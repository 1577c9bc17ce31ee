package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/pace"
)

// Plan says where backups go, how often one is written, and how many are kept.
type Plan struct {
	Dir   string
	Every time.Duration
	Keep  int

	Compression Compression
	DataDir     string // of the node; on its disk, old backups are deleted when the data needs their space
}

// Node is what a schedule needs of a node.
type Node interface {
	ID() string
	Read(context.Context, fsm.ReadOptions, func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error)
	View() *fsm.View
	SaveWitness() error
	BackupMustEnd() error
	Busy() bool
}

// Schedule regularly writes a backup into a directory of this node.
type Schedule struct {
	Plan
	node         Node
	log          *slog.Logger
	last         prometheus.Gauge // log time of the newest backup
	size         prometheus.Gauge
	removedEarly prometheus.Counter

	health scheduleHealth
	guard  fsguard.Guard // makes every call to Dir

	removing sync.Mutex      // guards checked, and the removal of files
	checked  map[string]bool // whether the files that were read are whole

	space func(dir string) (storage.Space, error)

	wrapWriter func(io.Writer) io.Writer // set by tests, to damage what is written; may be nil
}

// stallLimit is how long one call to the directory may take. Then the backup is given up, and
// with it the view that keeps erased data in the node's files.
const stallLimit = 30 * time.Second

// NewSchedule returns a schedule, and registers its metrics.
func NewSchedule(p Plan, node Node, metrics prometheus.Registerer, log *slog.Logger) *Schedule {
	s := &Schedule{
		Plan: p, node: node, log: log, space: storage.SpaceOf, checked: map[string]bool{},
		removedEarly: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "onced_backups_removed_early_total",
			Help: "Backups that this node deleted early because their disk was low on space.",
		}),
		last: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "onced_backup_last_success_seconds",
			Help: "Log time of this node's newest verified backup, in Unix seconds; 0 if there is none.",
		}),
		size: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "onced_backup_bytes", Help: "Size of this node's newest verified backup, in bytes.",
		}),
	}
	s.guard.Limit = stallLimit
	progress := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "onced_backup_progress_seconds",
		Help: "When this node's running backup last wrote or verified data, in Unix seconds; " +
			"0 if none runs, or if the previous attempt failed.",
	}, s.health.lastProgressUnixSeconds)
	metrics.MustRegister(s.last, s.size, s.removedEarly, progress)
	return s
}

// ScheduledBackup is a backup file that a node wrote by itself. Such files are recognised by
// their names.
type ScheduledBackup struct {
	Path, ClusterID string
	At              time.Time
	Index           uint64

	suffix string // after .onced
}

var backupName = regexp.MustCompile(`^([0-9a-f]+)-(\d{8}T\d{6}Z)-(\d+)\.onced(\..+)?$`)

// List returns the scheduled backups in a directory, the highest index first.
func List(dir string) (found []ScheduledBackup, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	for _, e := range entries {
		m := backupName.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		at, timeErr := time.Parse(backupTimeFormat, m[2])
		index, indexErr := strconv.ParseUint(m[3], 10, 64)
		if timeErr == nil && indexErr == nil {
			found = append(found, ScheduledBackup{filepath.Join(dir, e.Name()), m[1], at, index, m[4]})
		}
	}
	slices.SortStableFunc(found, func(a, b ScheduledBackup) int { return cmp.Compare(b.Index, a.Index) })
	return found, err
}

// listClusterBackups returns the backups of a cluster that this schedule may remove, newest first. A
// file with a suffix that it does not write is somebody else's copy.
func (s *Schedule) listClusterBackups(ctx context.Context, clusterID string) ([]ScheduledBackup, error) {
	found, err := s.listRemovableBackups(ctx)
	return slices.DeleteFunc(found, func(b ScheduledBackup) bool { return b.ClusterID != clusterID }), err
}

// listRemovableBackups is listClusterBackups for all clusters.
func (s *Schedule) listRemovableBackups(ctx context.Context) ([]ScheduledBackup, error) {
	found, err := fsguard.Get(ctx, &s.guard, s.Dir, List)
	return slices.DeleteFunc(found, func(b ScheduledBackup) bool {
		return b.suffix != "" && b.suffix != s.Compression.Suffix()
	}), err
}

func (s *Schedule) clusterID() string {
	view := s.node.View()
	defer view.Release()
	return view.ClusterID()
}

const backupTimeFormat = "20060102T150405Z"

// pauseShare makes the pause after a backup at least a quarter of its duration. Nothing is
// erased while a backup is written.
const pauseShare = 4

// Run writes backups until ctx ends. Call it once the node serves.
func (s *Schedule) Run(ctx context.Context) {
	s.health.recordResult(nil)
	wait := min(s.Every, s.Every-time.Since(s.loadNewestBackupTime(ctx)))
	for {
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return
		}

		began := time.Now()
		file, err := s.saveBackup(ctx)
		took := time.Since(began)
		wait = max(s.Every, took/pauseShare)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			wait = max(s.Every/10, took/pauseShare)
			if !errors.Is(err, errNoQuorum) { // the status says that in its own words
				s.health.recordResult(err)
			}
			s.log.Error("backup failed", "error", err, "again in", wait)
		default:
			s.health.recordResult(nil)
			s.log.Info("backup", "file", file)
			s.recordDurationAndWarn(took, wait)
		}
	}
}

// loadNewestBackupTime returns the time of the newest backup of this cluster, or the zero time if
// there is none. It also sets the metrics.
func (s *Schedule) loadNewestBackupTime(ctx context.Context) time.Time {
	found, err := s.listClusterBackups(ctx, s.clusterID())
	if err != nil || len(found) == 0 {
		return time.Time{}
	}
	s.last.Set(float64(found[0].At.Unix()))
	if info, err := fsguard.Get(ctx, &s.guard, found[0].Path, os.Stat); err == nil {
		s.size.Set(float64(info.Size()))
	}
	return found[0].At
}

var errNoQuorum = errors.New("no quorum, see onced node ls")

// saveBackup writes a backup that includes everything acknowledged before, and then removes
// old backups.
func (s *Schedule) saveBackup(ctx context.Context) (file string, err error) {
	defer s.health.recordProgress(time.Time{})
	err = s.guard.Do(ctx, s.Dir, func() error { return fsowner.MkdirAll(s.Dir, 0o700) })
	if errors.Is(err, fsguard.ErrTimeout) {
		return "", err
	}
	if err != nil {
		return "", fmt.Errorf("%w: make it writable for this user, or name another with --backup-dir", err)
	}

	if _, _, err := s.node.Read(ctx, fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {}); err != nil {
		return "", fmt.Errorf("%w: %w", errNoQuorum, err)
	}
	s.removeStaleTempFiles(ctx, s.clusterID())

	view := s.node.View()
	release := sync.OnceFunc(view.Release)
	defer release()

	file = filepath.Join(s.Dir, view.BackupName()+s.Compression.Suffix())
	to := atomicBackupWriter{guard: &s.guard, tempPrefix: s.tempFilePrefix(view.ClusterID()), throttle: s.newThrottle(ctx)}
	info, err := to.writeAndVerify(ctx, file, s.Compression, func(w io.Writer) error {
		if s.wrapWriter != nil {
			w = s.wrapWriter(w)
		}
		_, err := view.WriteTo(&lowSpaceAbortWriter{to: w, mustEnd: s.node.BackupMustEnd})
		release() // nothing below needs it, and erasing waits for it
		if err != nil {
			return err
		}
		return s.node.SaveWitness() // before the backup gets its name
	})
	if err != nil {
		return "", err
	}

	s.last.Set(float64(view.Moment().Time.Std().Unix()))
	s.size.Set(float64(info.Bytes))
	return file, s.removeOldBackups(ctx, view.ClusterID(), file)
}

// lowSpaceAbortWriter is a writer that fails when the node needs the space that the backup keeps.
type lowSpaceAbortWriter struct {
	to        io.Writer
	mustEnd   func() error
	checkedAt time.Time
}

func (w *lowSpaceAbortWriter) Write(b []byte) (int, error) {
	if time.Since(w.checkedAt) >= time.Second {
		w.checkedAt = time.Now()
		if err := w.mustEnd(); err != nil {
			return 0, err
		}
	}
	return w.to.Write(b)
}

// removeOldBackups removes the oldest scheduled backups of this cluster, so that s.Keep are
// left. It never removes newest.
func (s *Schedule) removeOldBackups(ctx context.Context, clusterID, newest string) error {
	s.removing.Lock()
	defer s.removing.Unlock()
	s.checked = map[string]bool{newest: true}
	found, err := s.listClusterBackups(ctx, clusterID)
	for _, old := range found[min(s.Keep, len(found)):] {
		if old.Path != newest {
			err = errors.Join(err, s.removeFile(ctx, old.Path))
		}
	}
	return err
}

// removeFile removes a file. Another node that shares the directory may have done so already.
func (s *Schedule) removeFile(ctx context.Context, path string) error {
	err := s.guard.Do(ctx, s.Dir, func() error { return os.Remove(path) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// newThrottle returns a function that makes a backup sleep three times as long as it has
// worked while the node is busy, so that callers hardly notice it. The function returns an
// error, which stops the backup, when ctx ends or the disk is almost full.
func (s *Schedule) newThrottle(ctx context.Context) func() error {
	p := pace.Begin(pace.Quarter)
	return func() error {
		if err := s.ensureSpaceForBackup(ctx); err != nil {
			return err
		}
		s.health.recordProgress(time.Now())
		if s.node.Busy() {
			p.Rest(ctx)
		}
		p.Skip()
		return ctx.Err()
	}
}
