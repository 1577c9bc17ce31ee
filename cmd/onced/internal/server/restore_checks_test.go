package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
)

func TestARestoreWarnsOfANewerArchive(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for what, c := range map[string]struct {
		checker RestoreChecker
		cluster string
		says    string
	}{
		"it is newer":          {RestoreChecker{Config: Config{archive: fakeArchiveEndingAtIndex(8, now)}}, "c0ffee", "cluster c0ffee up to index 8"},
		"it is as old":         {RestoreChecker{Config: Config{archive: fakeArchiveEndingAtIndex(7, now)}}, "c0ffee", ""},
		"a later cluster":      {RestoreChecker{Config: Config{archive: fakeArchiveEndingAtIndex(2, now.Add(time.Second))}}, "beef", "cluster c0ffee up to index 2"},
		"an earlier cluster":   {RestoreChecker{Config: Config{archive: fakeArchiveEndingAtIndex(8, now.Add(-time.Second))}}, "beef", ""},
		"it is unknown":        {RestoreChecker{Config: Config{archive: settingsOfUnreadableArchive()}}, "c0ffee", "may be newer"},
		"it is the source":     {RestoreChecker{Config: Config{archive: fakeArchiveEndingAtIndex(8, now)}, FromArchive: "memory"}, "c0ffee", ""},
		"a copy is the source": {RestoreChecker{Config: Config{archive: fakeArchiveEndingAtIndex(8, now)}, FromArchive: "/mnt/copy"}, "c0ffee", "the archive is newer"},
	} {
		var warned string
		c.checker.Context, c.checker.Clock, c.checker.Warn = t.Context(), now, func(s string) { warned += s }
		err := c.checker.Approve(reseed.Outline{ClusterID: c.cluster, Index: 7, Time: now})
		if err != nil || !strings.Contains(warned, c.says) || c.says == "" && warned != "" {
			t.Errorf("restore beside an archive (%s): warning %q, error %v; want the warning %q and no error",
				what, warned, err, c.says)
		}
	}
}

func TestRestoreRefusesOrWarnsIfOldNodesStillRun(t *testing.T) {
	t.Parallel()
	n2 := startSingleNode(t, t.TempDir())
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
		l := RestoreChecker{Context: t.Context(), Clock: time.Now(), IgnoreRunning: c.ignore, Warn: func(s string) { warned += s }}
		err := l.Approve(reseed.Outline{Self: self, ClusterID: c.cluster, Members: []cluster.Member{self, n2.Members[0]}})
		if got := fmt.Sprint(warned, "; refused: ", err); !strings.Contains(got, c.says) {
			t.Errorf("restore while a node runs (%s): got %q, want %q in it", what, got, c.says)
		}
	}
}

func TestRestoreOnAnotherPortOccupiesNoMembersPeerAddress(t *testing.T) {
	t.Parallel()
	m := cluster.Member{ID: "n1", Address: "127.0.0.1:8111"}
	for listen, want := range map[string]bool{":8111": true, "127.0.0.1:4748": true, "127.0.0.1:8222": false} {
		c := Config{PeerAdvertise: m.Address, peerAddr: listen}
		if got := c.occupiesPeerAddressOf(t.Context(), m); got != want {
			t.Errorf("listening on %s: occupies the member's peer address = %v, want %v", listen, got, want)
		}
	}
}
