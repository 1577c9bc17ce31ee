package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestNodesSharingABackupDirKeepEachOthersFreshTempFiles(t *testing.T) {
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
