package restore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/fsowner"
)

// Replica is the state that a restore builds.
type Replica interface {
	// Install replaces the state by that of a base. write must put the files into dir. check
	// gets their state before it is used. If the files are damaged, the error is fsm.ErrDamaged.
	Install(b *archive.Base, write func(dir string) error, check func(*fsm.Machine) error) (*fsm.Machine, error)
	// Apply applies the next entry to the machine that Install has returned.
	Apply(*raft.Log) error
}

// Job is one restore or verification.
type Job struct {
	Until Until
	// Since, if not 0, makes the job begin at a base that is not later.
	Since fsm.Time
	// BeforeEntry is called with each entry, and the state that it is applied to. It may be nil.
	BeforeEntry func(*raft.Log, *fsm.Machine)
	// Progress is called often, with one of the steps. It may be nil.
	Progress func(step Step, done, total int64)

	*objectReader
}

// NewJob returns a job that reads a cluster's archive to its end.
func NewJob(c *Cluster) *Job { return &Job{objectReader: newObjectReader(c)} }

// Step is a part of a job, with the unit of its progress.
type Step struct{ Doing, Unit string }

// Bytes is the unit of the steps that read files.
const Bytes = "bytes"

// The steps of a restore, in their order, and those of Verify.
var (
	Fetching  = Step{"fetching the base", Bytes}
	Checking  = Step{"checking its records", "records"}
	Replaying = Step{"replaying the log", "entries"}

	ReadingLater = Step{"reading later tokens and redactions", "entries"}

	ReadingFiles    = Step{"reading the files of all bases", Bytes}
	ReadingSegments = Step{"reading all segments", "segments"}
)

func (j *Job) reportProgress(step Step, done, total int64) {
	if j.Progress != nil {
		j.Progress(step, done, total)
	}
}

// Result describes the state that a restore has built.
type Result struct {
	Point            // of the last restored decision
	StateHash uint64 // at that point, as the cluster had it
	Records   int64
	Base      Point
	Segments  int

	// What is wrong in the archive, and was replaced by other objects.
	Faults      []*Fault
	Differences []string // states that had another hash than the cluster's
}

// Refusal is the error of a restore that the archive does not allow.
type Refusal struct {
	Why, Hint string
	Reach     uint64 // the --until that works; 0: none is known
}

func (r *Refusal) Error() string { return r.Why }

func newNewerFormatRefusal(err error) *Refusal {
	return &Refusal{Why: "a later version of onced has written the archive: " + err.Error(), Hint: "use that version"}
}

// newRestoreLimitRefusal returns the refusal of a restore that cannot go beyond p.
func newRestoreLimitRefusal(p Point, why string) *Refusal {
	hint := fmt.Sprintf("to restore up to %v, and forget what was decided later, give --until %d", p, p.Index)
	return &Refusal{Why: why, Hint: hint, Reach: p.Index}
}

// hashMismatchError is the refusal of a state that is not the one that the cluster had. The cause is
// in the base or in a segment, so another node's objects may work.
type hashMismatchError struct{ *Refusal }

// Run builds the state of the cluster at j.Until. It begins at the newest base that works.
// The error is a *Refusal if the archive cannot give that state.
func (j *Job) Run(ctx context.Context, to Replica) (Result, error) {
	if j.Until.Index > j.End.Index {
		return Result{}, &Refusal{
			Why:  fmt.Sprintf("the archive ends at %v, before %v", j.End, j.Until),
			Hint: "to restore all of it, leave out --until",
		}
	}
	for {
		var passedOver error
		result, err := j.tryRestoreFromEachBase(ctx, to, func(fault error) { passedOver = fault })
		if _, isRefusal := errors.AsType[*Refusal](err); !isRefusal || passedOver == nil {
			return result, err
		}
		if err := j.waitAndClearRetryableFaults(ctx, passedOver); err != nil { // that base may do better
			return Result{}, err
		}
	}
}

