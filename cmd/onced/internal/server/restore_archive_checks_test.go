package server

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target/targettest"
)

// archiveOfOneNode is the archive of cluster c0ffee, with a base at index 7.
type archiveOfOneNode struct{ *targettest.Memory }

func newArchiveOfOneNode() archiveOfOneNode {
	a := archiveOfOneNode{new(targettest.Memory)}
	b := &archive.Base{ClusterID: "c0ffee", Instance: "i1", NodeID: "n1", Index: 7, Time: fsm.TimeOf(time.Now())}
	b.Files = []archive.File{{Name: "LOCK", SHA256: fmt.Sprintf("%x", sha256.Sum256(nil))}}
	a.Set(b.Owner().File(b.Files[0].SHA256).String(), nil)
	a.Set(b.Name().String(), b.Encode())
	return a
}

func (a archiveOfOneNode) addEntry(index uint64, op fsmpb.Op) {
	now := fsm.TimeOf(time.Now())
	data, _ := fsm.EncodeEntry(&fsm.Entry{TimeUs: int64(now), Commands: []*fsm.Command{{Op: op}}})
	s := &archive.Segment{
		Owner: archive.Owner{ClusterID: "c0ffee", Instance: "i1"}, Time: now,
		Entries: []raft.Log{{Index: index, Term: 1, Type: raft.LogCommand, Data: data}},
	}
	a.Set(s.Name().String(), s.Encode())
}

// approve returns the warnings and the refusal for some data.
func (a archiveOfOneNode) approve(t *testing.T, r RestoreChecker, o reseed.Outline) (said string) {
	r.Context, r.Clock, r.Config.archive = t.Context(), time.Now(), &archive.Settings{Target: a}
	r.Warn = func(s string) { said += s }
	if err, refused := r.Approve(o).(*ConfigError); refused {
		return fmt.Sprint("refused: ", err.Message, "; ", err.Hint)
	}
	return "approved: " + said
}

func TestBackupIsRefusedOnlyIfTheArchiveCanRestoreLaterDecisions(t *testing.T) {
	t.Parallel()
	type entries = map[uint64]fsmpb.Op
	const tick, commit = fsmpb.Op_OP_TICK, fsmpb.Op_OP_COMMIT
	backup, other := reseed.Outline{ClusterID: "c0ffee", Index: 7}, reseed.Outline{ClusterID: "beef", Index: 70}
	for name, c := range map[string]struct {
		later   entries
		checker RestoreChecker
		data    reseed.Outline
		want    []string
	}{
		"a later key":           {entries{8: tick, 9: commit}, RestoreChecker{}, backup, []string{"refused", "up to index 9", "--ignore-newer-archive"}},
		"a key before a gap":    {entries{8: commit, 10: commit}, RestoreChecker{}, backup, []string{"refused", "--cluster-id c0ffee --until 8"}},
		"a key after a gap":     {entries{8: tick, 10: commit}, RestoreChecker{}, backup, []string{"approved", "the archive is newer"}},
		"only housekeeping":     {entries{8: tick, 9: fsmpb.Op_OP_SWEEP}, RestoreChecker{}, backup, []string{"approved"}},
		"the flag":              {entries{8: commit}, RestoreChecker{IgnoreNewerArchive: true}, backup, []string{"approved", "the archive is newer"}},
		"another flag":          {entries{8: commit}, RestoreChecker{IgnoreRunning: true}, backup, []string{"refused"}},
		"a later cluster":       {nil, RestoreChecker{}, other, []string{"refused", "--cluster-id c0ffee"}},
		"a drill":               {nil, RestoreChecker{Copies: []string{"c0ffee"}}, other, []string{"approved"}},
		"older than every base": {nil, RestoreChecker{}, reseed.Outline{ClusterID: "c0ffee", Index: 3}, []string{"refused"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newArchiveOfOneNode()
			for index, op := range c.later {
				a.addEntry(index, op)
			}
			got := a.approve(t, c.checker, c.data)
			for _, want := range c.want {
				if !strings.Contains(got, want) {
					t.Errorf("%s: got %q, want %q in it", name, got, want)
				}
			}
		})
	}
}

// From another site, the nodes of a cluster may be out of reach while it runs.
func TestRestoreIsRefusedWhileTheArchiveGrows(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		checker  RestoreChecker
		fromDisk bool
		want     string
	}{
		"a backup":   {RestoreChecker{IgnoreNewerArchive: true}, false, "refused: cluster c0ffee still runs"},
		"a recovery": {RestoreChecker{}, true, "--ignore-running"},
		"the flag":   {RestoreChecker{IgnoreRunning: true}, false, "approved"},
		"a drill":    {RestoreChecker{Copies: []string{"c0ffee"}}, false, "approved"},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newArchiveOfOneNode()
			defer time.AfterFunc(2*time.Second, func() { a.addEntry(8, fsmpb.Op_OP_COMMIT) }).Stop()
			if got := a.approve(t, c.checker, reseed.Outline{ClusterID: "c0ffee", Index: 7, FromDisk: c.fromDisk}); !strings.Contains(got, c.want) {
				t.Errorf("%s: got %q, want %q in it", name, got, c.want)
			}
		})
	}
}
