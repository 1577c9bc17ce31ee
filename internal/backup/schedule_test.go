package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// fakeNode is as much of a node as backups need.
type fakeNode struct {
	*fsm.Machine
	id   string
	err  atomic.Value // of reads
	busy bool
}

func (n *fakeNode) Read(context.Context, fsm.ReadOptions, func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	err, _ := n.err.Load().(error)
	return 0, 0, err
}

func (n *fakeNode) ID() string { return n.id }

func (n *fakeNode) SaveWitness() error { return nil }

func (n *fakeNode) BackupMustEnd() error { return nil }

func (n *fakeNode) Busy() bool { return n.busy }

const oneDay = 24 * time.Hour

// applyEntryADayLater applies one more entry, a day after the one before.
func (n *fakeNode) applyEntryADayLater() {
	n.Apply(n.Index()+1, &fsm.Entry{
		TimeUs: int64(fsm.TimeOf(time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)).Add(time.Duration(n.Index()) * oneDay)),
		Commands: []*fsm.Command{
			{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"},
			{
				Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: fmt.Sprintf("order-%04d", n.Index()),
				RequestDigest: "sha256-0", AttemptId: fmt.Sprintf("attempt-%012d", n.Index()),
			},
		},
	})
}

func newTestSchedule(t *testing.T) (*Schedule, *fakeNode) {
	n := &fakeNode{Machine: fsm.New(fsm.NewMemory()), id: "n1"}
	n.applyEntryADayLater()
	return NewSchedule(Plan{Dir: filepath.Join(t.TempDir(), "backups"), Every: time.Hour, Keep: 3},
		n, prometheus.NewRegistry(), slog.New(slog.DiscardHandler)), n
}

