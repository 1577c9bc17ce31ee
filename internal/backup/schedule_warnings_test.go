package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailingBackupsRaiseAWarning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, n := newTestSchedule(t)
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			got := ""
			for _, w := range s.Warnings() {
				got += w.Kind + ": " + w.Detail
			}
			if !strings.HasPrefix(got, want) || want == "" && got != "" {
				t.Fatalf("backup warnings = %q, want %q", got, want)
			}
		}

		if err := os.WriteFile(s.Dir, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		go s.Run(t.Context())
		after(time.Minute, "backups_fail: mkdir "+s.Dir)

		if err := os.Remove(s.Dir); err != nil {
			t.Fatal(err)
		}
		after(time.Hour, "")

		n.err.Store(context.DeadlineExceeded)
		after(time.Hour, "") // a lost majority is not a fault of the backups
		after(2*time.Hour, "backups_fail: none has been finished since")
	})
}

func TestBackupInProgressIsNotOverdueUnlessTheLastFailed(t *testing.T) {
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