// tryRestoreFromEachBase is Run, with one try for each base. It calls passOver with the fault of each base
// that it leaves although it may be whole.
func (j *Job) tryRestoreFromEachBase(ctx context.Context, to Replica, passOver func(error)) (Result, error) {
	var differing []archive.Owner
	var differences []string
	var best *Refusal
	for _, name := range j.bases {
		if !j.Until.includes(logPointAtObjectEnd(name)) || j.Since != 0 && name.Time > j.Since ||
			slices.Contains(differing, name.Owner) {
			continue
		}

		result, err := j.restoreFromBase(ctx, name, to)
		differs, isDifference := errors.AsType[hashMismatchError](err)
		refusal, isRefusal := errors.AsType[*Refusal](err)
		switch {
		case err == nil:
			result.Faults, result.Differences = j.allFaults(), differences
			return result, nil
		case j.isRetryableFault(err):
			passOver(err)
		case isObjectFault(err):
		case isDifference:
			differing = append(differing, name.Owner)
			differences = append(differences, differs.Why)
			best = refusalWithLaterRestorePoint(best, differs.Refusal)
		case isRefusal && refusal.Reach > 0: // an older base meets the same gap
			return Result{}, refusalWithLaterRestorePoint(best, refusal)
		default:
			return Result{}, err
		}
	}

	if best != nil {
		return Result{}, best
	}
	return Result{}, j.newNoBaseRefusal()
}

func refusalWithLaterRestorePoint(a, b *Refusal) *Refusal {
	if a == nil || b.Reach > a.Reach {
		return b
	}
	return a
}

func (j *Job) newNoBaseRefusal() *Refusal {
	if len(j.bases) == 0 {
		return &Refusal{Why: "the archive of cluster " + j.ID + " has no base yet", Hint: "restore a backup instead"}
	}
	if oldest := logPointAtObjectEnd(j.bases[len(j.bases)-1]); !j.Until.includes(oldest) {
		return &Refusal{
			Why:  fmt.Sprintf("the archive begins at %v, after %v", oldest, j.Until),
			Hint: fmt.Sprintf("the earliest is --until %d; for an earlier state, restore a backup", oldest.Index),
		}
	}
	faults := j.allFaults()
	return &Refusal{
		Why:  "no base can be used:" + formatFaults(faults),
		Hint: retryAdviceForFaults(faults) + "put these objects back, or restore a backup instead",
	}
}

// restoreFromBase is Run for one base. A *Fault means that the base cannot be used.
func (j *Job) restoreFromBase(ctx context.Context, name archive.Name, to Replica) (Result, error) {
	var b *archive.Base
	err := j.retryBaseRead(ctx, name, nil, func() (err error) {
		b, err = j.readCompleteBase(ctx, name)
		return err
	})
	if err != nil {
		return Result{}, err
	}
	if _, err := j.segmentChainOrRefusal(ctx, logPointAtObjectEnd(name), name.Owner); err != nil { // before the long part
		return Result{}, err
	}

	m, err := j.installBase(ctx, b, to)
	if err != nil {
		return Result{}, err
	}
	r := logReplayer{Job: j, to: to, machine: m, base: name, at: logPointAtObjectEnd(name), checked: logPointAtObjectEnd(name)}
	if err := r.run(ctx); err != nil {
		return Result{}, err
	}

	return Result{
		Point:     Point{m.Index(), m.Now()},
		StateHash: m.StateHash(),
		Records:   m.RecordCount(),
		Base:      logPointAtObjectEnd(name),
		Segments:  r.used,
	}, nil
}

