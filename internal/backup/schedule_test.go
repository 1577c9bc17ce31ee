package backup

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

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
func TestBackupsAreKept(t *testing.T) {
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
	if info, err := os.Stat(filepath.Join(s.Dir, made[11])); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode of the backup file = %v, %v; want 0600", info.Mode(), err)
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
func TestSpoiledBackupsAreNoticed(t *testing.T) {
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