func listFileNames(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// As many backups are kept as was asked for, and files of others are left alone.
func TestScheduleKeepsTheNewestBackupsAndForeignFiles(t *testing.T) {
	t.Parallel()
	s, n := newTestSchedule(t)
	others := []string{
		"bad0-20261201T000000Z-1.onced", "c0ffee-20261201T000000Z-1.onced.gpg", "notes.txt", "payments.onced",
	}
	if err := os.Mkdir(s.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range append([]string{".unfinished-c0ffee-n1-123"}, others...) { // the first is of a killed process
		if err := os.WriteFile(filepath.Join(s.Dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	var made []string
	for range 12 {
		n.applyEntryADayLater()
		file, err := s.saveBackup(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		made = append(made, filepath.Base(file))
		want := slices.Concat(others, made[max(0, len(made)-s.Keep):])
		slices.Sort(want)
		if got := listFileNames(t, s.Dir); !slices.Equal(got, want) {
			t.Fatalf("the backup directory has\n%s\nwant the newest 3 backups and all foreign files:\n%s",
				strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}

	if want := "c0ffee-20261213T000000Z-13.onced"; made[11] != want {
		t.Errorf("the last backup is named %s, want %s", made[11], want)
	}
	if info, err := os.Stat(filepath.Join(s.Dir, made[11])); err != nil {
		t.Error(err)
	} else if info.Mode().Perm() != 0o600 {
		t.Errorf("mode of the backup file = %v, want 0600", info.Mode())
	}
	if at := s.loadNewestBackupTime(t.Context()); !at.Equal(time.Date(2026, 12, 13, 0, 0, 0, 0, time.UTC)) {
		t.Errorf("time of the newest backup = %s, want 2026-12-13", at)
	}
}

// corruptingWriter writes something else than it is given.
type corruptingWriter struct {
	io.Writer
	corrupt func(b []byte) []byte
}

func (w corruptingWriter) Write(b []byte) (int, error) {
	_, err := w.Writer.Write(w.corrupt(slices.Clone(b)))
	return len(b), err
}

// A backup that was changed, cut or emptied on its way to the disk is noticed, has no
// name, and no older one goes for it.
func TestCorruptedBackupFailsVerificationAndIsDiscarded(t *testing.T) {
	t.Parallel()
	s, n := newTestSchedule(t)
	s.Keep = 1
	if _, err := s.saveBackup(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := listFileNames(t, s.Dir)
	for what, corrupt := range map[string]func(b []byte) []byte{
		"changed": func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"cut":     func(b []byte) []byte { return b[:len(b)-1] },
		"emptied": func([]byte) []byte { return nil },
	} {
		n.applyEntryADayLater()
		s.wrapWriter = func(w io.Writer) io.Writer { return corruptingWriter{w, corrupt} }
		if file, err := s.saveBackup(t.Context()); err == nil || !strings.Contains(err.Error(), "verification failed") {
			t.Errorf("backup that was %s on its way to the disk = %q, %v; want its verification to fail",
				what, file, err)
		}
		if after := listFileNames(t, s.Dir); !slices.Equal(after, before) {
			t.Errorf("files after a backup was %s = %v, want them as before, %v", what, after, before)
		}
	}
	s.wrapWriter = nil
	n.err.Store(context.DeadlineExceeded)
	if _, err := s.saveBackup(t.Context()); err == nil || !strings.Contains(err.Error(), "no quorum") {
		t.Errorf("backup without a quorum: err = %v, want it to say \"no quorum\"", err)
	}
}

// viewCountingNode counts its open views.
type viewCountingNode struct {
	*fakeNode
	views   atomic.Int32
	mustEnd error
}

type viewCountingEngine struct {
	fsm.Engine
	views *atomic.Int32
}

type countedView struct {
	fsm.Frozen
	views *atomic.Int32
}

func (e viewCountingEngine) Freeze() fsm.Frozen {
	e.views.Add(1)
	return countedView{e.Engine.Freeze(), e.views}
}

func (v countedView) Release() { v.views.Add(-1) }

func (n *viewCountingNode) BackupMustEnd() error { return n.mustEnd }

func newViewCountingSchedule(t *testing.T) (*Schedule, *viewCountingNode) {
	s, small := newTestSchedule(t)
	n := &viewCountingNode{fakeNode: small}
	n.Machine = fsm.New(viewCountingEngine{fsm.NewMemory(), &n.views})
	n.applyEntryADayLater()
	s.node = n
	return s, n
}

func TestBackupReleasesItsStateViewBeforeVerifying(t *testing.T) {
	t.Parallel()
	s, n := newViewCountingSchedule(t)
	var views []int32 // at each check of the disk: before writes, and before the reads that verify
	space := s.space
	s.space = func(dir string) (storage.Space, error) {
		views = append(views, n.views.Load())
		return space(dir)
	}
	if _, err := s.saveBackup(t.Context()); err != nil {
		t.Fatal(err)
	}
	if views[0] != 1 || views[len(views)-1] != 0 || n.views.Load() != 0 {
		t.Errorf("open views during a backup = %v, and %d afterwards; "+
			"want 1 while it is written, and 0 from its verification on", views, n.views.Load())
	}
}

func TestBackupAbortsWhenTheDataDiskIsLowOnSpace(t *testing.T) {
	t.Parallel()
	s, n := newViewCountingSchedule(t)
	n.mustEnd = errors.New("the disk is tight")
	if _, err := s.saveBackup(t.Context()); !errors.Is(err, n.mustEnd) || len(listFileNames(t, s.Dir)) > 0 || n.views.Load() != 0 {
		t.Errorf("backup that the node tells to end: err = %v, files = %v, open views = %d; "+
			"want the node's error, and nothing left", err, listFileNames(t, s.Dir), n.views.Load())
	}
}

func TestSchedulePausesAfterABackupOverrunsItsInterval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, n := newViewCountingSchedule(t)
		n.busy = true
		var said bytes.Buffer
		s.log, s.Every = slog.New(slog.NewTextHandler(&said, nil)), time.Minute
		var begun []time.Time
		ctx, stop := context.WithCancel(t.Context())
		s.wrapWriter = func(w io.Writer) io.Writer {
			if begun = append(begun, time.Now()); len(begun) == 2 {
				stop()
			}
			time.Sleep(time.Hour) // and three more of pause
			return w
		}
		s.Run(ctx)
		if apart := begun[1].Sub(begun[0]); apart != 5*time.Hour || !strings.Contains(said.String(), "longer than --backup-every") {
			t.Errorf("backups of four hours began %v apart, want 5h and a warning about --backup-every in the log:\n%s",
				apart, &said)
		}
	})
}

func TestBackupOfAnIdleNodeIsNotThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := newViewCountingSchedule(t)
		s.wrapWriter = func(w io.Writer) io.Writer {
			time.Sleep(time.Hour)
			return w
		}
		began := time.Now()
		if _, err := s.saveBackup(t.Context()); err != nil || time.Since(began) != time.Hour {
			t.Errorf("a backup with an hour's work on an idle node took %v (err = %v), want 1h without pauses",
				time.Since(began), err)
		}
	})
}

func TestHungBackupWarnsAndReleasesItsStateView(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, n := newViewCountingSchedule(t)
		s.Every = time.Minute
		mount := make(chan struct{})
		var hung atomic.Int32
		s.space = func(dir string) (storage.Space, error) {
			hung.Add(1)
			<-mount
			return storage.SpaceOf(dir)
		}
		after := func(d time.Duration, views int32, warns bool) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			w := s.Warnings()
			if n.views.Load() != views || warns != (len(w) == 1 && strings.Contains(w[0].Detail, "does not respond")) {
				t.Errorf("after %s more: open views = %d, warnings = %v; "+
					"want %d, and a warning that the directory does not respond = %t",
					d, n.views.Load(), w, views, warns)
			}
		}

		go s.Run(t.Context())
		after(9*time.Second, 1, false)
		after(2*time.Second, 1, true)
		after(20*time.Second, 0, true)

		go s.RunLowSpaceCleanup(t.Context())
		after(10*time.Minute, 0, true)
		if hung.Load() != 1 {
			t.Errorf("%d calls are blocked in the hung backup directory, want 1", hung.Load())
		}

		close(mount)
		after(10*time.Second, 0, false)
		if got := listFileNames(t, s.Dir); len(got) != 1 || !backupName.MatchString(got[0]) {
			t.Errorf("files after the mount came back = %v, want one finished backup", got)
		}
	})
}

func TestAScheduleCanBeCancelledWhileItsDirectoryHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, n := newViewCountingSchedule(t)
		mount := make(chan struct{})
		defer close(mount)
		s.space = func(string) (storage.Space, error) { <-mount; return storage.Space{}, nil }
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		began := time.Now()
		s.Run(ctx)
		if took := time.Since(began); took > time.Second+cleanUpTimeout || n.views.Load() != 0 {
			t.Errorf("with a hung directory the schedule stopped after %s with %d open views, want at most %s and 0",
				took, n.views.Load(), time.Second+cleanUpTimeout)
		}
	})
}
