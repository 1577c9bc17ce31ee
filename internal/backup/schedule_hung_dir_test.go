package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/cluster/storage"
)

func TestABackupWithoutProgressGivesUpItsView(t *testing.T) {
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

func TestAScheduleStopsWhileItsDirectoryHangs(t *testing.T) {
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

func TestNodesMayShareABackupDirectory(t *testing.T) {
	t.Parallel()
	s, writer := newTestSchedule(t)
	other, n := newTestSchedule(t)
	other.Dir, writer.id = s.Dir, "n1-2"
	n.applyEntryADayLater()
	s.wrapWriter = func(w io.Writer) io.Writer {
		if _, err := other.saveBackup(t.Context()); err != nil {
			t.Error(err)
		}
		return w
	}
	if _, err := s.saveBackup(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := listFileNames(t, s.Dir)
	if len(want) != 2 {
		t.Fatalf("files after two nodes saved into one directory at once = %v, want 2 backups", want)
	}

	for _, f := range []struct {
		name  string
		age   time.Duration
		stays bool
	}{
		{".unfinished-c0ffee-n1-1", 0, false},
		{".unfinished-c0ffee-n2-1", time.Hour, true},
		{".unfinished-c0ffee-n2-2", 2 * oneDay, false},
		{".unfinished-bad0-n1-1", time.Hour, true},
		{".c0ffee-20261201T000000Z-1.onced1", time.Hour, true},
		{".c0ffee-20261201T000000Z-1.onced.zst2", 2 * oneDay, false},
		{".witness-c0ffee.json", 2 * oneDay, true},
	} {
		path, at := filepath.Join(s.Dir, f.name), time.Now().Add(-f.age)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
		if f.stays {
			want = append(want, f.name)
		}
	}
	other.removeStaleTempFiles(t.Context(), "c0ffee")
	slices.Sort(want)
	if got := listFileNames(t, s.Dir); !slices.Equal(got, want) {
		t.Errorf("files after stale temporary ones were removed = %v, want %v", got, want)
	}
}

func TestProgressExcusesALongBackupUnlessTheLastFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestSchedule(t)
		s.health.recordResult(nil)
		time.Sleep(oneDay)
		var progress float64
		var warnings int
		s.wrapWriter = func(w io.Writer) io.Writer {
			return corruptingWriter{w, func(b []byte) []byte {
				_, _ = w.Write(b)
				progress, warnings = s.health.lastProgressUnixSeconds(), len(s.Warnings())
				return nil
			}}
		}
		if _, err := s.saveBackup(t.Context()); err != nil || progress != float64(time.Now().Unix()) || warnings != 0 {
			t.Errorf("during an overdue backup: last progress = %v, %d warnings, err = %v; "+
				"want the present time and no warning", progress, warnings, err)
		}
		if after := s.health.lastProgressUnixSeconds(); after != 0 {
			t.Errorf("last progress after the backup has ended = %v, want 0", after)
		}
		s.health.recordResult(errors.New("no room"))
		if _, err := s.saveBackup(t.Context()); err != nil || progress != 0 || warnings != 1 {
			t.Errorf("during a backup after a failed one: last progress = %v, %d warnings, err = %v; "+
				"want 0 and one warning", progress, warnings, err)
		}
	})
}