// segmentChainOrRefusal returns the segments from p to the target, or refuses the gap on the way.
// If only segments that may be whole can close the gap, it returns them after a pause.
func (j *Job) segmentChainOrRefusal(ctx context.Context, p Point, owner archive.Owner) (segmentChain, error) {
	if r := j.findSegmentChain(p, owner, j.Until, j.hasNoKnownFault); r.complete {
		return r, nil
	}
	r := j.findSegmentChain(p, owner, j.Until, j.hasNoLastingFault)
	if r.complete {
		return r, j.waitAndClearRetryableFaults(ctx, j.findRetryableFault(archive.KindSegment))
	}
	gap := j.gapAfter(r.reach.Index, j.hasNoLastingFault)
	why := fmt.Sprintf("the archive lacks the entries %d to %d, and a restore never passes a gap", gap.First, gap.Last)
	faults := j.allFaults()
	if len(faults) > 0 {
		why += ". These objects cannot be used:" + formatFaults(faults)
	}
	refusal := newRestoreLimitRefusal(r.reach, why)
	refusal.Hint = retryAdviceForFaults(faults) + refusal.Hint
	return r, refusal
}

// retryAdviceForFaults returns the advice to try again if an object may be whole: nobody should give up decisions
// for a timeout.
func retryAdviceForFaults(faults []*Fault) string {
	if slices.ContainsFunc(faults, func(f *Fault) bool { return !isPermanentError(f.Err) }) {
		return "what cannot be read may be whole, so repair the access and try again. Only if that is impossible: "
	}
	return ""
}

func (j *Job) installBase(ctx context.Context, b *archive.Base, to Replica) (*fsm.Machine, error) {
	var unfetched error
	write := func(dir string) error {
		unfetched = j.downloadBaseFiles(ctx, b, dir)
		return unfetched
	}
	m, err := to.Install(b, write, func(m *fsm.Machine) error { return j.verifyBaseState(ctx, b, m) })
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case unfetched != nil:
		return nil, unfetched
	case errors.Is(err, fsm.ErrUnknownFormat):
		return nil, newNewerFormatRefusal(err)
	case errors.Is(err, fsm.ErrDamaged):
		return nil, j.recordFault(b.Name(), err)
	}
	return m, err
}

func (j *Job) downloadBaseFiles(ctx context.Context, b *archive.Base, dir string) error {
	var done int64
	total := b.Size()
	fetch := func(ctx context.Context, f archive.File) (struct{}, error) {
		fetchCopy := func(name archive.Name) error {
			return j.readWithRetries(ctx, name, func() error {
				return j.downloadFile(ctx, name, f.Size, filepath.Join(dir, f.Name))
			})
		}
		return struct{}{}, j.retryBaseRead(ctx, b.Name(), b, func() error { return j.tryEachCopyOfFile(b, f, fetchCopy) })
	}
	return fetchConcurrentlyInOrder(ctx, b.Files, filesAtOnce, fetch, func(f archive.File, _ struct{}, err error) error {
		done += f.Size
		j.reportProgress(Fetching, done, total)
		return err
	})
}

func (j *Job) downloadFile(ctx context.Context, name archive.Name, size int64, path string) error {
	file, err := fsowner.Create(path)
	if err != nil {
		return localDiskError{err}
	}
	err = j.copyAndVerifyFile(ctx, file, name, size)
	if closed := file.Close(); err == nil && closed != nil {
		return localDiskError{closed}
	}
	return err
}

// verifyBaseState compares a state with its list, and its records with its hash.
func (j *Job) verifyBaseState(ctx context.Context, b *archive.Base, m *fsm.Machine) error {
	if m.StateHash() != b.StateHash || m.ClusterID() != b.ClusterID || m.Index() != b.Index {
		return fmt.Errorf("%w: its files have the state %016x at index %d, and it names %016x",
			fsm.ErrDamaged, m.StateHash(), m.Index(), b.StateHash)
	}
	total := m.RecordCount()
	_, err := m.CheckRecords(func(read int64) bool {
		j.reportProgress(Checking, read, total)
		return ctx.Err() != nil
	})
	return err
}

// formatFaults returns the first faults, each on a new line.
func formatFaults(faults []*Fault) string {
	const most = 10
	var lines []string
	for _, f := range faults[:min(most, len(faults))] {
		lines = append(lines, f.Error())
	}
	if len(faults) > most {
		lines = append(lines, fmt.Sprintf("and %d more", len(faults)-most))
	}
	return "\n  " + strings.Join(lines, "\n  ")
}
