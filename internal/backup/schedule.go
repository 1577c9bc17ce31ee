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
	"github.com/onced/onced/internal/pace"
)

// Plan says where backups go, how often one is written, and how many are kept.
type Plan struct {
	Dir   string
	Every time.Duration
	Keep  int

	Compression Compression
	DataDir     string // of the node; on its disk, old backups give way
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
	node  Node
	log   *slog.Logger
	last  prometheus.Gauge // log time of the newest backup
	size  prometheus.Gauge
	early prometheus.Counter

	health health
	guard  fsguard.Guard // makes every call to Dir

	removing sync.Mutex      // guards checked, and the removal of files
	checked  map[string]bool // whether the files that were read are whole

	space func(dir string) (storage.Space, error)

	through func(io.Writer) io.Writer // set by tests, to damage what is written; may be nil
}

// stallLimit is how long one call to the directory may take. Then the backup is given up, and
// with it the view that keeps erased data in the node's files.
const stallLimit = 30 * time.Second

// NewSchedule returns a schedule, and registers its metrics.
func NewSchedule(p Plan, node Node, metrics prometheus.Registerer, log *slog.Logger) *Schedule {
	s := &Schedule{
		Plan: p, node: node, log: log, space: storage.SpaceOf, checked: map[string]bool{},
		early: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "onced_backups_removed_early_total", Help: "Backups that this node deleted early because their disk was low on space.",
		}),
		last: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "onced_backup_last_success_seconds", Help: "Log time of this node's newest verified backup, in Unix seconds; 0 if there is none.",
		}),
		size: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "onced_backup_bytes", Help: "Size of this node's newest verified backup, in bytes.",
		}),
	}
	s.guard.Limit = stallLimit
	progress := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "onced_backup_progress_seconds", Help: "When this node's running backup last wrote or verified data, in Unix seconds; 0 if none runs, or if the previous attempt failed.",
	}, s.health.progressSeconds)
	metrics.MustRegister(s.last, s.size, s.early, progress)
	return s
}

// Scheduled is a backup file that a node wrote by itself. Such files are recognised by
// their names.
type Scheduled struct {
	Path, ClusterID string
	At              time.Time
	Index           uint64

	suffix string // after .onced
}

var backupName = regexp.MustCompile(`^([0-9a-f]+)-(\d{8}T\d{6}Z)-(\d+)\.onced(\..+)?$`)

// List returns the scheduled backups in a directory, the highest index first.
func List(dir string) (found []Scheduled, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	for _, e := range entries {
		m := backupName.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		at, bad := time.Parse(backupTimeFormat, m[2])
		index, worse := strconv.ParseUint(m[3], 10, 64)
		if bad == nil && worse == nil {
			found = append(found, Scheduled{filepath.Join(dir, e.Name()), m[1], at, index, m[4]})
		}
	}
	slices.SortStableFunc(found, func(a, b Scheduled) int { return cmp.Compare(b.Index, a.Index) })
	return found, err
}

// there returns the backups of a cluster that this schedule may remove, newest first. A
// file with a suffix that it does not write is somebody else's copy.
func (s *Schedule) there(ctx context.Context, clusterID string) ([]Scheduled, error) {
	found, err := s.removable(ctx)
	return slices.DeleteFunc(found, func(b Scheduled) bool { return b.ClusterID != clusterID }), err
}

// removable is there for all clusters.
func (s *Schedule) removable(ctx context.Context) ([]Scheduled, error) {
	found, err := fsguard.Get(ctx, &s.guard, s.Dir, List)
	return slices.DeleteFunc(found, func(b Scheduled) bool { return b.suffix != "" && b.suffix != s.Compression.Suffix() }), err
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
	s.health.note(nil)
	wait := min(s.Every, s.Every-time.Since(s.newest(ctx)))
	for {
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return
		}
		began := time.Now()
		file, err := s.save(ctx)
		took := time.Since(began)
		wait = max(s.Every, took/pauseShare)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			wait = max(s.Every/10, took/pauseShare)
			if !errors.Is(err, errNoQuorum) { // the status says that in its own words
				s.health.note(err)
			}
			s.log.Error("backup failed", "error", err, "again in", wait)
		default:
			s.health.note(nil)
			s.log.Info("backup", "file", file)
			s.noteDuration(took, wait)
		}
	}
}

// newest returns the time of the newest backup of this cluster, or the zero time if
// there is none. It also sets the metrics.
func (s *Schedule) newest(ctx context.Context) time.Time {
	found, err := s.there(ctx, s.clusterID())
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

// save writes a backup that includes everything acknowledged before, and then removes
// old backups.
func (s *Schedule) save(ctx context.Context) (file string, err error) {
	defer s.health.noteProgress(time.Time{})
	err = s.guard.Do(ctx, s.Dir, func() error { return os.MkdirAll(s.Dir, 0o700) })
	if errors.Is(err, fsguard.ErrTimeout) {
		return "", err
	}
	if err != nil {
		return "", fmt.Errorf("%w: make it writable for this user, or name another with --backup-dir", err)
	}
	if _, _, err := s.node.Read(ctx, fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {}); err != nil {
		return "", fmt.Errorf("%w: %w", errNoQuorum, err)
	}
	s.removeParts(ctx, s.clusterID())
	view := s.node.View()
	release := sync.OnceFunc(view.Release)
	defer release()
	file = filepath.Join(s.Dir, view.BackupName()+s.Compression.Suffix())
	to := writing{guard: &s.guard, part: s.partName(view.ClusterID()), pause: s.pause(ctx)}
	info, err := to.write(ctx, file, s.Compression, func(w io.Writer) error {
		if s.through != nil {
			w = s.through(w)
		}
		_, err := view.WriteTo(&yielding{to: w, mustEnd: s.node.BackupMustEnd})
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
	return file, s.removeOld(ctx, view.ClusterID(), file)
}

// yielding is a writer that fails when the node needs the room that the backup keeps.
type yielding struct {
	to      io.Writer
	mustEnd func() error
	asked   time.Time
}

func (w *yielding) Write(b []byte) (int, error) {
	if time.Since(w.asked) >= time.Second {
		w.asked = time.Now()
		if err := w.mustEnd(); err != nil {
			return 0, err
		}
	}
	return w.to.Write(b)
}

// removeOld removes the oldest scheduled backups of this cluster, so that s.Keep are
// left. It never removes newest.
func (s *Schedule) removeOld(ctx context.Context, clusterID, newest string) error {
	s.removing.Lock()
	defer s.removing.Unlock()
	s.checked = map[string]bool{newest: true}
	found, err := s.there(ctx, clusterID)
	for _, old := range found[min(s.Keep, len(found)):] {
		if old.Path != newest {
			err = errors.Join(err, s.remove(ctx, old.Path))
		}
	}
	return err
}

// remove removes a file. Another node that shares the directory may have done so already.
func (s *Schedule) remove(ctx context.Context, path string) error {
	err := s.guard.Do(ctx, s.Dir, func() error { return os.Remove(path) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// pause returns a function that makes a backup sleep three times as long as it has
// worked while the node is busy, so that callers hardly notice it. The function returns an
// error, which stops the backup, when ctx ends or the disk is almost full.
func (s *Schedule) pause(ctx context.Context) func() error {
	p := pace.Begin(pace.Quarter)
	return func() error {
		if err := s.roomToWrite(ctx); err != nil {
			return err
		}
		s.health.noteProgress(time.Now())
		if s.node.Busy() {
			p.Rest(ctx)
		}
		p.Skip()
		return ctx.Err()
	}
}
