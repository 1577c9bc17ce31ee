package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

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

func TestABackupIsVerifiedWithoutItsView(t *testing.T) {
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

func TestABackupEndsWhenTheDataNeedsItsSpace(t *testing.T) {
	t.Parallel()
	s, n := newViewCountingSchedule(t)
	n.mustEnd = errors.New("the disk is tight")
	if _, err := s.saveBackup(t.Context()); !errors.Is(err, n.mustEnd) || len(listFileNames(t, s.Dir)) > 0 || n.views.Load() != 0 {
		t.Errorf("backup that the node tells to end: err = %v, files = %v, open views = %d; "+
			"want the node's error, and nothing left", err, listFileNames(t, s.Dir), n.views.Load())
	}
}

func TestLongBackupsLeavePauses(t *testing.T) {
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

func TestABackupOfAQuietNodeDoesNotRest(t *testing.T) {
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
