package server

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/nodetest"
)

// runningNode starts a cluster of one, and returns what its data directory says.
func runningNode(t *testing.T, dir string) cluster.Standing {
	t.Helper()
	return runningAt(t, dir, loopback(t))
}

func loopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func runningAt(t *testing.T, dir string, l net.Listener) (s cluster.Standing) {
	t.Helper()
	n, err := cluster.Open(t.Context(), cluster.Config{NodeID: "n2", DataDir: dir, Listener: l, Multiplier: 1, OnHalt: func(e *cluster.HaltError) { t.Error(e) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = closeNode(n, 0) })
	nodetest.Eventually(t, "the cluster has an id", func() bool {
		s, _ = cluster.StandingOf(dir)
		return s.ClusterID != ""
	})
	return s
}

func TestFirstStartLooksAround(t *testing.T) {
	t.Parallel()
	data, backups := t.TempDir(), backup.Plan{Dir: t.TempDir()}
	n2 := runningNode(t, data)
	if err := os.WriteFile(filepath.Join(backups.Dir, "c0ffee-20261201T000000Z-7.onced.gz"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	unreadable := filepath.Join(t.TempDir(), "loop") // its error is none of those that mean "nothing is there"
	if err := os.Symlink(unreadable, unreadable); err != nil {
		t.Fatal(err)
	}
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
		"a file as the directory":       {Config{backups: backup.Plan{Dir: filepath.Join(data, "identity.json")}}, "<nil>"},
		"unknown backups":               {Config{backups: backup.Plan{Dir: unreadable}}, "cannot tell whether"},
		"unknown data elsewhere":        {Config{Overridden: []map[string]string{{"data-dir": unreadable}}}, "cannot tell whether"},
		"unknown, and a new cluster":    {Config{backups: backup.Plan{Dir: unreadable}, newCluster: true}, "<nil>"},
		"unknown, and a joiner":         {Config{backups: backup.Plan{Dir: unreadable}, joinToken: "token"}, "<nil>"},
		"unknown, and a started member": {Config{backups: backup.Plan{Dir: unreadable}, Members: n2.Members}, "<nil>"},
	} {
		c.DataDir = t.TempDir()
		if err := c.lookBeforeStart(t.Context(), nil, slog.New(slog.DiscardHandler)); !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: %v, want %s", what, err, c.says)
		}
		if left, _ := os.ReadDir(c.DataDir); len(left) > 0 {
			t.Errorf("%s: %v is in the way of a restore", what, left)
		}
	}
}

func TestATwinThatTheSettingsLackIsFound(t *testing.T) {
	t.Parallel()
	l := loopback(t)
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
		r := cluster.Reseed{DataDir: t.TempDir(), Now: time.Now(), Logger: log, Rand: rand.Reader}
		if _, err := r.FromBackup(self, &b); err != nil {
			t.Fatal(err)
		}
		return r.DataDir
	}
	runningAt(t, restore(n2), l)
	for self, want := range map[cluster.Member]string{n1: "n2 runs as cluster", {ID: "drill", Address: "127.0.0.1:2"}: "<nil>"} {
		c := Config{NodeID: self.ID, PeerAdvertise: self.Address, Members: []cluster.Member{self}, DataDir: restore(self)}
		if err := c.lookBeforeStart(t.Context(), nil, log); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", self.ID, err, want)
		}
	}
}

func TestRunningNodesAreAsked(t *testing.T) {
	t.Parallel()
	n2 := runningNode(t, t.TempDir())
	for what, c := range map[string]struct {
		address, cluster string
		ignore           bool
		says             string
	}{
		"in a member's place": {"127.0.0.1:1", n2.ClusterID, false, "refused: cluster " + n2.ClusterID + " still runs on n2"},
		"overridden":          {"127.0.0.1:1", n2.ClusterID, true, "away from this one; refused: <nil>"},
		"a drill elsewhere":   {"192.0.2.1:1", n2.ClusterID, false, "away from this one; refused: <nil>"},
		"another cluster":     {"127.0.0.1:1", "c0ffee", false, "stop it; refused: <nil>"},
	} {
		self := cluster.Member{ID: "n1", Address: c.address} // never dialled
		var warned string
		l := Look{Context: t.Context(), Clock: time.Now(), IgnoreRunning: c.ignore, Warn: func(s string) { warned += s }}
		err := l.Approve(cluster.Outline{Self: self, ClusterID: c.cluster, Members: []cluster.Member{self, n2.Members[0]}})
		if got := fmt.Sprint(warned, "; refused: ", err); !strings.Contains(got, c.says) {
			t.Errorf("%s: %s", what, got)
		}
	}
}

func TestADrillOnAnotherPortTakesNobodysPlace(t *testing.T) {
	t.Parallel()
	m := cluster.Member{ID: "n1", Address: "127.0.0.1:8111"}
	for listen, want := range map[string]bool{":8111": true, "127.0.0.1:4748": true, "127.0.0.1:8222": false} {
		c := Config{PeerAdvertise: m.Address, peerAddr: listen}
		if got := c.takesPlaceOf(t.Context(), m); got != want {
			t.Errorf("listening on %s: %v", listen, got)
		}
	}
}
