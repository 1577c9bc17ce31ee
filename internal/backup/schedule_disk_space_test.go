package backup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/cluster/storage"
)

// simulateSmallDisk has 1,000 MiB, of which each file takes 100 and the data the given number.
func simulateSmallDisk(t *testing.T, s *Schedule, data *int) {
	s.DataDir = t.TempDir()
	s.space = func(dir string) (storage.Space, error) {
		return storage.Space{Total: 1000 << 20, Free: uint64(max(0, 1000-*data-100*len(listFileNames(t, dir)))) << 20}, nil
	}
}

func saveBackups(t *testing.T, s *Schedule, n *fakeNode, count int) (made []string) {
	t.Helper()
	for range count {
		n.applyEntryADayLater()
		file, err := s.saveBackup(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		made = append(made, filepath.Base(file))
	}
	return made
}

func TestOldBackupsAreRemovedWhenTheDataNeedsSpace(t *testing.T) {
	t.Parallel()
	for _, c := range []Compression{None, Zstd} {
		s, n := newTestSchedule(t)
		s.Keep, s.Compression = 48, c
		data := 300
		simulateSmallDisk(t, s, &data)
		made := saveBackups(t, s, n, 6)
		want := func(when string, files ...string) {
			t.Helper()
			if got := listFileNames(t, s.Dir); !slices.Equal(got, files) {
				t.Fatalf("compression %s, %s: backups on the data disk = %v, want %v", c, when, got, files)
			}
		}
		want("new ones push out the oldest", made[2:]...)
		data = 400
		s.removeBackupsCrowdingDataDir(t.Context())
		want("the data has grown", made[3:]...)

		const foreign = "bad0-20261101T000000Z-1.onced"
		for _, name := range []string{foreign, made[5]} {
			if err := os.WriteFile(filepath.Join(s.Dir, name), []byte("damaged"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		clear(s.checked) // as after a restart
		data = 1000
		n.applyEntryADayLater()
		if _, err := s.saveBackup(t.Context()); err == nil {
			t.Error("a backup was written to a full disk")
		}
		want("the newest whole one stays", foreign, made[4], made[5])
	}
}

func TestLowSpaceCleanupKeepsBackupsOnAnotherDisk(t *testing.T) {
	t.Parallel()
	s, n := newTestSchedule(t)
	data := 0
	simulateSmallDisk(t, s, &data)
	made := saveBackups(t, s, n, 3)
	data, s.DataDir = 1000, "/dev"
	s.removeBackupsCrowdingDataDir(t.Context())
	if got := listFileNames(t, s.Dir); !slices.Equal(got, made) {
		t.Errorf("backups on a full disk other than the data's = %v, want all of %v", got, made)
	}
}

// On a disk of their own, old backups go when a new one needs the space, also those of a
// former cluster.
func TestOldBackupsAreRemovedWhenANewOneNeedsSpace(t *testing.T) {
	t.Parallel()
	s, n := newTestSchedule(t)
	s.Keep = 48
	other := 0
	simulateSmallDisk(t, s, &other)
	s.DataDir = "/dev"

	var former []string
	for _, name := range saveBackups(t, s, n, 3) {
		former = append(former, strings.Replace(name, "c0ffee", "bad0", 1))
		if err := os.Rename(filepath.Join(s.Dir, name), filepath.Join(s.Dir, former[len(former)-1])); err != nil {
			t.Fatal(err)
		}
	}
	if warnings := s.Warnings(); len(warnings) > 0 {
		t.Errorf("backup warnings with enough free space = %v, want none", warnings)
	}

	made := saveBackups(t, s, n, 10)
	if got, want := listFileNames(t, s.Dir), slices.Concat(former[2:], made[4:]); !slices.Equal(got, want) {
		t.Errorf("backups after the oldest were removed for space = %v, want %v", got, want)
	}
	if warnings := s.Warnings(); len(warnings) != 1 || warnings[0].Kind != "backups_give_way" {
		t.Errorf("warnings after backups were removed for space = %v, want only backups_give_way", warnings)
	}

	other = 1000
	n.applyEntryADayLater()
	if _, err := s.saveBackup(t.Context()); err == nil || !strings.Contains(err.Error(), "enlarge it") {
		t.Errorf("backup to a full disk: err = %v, want the advice to enlarge it", err)
	}
	if got, want := listFileNames(t, s.Dir), []string{former[2], made[9]}; !slices.Equal(got, want) {
		t.Errorf("backups left on a full disk = %v, want the newest of each cluster, %v", got, want)
	}
}
