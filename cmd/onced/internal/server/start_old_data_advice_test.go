package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/internal/backup"
)

func TestRecoveryAdviceForOldData(t *testing.T) {
	t.Parallel()
	c := Config{backups: backup.Plan{Dir: t.TempDir()}}
	for _, name := range []string{"c0ffee-20261201T000000Z-50.onced", "bad0-20261202T000000Z-900.onced"} {
		if err := os.WriteFile(filepath.Join(c.backups.Dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	three := []cluster.Member{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}
	running := func(id, clusterID string) cluster.Standing {
		return cluster.Standing{NodeID: id, ClusterID: clusterID, Started: true, Members: three, Progress: 100}
	}
	at := func(id string, progress uint64) cluster.Standing {
		s := running(id, "c0ffee")
		s.Progress = progress
		return s
	}

	for _, x := range []struct {
		members []cluster.Member
		index   uint64
		others  []cluster.Standing
		want    string
	}{
		{three, 7, []cluster.Standing{running("n2", "c0ffee"), running("n3", "c0ffee")}, "onced node remove n1"},
		{three, 7, []cluster.Standing{running("n2", "bad0"), running("n3", "c0ffee")}, "on n3: onced recover"},
		{three, 7, []cluster.Standing{at("n2", 5), at("n3", 100)}, "onced node remove n1"},
		{three, 7, []cluster.Standing{at("n2", 20), at("n3", 5)}, "keys can run twice now\n  stop all nodes at once"},
		{three, 7, []cluster.Standing{at("n2", 60), at("n3", 70)}, "on n3: onced recover"},
		{three, 7, []cluster.Standing{at("n3", 100)}, "current data is on n3"},
		{three, 7, []cluster.Standing{at("n3", 99)}, "on n3: onced recover"},
		{three, 7, []cluster.Standing{at("n3", 20)}, "onced backup restore "},
		{three, 60, []cluster.Standing{at("n3", 55)}, "onced recover --gone n2,n3"},
		{three, 7, nil, "onced backup restore " + c.backups.Dir + "/c0ffee-20261201T000000Z-50.onced"},
		{three, 50, nil, "onced recover --gone n2,n3"},
		{[]cluster.Member{three[0], three[2], three[1]}, 50, nil, "onced recover --gone n2,n3"},
		{three[:1], 7, nil, "onced backup restore "},
		{three[:1], 50, nil, "onced recover --gone none"},
	} {
		own := cluster.Standing{NodeID: "n1", ClusterID: "c0ffee", Members: x.members}
		if got := c.recoveryAdviceForOldData(own, &cluster.OldCopyError{Had: 100, Has: x.index}, x.others); !strings.Contains(got, x.want) {
			t.Errorf("advice for old data at index %d = %q, want %q in it", x.index, got, x.want)
		}
	}
}

func TestOldDataAdviceIsToRestoreANewerArchive(t *testing.T) {
	c := Config{archive: fakeArchiveEndingAtIndex(80, time.Now())}
	own := cluster.Standing{NodeID: "n1", ClusterID: "c0ffee", Members: []cluster.Member{{ID: "n1"}}}
	for has, want := range map[uint64]string{79: "onced backup restore memory --cluster-id c0ffee", 80: "onced recover --gone none"} {
		if got := c.recoveryAdviceForOldData(own, &cluster.OldCopyError{Had: 100, Has: has}, nil); !strings.Contains(got, want) {
			t.Errorf("advice for old data at index %d, with an archive up to 80 = %q, want %q in it", has, got, want)
		}
	}
}

func TestNoRecoverIsAdvisedIfTheArchiveIsUnreadable(t *testing.T) {
	c := Config{archive: settingsOfUnreadableArchive()}
	three := []cluster.Member{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}
	behind := cluster.Standing{NodeID: "n3", ClusterID: "c0ffee", Started: true, Members: three, Progress: 90}
	own := cluster.Standing{NodeID: "n1", ClusterID: "c0ffee", Members: three}
	for _, others := range [][]cluster.Standing{nil, {behind}} {
		got := c.recoveryAdviceForOldData(own, &cluster.OldCopyError{Had: 100, Has: 80}, others)
		if !strings.Contains(got, "onced backup inspect") || strings.Contains(got, "onced recover") || strings.Contains(got, "backup restore") {
			t.Errorf("advice with an unreadable archive = %q, want backup inspect, and no recover or restore",
				got)
		}
	}
}
