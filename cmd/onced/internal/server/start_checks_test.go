package server

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/lab/nodetest"
)

// startSingleNode starts a cluster of one, and returns what its data directory says.
func startSingleNode(t *testing.T, dir string) cluster.Standing {
	t.Helper()
	return startNodeOnListener(t, dir, listenOnLoopback(t))
}

func listenOnLoopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func startNodeOnListener(t *testing.T, dir string, l net.Listener) (s cluster.Standing) {
	t.Helper()
	n, err := cluster.Open(t.Context(), cluster.Config{
		NodeID: "n2", DataDir: dir, Listener: l, Multiplier: 1,
		OnHalt: func(e *cluster.HaltError) { t.Errorf("the node halted: %v", e) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = closeNode(n, 0) })
	nodetest.Eventually(t, "the cluster has an id", func() bool {
		s, _ = cluster.StandingOf(dir)
		// The file has it a moment before the node responds with it.
		reported := cluster.Survey(t.Context(), "n1", nil, []cluster.Member{{ID: "n2", Address: l.Addr().String()}})
		return s.ClusterID != "" && len(reported) == 1 && reported[0].ClusterID == s.ClusterID
	})
	return s
}

func TestFirstStartChecksForAnEarlierCluster(t *testing.T) {
	t.Parallel()
	data, backups := t.TempDir(), backup.Plan{Dir: t.TempDir()}
	n2 := startSingleNode(t, data)
	if err := os.WriteFile(filepath.Join(backups.Dir, "c0ffee-20261201T000000Z-7.onced.gz"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	unreadable := filepath.Join(t.TempDir(), "loop") // its error is none of those that mean "nothing is there"
	if err := os.Symlink(unreadable, unreadable); err != nil {
		t.Fatal(err)
	}
	archived, archiveDir := fakeArchiveEndingAtIndex(7, time.Now()), t.TempDir()
	firstFile := filepath.Join(archiveDir, archive.Owner{ClusterID: "beef", Instance: "i1"}.File(strings.Repeat("0", 64)).String())
	if err := errors.Join(os.MkdirAll(filepath.Dir(firstFile), 0o700), os.WriteFile(firstFile, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	unwritable := backup.Plan{Dir: filepath.Join(data, "identity.json")} // also for root
	foreign := new(targettest.Memory)
	foreign.Set("notes.txt", nil)
	for what, c := range map[string]struct {
		Config
		says string
	}{
		"no backups":            {Config{backups: backup.Plan{Dir: t.TempDir()}}, "<nil>"},
		"backups":               {Config{backups: backups}, "backups of cluster c0ffee"},
		"overridden backups":    {Config{Overridden: []map[string]string{{"backup-dir": backups.Dir}}}, "backups of cluster c0ffee"},
		"a new cluster":         {Config{backups: backups, newCluster: true}, "<nil>"},
		"a joiner":              {Config{backups: backups, joinToken: "token"}, "<nil>"},
		"a member has started":  {Config{backups: backups, Members: n2.Members}, "<nil>"},
		"its data is elsewhere": {Config{NodeID: "n2", Overridden: []map[string]string{{"data-dir": data}}}, "but in " + data},
		"another node's data":   {Config{NodeID: "n1", Overridden: []map[string]string{{"data-dir": data}}}, "<nil>"},

		"a missing directory":           {Config{backups: backup.Plan{Dir: filepath.Join(data, "none")}}, "<nil>"},
		"unknown backups":               {Config{backups: backup.Plan{Dir: unreadable}}, "cannot tell whether"},
		"unknown data elsewhere":        {Config{Overridden: []map[string]string{{"data-dir": unreadable}}}, "cannot tell whether"},
		"unknown, and a new cluster":    {Config{backups: backup.Plan{Dir: unreadable}, newCluster: true}, "<nil>"},
		"unknown, and a joiner":         {Config{backups: backup.Plan{Dir: unreadable}, joinToken: "token"}, "<nil>"},
		"unknown, and a started member": {Config{backups: backup.Plan{Dir: unreadable}, Members: n2.Members}, "<nil>"},

		"an unwritable directory":            {Config{backups: unwritable}, "is a disk not mounted?"},
		"unwritable, and a manual bootstrap": {Config{backups: unwritable, manualBootstrap: true}, "is a disk not mounted?"},
		"unwritable, and a new cluster":      {Config{backups: unwritable, newCluster: true}, "<nil>"},
		"unwritable, and a joiner":           {Config{backups: unwritable, joinToken: "token"}, "<nil>"},
		"unwritable, and a started member":   {Config{backups: unwritable, Members: n2.Members}, "<nil>"},
		"unwritable, but overridden":         {Config{Overridden: []map[string]string{{"backup-dir": unwritable.Dir}}}, "<nil>"},

		"an archive":                       {Config{archive: archived}, "archive of cluster c0ffee"},
		"an archive before backups":        {Config{archive: archived, backups: backups}, "archive of cluster c0ffee"},
		"an overridden archive":            {Config{Overridden: []map[string]string{{"archive": archiveDir}}}, "archive of cluster beef"},
		"an archive of no cluster":         {Config{archive: &archive.Settings{Target: foreign}}, "<nil>"},
		"an archive, and a new cluster":    {Config{archive: archived, newCluster: true}, "<nil>"},
		"an archive, and a started member": {Config{archive: archived, Members: n2.Members}, "<nil>"},
		"an unknown archive":               {Config{archive: settingsOfUnreadableArchive()}, "cannot tell whether a cluster has run before: the archive cannot be read: permission denied"},
		"an unknown archive, and backups":  {Config{archive: settingsOfUnreadableArchive(), backups: backups}, "backups of cluster c0ffee"},
		"an unknown archive, and a joiner": {Config{archive: settingsOfUnreadableArchive(), joinToken: "token"}, "<nil>"},
	} {
		c.DataDir = t.TempDir()
		if err := c.refuseUnsafeStart(t.Context(), nil, slog.New(slog.DiscardHandler)); !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("first start with %s: error = %v, want %s", what, err, c.says)
		}
		if left, _ := os.ReadDir(c.DataDir); len(left) > 0 {
			t.Errorf("%s: the check left %v in the data directory, want it empty for a restore", what, left)
		}
	}

	withData := Config{NodeID: "n2", DataDir: data, PeerAdvertise: n2.Members[0].Address, backups: unwritable}
	if err := withData.refuseUnsafeStart(t.Context(), nil, slog.New(slog.DiscardHandler)); err != nil {
		t.Errorf("start with data and an unwritable backup directory: error = %v, want none", err)
	}
}

// fakeArchiveEndingAtIndex returns an archive whose listing ends at that index and time.
func fakeArchiveEndingAtIndex(index uint64, at time.Time) *archive.Settings {
	store := new(targettest.Memory)
	owner := archive.Owner{ClusterID: "c0ffee", Instance: "i1"}
	store.Set(archive.Name{Owner: owner, Kind: archive.KindBase, Last: index, Time: fsm.TimeOf(at)}.String(), nil)
	return &archive.Settings{Target: store}
}

func settingsOfUnreadableArchive() *archive.Settings {
	store := new(targettest.Memory)
	store.SetHook(targettest.Fail(os.ErrPermission))
	return &archive.Settings{Target: store}
}

func TestStartIsRefusedIfAPeerWasRestoredSeparately(t *testing.T) {
	t.Parallel()
	l := listenOnLoopback(t)
	n1, n2 := cluster.Member{ID: "n1", Address: "127.0.0.1:1"}, cluster.Member{ID: "n2", Address: l.Addr().String()} // n1 is never dialled
	m, cmds := fsm.New(fsm.NewMemory()), []*fsm.Command{{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"}}
	for _, n := range []cluster.Member{n1, n2} {
		cmds = append(cmds, &fsm.Command{Op: fsmpb.Op_OP_NODE_INFO, Node: &fsmpb.Node{Id: n.ID, Instance: n.ID, PeerAddress: n.Address}})
	}
	m.Apply(1, &fsm.Entry{TimeUs: time.Now().UnixMicro(), Commands: cmds})
	log := slog.New(slog.DiscardHandler)
	restore := func(self cluster.Member) string {
		var b bytes.Buffer
		_, _ = m.View().WriteTo(&b)
		r := reseed.Seeder{DataDir: t.TempDir(), Now: time.Now(), Logger: log, Rand: rand.Reader}
		if _, err := r.FromBackup(self, &b); err != nil {
			t.Fatal(err)
		}
		return r.DataDir
	}
	startNodeOnListener(t, restore(n2), l)
	for self, want := range map[cluster.Member]string{n1: "n2 runs as cluster", {ID: "drill", Address: "127.0.0.1:2"}: "<nil>"} {
		c := Config{NodeID: self.ID, PeerAdvertise: self.Address, Members: []cluster.Member{self}, DataDir: restore(self)}
		if err := c.refuseUnsafeStart(t.Context(), nil, log); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("start of %s beside a separately restored n2: error = %v, want %s", self.ID, err, want)
		}
	}
}
