package archive

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/fsguard"
)

const (
	segmentEvery = time.Second
	// idleSegmentEvery is how long entries that decide nothing may wait for a segment.
	idleSegmentEvery = 10 * time.Minute
	// finishTimeout is how long a node that stops waits for its last segments.
	finishTimeout = time.Second
)

// Writer writes one node's part of an archive. The node calls Run once, and Finish when it stops.
// Nothing in the node waits for the target, except for Finish.
//
// Run has two goroutines, and each owns the fields of its writer:
//
//   - segmentWriter copies the committed entries into a segment each second. The log is its only
//     queue: it holds one segment, and sends that until the target has confirmed it. If the log no
//     longer has the next entry, it skips the gap and begins a new run of segments.
//   - baseWriter writes a base each hour, and at once when no base leads up to the current run. It
//     also checks that the newest base is still there, and removes old objects. One goroutine does
//     all three, so that nothing is removed during a base. While it uploads, a third goroutine
//     limits how long its checkpoint keeps space on the data disk.
//
// Both report to the restorablePointTracker, which has the only lock, and wakes the baseWriter. That lock is
// never held during I/O, so Status, Warnings and ResumeIndexes return at once, in any goroutine.
//
// A restore needs a whole base and every entry after it. So the list of a base is written after its
// files and removed before them, the newest whole base is never removed, and Status counts only
// confirmed segments that a whole base leads up to. After a start, the bookmark says where the
// segments continue, but nothing counts as restorable until the target has been listed or a new
// base is written. Each object is written only after the function of SetAdmitFunc allows it.
type Writer struct {
	segments segmentWriter
	bases    baseWriter
	progress *restorablePointTracker
	metrics  []prometheus.Collector
}

// sharedWriterDeps is what the writers of segments and of bases both use.
type sharedWriterDeps struct {
	Settings
	source   Source
	dataDir  string
	guard    *fsguard.Guard
	progress *restorablePointTracker
	log      *slog.Logger
	written  *prometheus.CounterVec

	admit func(context.Context, Name) error // see Writer.SetAdmitFunc
}

// NewWriter reads the bookmark in dataDir. It does not call the target.
func NewWriter(s Settings, nodeID, dataDir string, source Source, log *slog.Logger) *Writer {
	s.Keep = cmp.Or(s.Keep, defaultKeep)
	s.BaseEvery = cmp.Or(s.BaseEvery, defaultBaseEvery)
	w := &Writer{progress: newRestorablePointTracker(log)}
	written := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "onced_archive_written_bytes_total",
		Help: "Bytes that this node has written to the archive: segments, files or bases (their lists). " +
			"Absent without --archive.",
	}, []string{"kind"})
	for _, kind := range []Kind{KindSegment, KindBase, KindFile} {
		written.WithLabelValues(string(kind))
	}
	lag := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "onced_archive_lag_seconds",
		Help: "How many seconds of decisions a restore from this node's part of the archive would lose now. " +
			"It is 0 if it has them all, and counts from the start while no base is whole. Absent without --archive.",
	}, func() float64 { return w.Status().Lag.Seconds() })
	w.metrics = []prometheus.Collector{written, lag}

	common := sharedWriterDeps{
		Settings: s,
		source:   source,
		dataDir:  dataDir,
		guard:    &fsguard.Guard{},
		progress: w.progress,
		log:      log,
		written:  written,
	}
	common.admit = func(context.Context, Name) error { return nil }
	w.segments.sharedWriterDeps = common
	w.segments.bookmark.load(dataDir, s.Target.String(), log)
	w.bases = baseWriter{sharedWriterDeps: common, nodeID: nodeID, hashes: map[string]string{}}
	return w
}

// Run writes segments and bases, and removes old ones, until ctx ends.
func (w *Writer) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	jobs.Go(func() { w.segments.run(ctx) })
	jobs.Go(func() { w.bases.run(ctx) })
	jobs.Wait()
}

// Finish archives the last entries, if the target takes them within a second. It must be called
// after Run has returned, and while the log can still be read.
func (w *Writer) Finish() {
	ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	if err := w.segments.archiveNewEntries(ctx, 0); err != nil {
		w.segments.log.Warn("the last entries are not archived: the next start will archive them", "error", err)
	}
	w.segments.saveBookmark()
}

// ResumeIndexes returns the entry after which the segments continue now, and that after which they
// would at the next start, or 0. The log should keep all later ones.
func (w *Writer) ResumeIndexes() (now, atNextStart uint64) {
	now, _ = w.progress.lastArchivedLogIndex()
	return now, w.segments.bookmark.index.Load()
}

// Describe implements prometheus.Collector.
func (w *Writer) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range w.metrics {
		m.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (w *Writer) Collect(ch chan<- prometheus.Metric) {
	for _, m := range w.metrics {
		m.Collect(ch)
	}
}

func (s *sharedWriterDeps) putObject(ctx context.Context, name Name, content io.ReaderAt, size int64) error {
	if err := s.admit(ctx, name); err != nil {
		return err
	}
	if err := s.Target.Put(ctx, name.String(), content, size); err != nil {
		return err
	}
	s.written.WithLabelValues(string(name.Kind)).Add(float64(size))
	return nil
}

// listObjects calls each for the owner's objects of a kind. It passes over names that no node writes.
func (s *sharedWriterDeps) listObjects(ctx context.Context, owner Owner, kind Kind, each func(Name, target.Object) error) error {
	return s.Target.List(ctx, owner.Prefix(kind), func(o target.Object) error {
		name, ok := ParseName(o.Name)
		if !ok {
			return nil
		}
		return each(name, o)
	})
}
