package backup

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailingBackupsAreAWarning(t *testing.T) {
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
