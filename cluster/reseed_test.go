package cluster

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/raftlogger"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func restoreOptions(dir string) reseed.Seeder {
	return reseed.Seeder{DataDir: dir, Now: time.Now(), Version: "test", Logger: slog.New(slog.DiscardHandler), Rand: rand.Reader}
}

// listFileHashes returns every file below dir, with its content.
func listFileHashes(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			fmt.Fprintln(&b, path)
			return err
		}
		text, err := os.ReadFile(path)
		fmt.Fprintf(&b, "%s %x\n", path, sha256.Sum256(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// assertRestoreRefused checks that do returns an error with this text and leaves dir
// unchanged.
func assertRestoreRefused(t *testing.T, dir string, do func() error, says string) {
	t.Helper()
	before := listFileHashes(t, dir)
	err := do()
	var halt *HaltError
	if !errors.As(err, &halt) || !strings.Contains(err.Error(), says) {
		t.Errorf("restore or recovery: %v, want a refusal with %q", err, says)
	}
	if after := listFileHashes(t, dir); after != before {
		t.Errorf("the refusal %q has changed the files to\n%s\nwant\n%s", says, after, before)
	}
}

// backedUpCluster is three nodes with settled keys and one claim that is not settled,
// and a backup of them. After the backup one more key is settled, and the nodes are
// stopped.
type backedUpCluster struct {
	*testCluster
	backup  []byte
	claimed fsm.Result // before the backup
	last    fsm.Result // after it
	cluster string
}

func newBackedUpCluster(t *testing.T) *backedUpCluster {
	c := &backedUpCluster{testCluster: startTestCluster(t, 3, t.TempDir(), nil)}
	c.commitKeys("kept", 50)
	c.claimed, _ = mustPropose(t, c.nodes[0], reserveCmd("claimed-key"))
	c.awaitSameState()
	var b bytes.Buffer
	view := c.nodes[1].View()
	defer view.Release()
	if _, err := view.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	c.backup = b.Bytes()
	c.last = reserveAndCommit(t, c.nodes[2], "after-backup")
	c.awaitSameState()
	c.nodes[0].fsm.Read(func(m *fsm.Machine) { c.cluster = m.ClusterID() })
	for i := range c.nodes {
		c.crash(i)
	}
	return c
}

// startAndCheckRestoredNode starts n1 on restored or recovered data. It must be a cluster of one that has
// all keys in the data, and none of the credentials.
func (c *backedUpCluster) startAndCheckRestoredNode(t *testing.T, dir string, made reseed.NewCluster) *testCluster {
	t.Helper()
	one := &testCluster{t: t, dir: dir, members: c.members[:1], nodes: make([]*Node, 1), halts: make(chan *HaltError, 16)}
	t.Cleanup(one.crashAll)

	for start := range 2 {
		if err := one.startNode(0); err != nil {
			t.Fatalf("start %d: %v", start+1, err)
		}
		one.waitReady()
		one.assertHasCommittedKeys(one.nodes[0], "kept", 50)
		if got := one.nodes[0].id.Get().ClusterID; got != made.ID || got == c.cluster || made.Former != c.cluster {
			t.Errorf("the restored node is in cluster %s; want the new id of %+v, with the former id %s",
				got, made, c.cluster)
		}
		// Nodes with empty disks return under the names of the others.
		one.nodes[0].fsm.Read(func(m *fsm.Machine) {
			if nodes := m.Nodes(); len(nodes) != 1 || len(one.nodes[0].id.Get().Instances) != 1 {
				t.Errorf("the restored node knows the nodes %v, want only itself, in its state and its identity", nodes)
			}
		})
		if start == 0 {
			one.stopNode(0)
		}
	}

	if r, _ := mustPropose(t, one.nodes[0], commitCmd("claimed-key", c.claimed.Record.Token)); r.Outcome != fsm.OutcomeCommitted {
		t.Errorf("commit of a claim from before the backup: %v %s, want committed", r.Outcome, r.Code)
	}
	next, _ := mustPropose(t, one.nodes[0], reserveCmd("next-key"))
	if next.Record != nil && next.Record.Token <= c.last.Record.Token {
		t.Errorf("fencing token in the new cluster = %d, want more than the old cluster's last, %d",
			next.Record.Token, c.last.Record.Token)
	}
	return one
}

func TestRestoreMakesANewClusterOnlyFromAValidBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testRestoreMakesANewClusterOnlyFromAValidBackup)
}

func testRestoreMakesANewClusterOnlyFromAValidBackup(t *testing.T) {
	c := newBackedUpCluster(t)
	dir := t.TempDir()
	data := filepath.Join(dir, "n1")
	self := c.members[0]
	from := func(r reseed.Seeder, backup []byte) func() error {
		return func() error { _, err := r.FromBackup(self, bytes.NewReader(backup)); return err }
	}
	changed := bytes.Clone(c.backup)
	changed[len(changed)/2] ^= 1
	assertRestoreRefused(t, dir, from(restoreOptions(data), changed), "the backup is damaged")
	assertRestoreRefused(t, dir, from(restoreOptions(data), c.backup[:len(c.backup)-1]), "the backup is damaged")
	assertRestoreRefused(t, dir, from(restoreOptions(data), nil), "the backup is damaged")
	early := restoreOptions(data)
	early.Now = early.Now.Add(-time.Hour)
	assertRestoreRefused(t, dir, from(early, c.backup), "set the clock first")
	test := restoreOptions(data)
	test.NoHold = "another"
	assertRestoreRefused(t, dir, from(test, c.backup), "the data is of another cluster")
	later, err := fsm.ReadSnapshot(bytes.NewReader(c.backup), fsm.NewMemory())
	if err != nil {
		t.Fatal(err)
	}
	later.Apply(later.Index()+1, &fsm.Entry{Commands: []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level + 1, Force: true}}})
	var ofLater bytes.Buffer
	if _, err := later.View().WriteTo(&ofLater); err != nil {
		t.Fatal(err)
	}
	assertRestoreRefused(t, dir, from(restoreOptions(data), ofLater.Bytes()), "use a later version")
	full := filepath.Join(c.dir, "n2")
	assertRestoreRefused(t, full, from(restoreOptions(full), c.backup), "is not empty, it holds")

	made, err := restoreOptions(data).FromBackup(self, bytes.NewReader(c.backup))
	if err != nil {
		t.Fatal(err)
	}
	one := c.startAndCheckRestoredNode(t, dir, made)
	assertRestoreRefused(t, data, from(restoreOptions(data), c.backup), "is not empty, it holds")
	if r, _ := mustPropose(t, one.nodes[0], commitCmd("after-backup", c.last.Record.Token)); r.Code == "" {
		t.Errorf("commit of a claim from after the backup: %v, want a refusal", r.Outcome)
	}
}

func TestRecoverMakesANewClusterFromOneSurvivor(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testRecoverMakesANewClusterFromOneSurvivor)
}

func testRecoverMakesANewClusterFromOneSurvivor(t *testing.T) {
	c := newBackedUpCluster(t)
	data := filepath.Join(c.dir, "n1")
	recover := func(gone ...string) func() error {
		return func() error { _, err := restoreOptions(data).FromSurvivor(gone); return err }
	}
	before := listFileHashes(t, data)
	left, err := restoreOptions(data).Survivor()
	if err != nil {
		t.Fatal(err)
	}
	if left.NodeID != "n1" || left.ClusterID != c.cluster || identity.FormatMembers(left.Members) != identity.FormatMembers(c.members) ||
		left.Index == 0 || left.Term == 0 || time.Since(left.Time) > time.Hour {
		t.Errorf("survivor = %+v, want n1 of cluster %s, with its members, an index, a term and a recent time",
			left, c.cluster)
	}
	if after := listFileHashes(t, data); after != before {
		t.Errorf("inspecting the survivor has changed its files from\n%s\nto\n%s", before, after)
	}
	assertRestoreRefused(t, data, recover("n2"), "the other members are n2,n3, and not n2")
	assertRestoreRefused(t, data, recover("n1", "n2", "n3"), "the other members are n2,n3")
	assertRestoreRefused(t, data, recover("n2", "n4"), "the other members are n2,n3")
	assertRestoreRefused(t, c.dir, func() error { _, err := restoreOptions(c.dir).Survivor(); return err }, "holds no data of a node")
	unlock, err := storage.Lock(data)
	if err != nil {
		t.Fatal(err)
	}
	assertRestoreRefused(t, data, recover("n2", "n3"), "in use by another process")
	if err := unlock(); err != nil {
		t.Fatal(err)
	}

	// As if the power failed before the state was ever written: the log has
	// everything.
	if err := os.RemoveAll(filepath.Join(data, storage.StateDir)); err != nil {
		t.Fatal(err)
	}
	made, err := restoreOptions(data).FromSurvivor([]string{"n3", "n2"})
	if err != nil {
		t.Fatal(err)
	}
	assertRestoreRefused(t, data, recover("n2", "n3"), "n1 is the only member of its cluster")
	one := c.startAndCheckRestoredNode(t, c.dir, made)
	if r, _ := mustPropose(t, one.nodes[0], reserveCmd("after-backup")); r.Outcome != fsm.OutcomeReplayed {
		t.Errorf("duplicate of the last settled key after the recovery: %v %s, want replayed", r.Outcome, r.Code)
	}
}

// A node learns that its cluster was replaced by a new one, both from nodes that it
// reaches and from nodes that reach it.
func TestANodeHaltsOnMeetingItsSuccessorCluster(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testANodeHaltsOnMeetingItsSuccessorCluster)
}

func testANodeHaltsOnMeetingItsSuccessorCluster(t *testing.T) {
	for old := range 2 {
		told := make(chan string, 16)
		nodes := newHandshakeOnlyNodes(t, 2, true)
		for i, n := range nodes {
			if err := n.id.Update(func(id *identity.Identity) {
				if id.ClusterID = "old"; i != old {
					id.ClusterID, id.RestoredFrom = "new", "later old"
				}
			}); err != nil {
				t.Fatal(err)
			}
		}

		halt := func(why string) { told <- why }
		nodes[old].handshakes.mustHalt.Store(&halt)
		_, _ = nodes[0].net.Call(timeoutContext(t), nodes[1].addr(), pingRequest)
		synctest.Wait()

		select {
		case why := <-told:
			if want := fmt.Sprintf("n%d is in cluster new, ", 2-old); !strings.HasPrefix(why, want) {
				t.Errorf("the node of the replaced cluster halts with %q, want it to begin with %q", why, want)
			}
			if identity.CheckClusterNotSuperseded(nodes[old].id.Get()) == nil {
				t.Error("the next start of the replaced cluster's node would not be refused")
			}
		default:
			t.Errorf("n%d does not halt after a handshake with the cluster that has replaced its own", old+1)
		}
	}
}

// A node stops at an entry that shows another state hash. A recovery must not: no other disk
// may be left, and the entries after that one may have been acknowledged.
func TestRecoverContinuesPastAStateHashMismatch(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testRecoverContinuesPastAStateHashMismatch)
}

func testRecoverContinuesPastAStateHashMismatch(t *testing.T) {
	c := &backedUpCluster{testCluster: startTestCluster(t, 3, t.TempDir(), nil)}
	reserveAndCommit(t, c.nodes[0], "before-the-check")
	_, tick := mustPropose(t, c.nodes[0], &fsm.Command{Op: fsmpb.Op_OP_TICK})
	c.awaitSameState()
	c.crashAll()

	data := filepath.Join(c.dir, "n1")
	quiet := slog.New(slog.DiscardHandler)
	s, err := storage.Open(storage.Options{
		Dir: data, Logger: quiet, RaftLogger: raftlogger.New(quiet), StallAfter: time.Hour,
		OnDamage: func(err error) { t.Errorf("the survivor's data is damaged: %v", err) },
	})
	failOnAnyError(t, err)
	last, _ := s.Logs.LastIndex()
	for i, cmd := range []*fsm.Command{{Op: fsmpb.Op_OP_TICK, CheckIndex: tick.Index, CheckHash: 1}, reserveCmd("after-the-check")} {
		entry, _ := fsm.EncodeEntry(&fsm.Entry{TimeUs: int64(tick.Time), Commands: []*fsm.Command{cmd}})
		failOnAnyError(t, s.Logs.StoreLog(&raft.Log{Index: last + 1 + uint64(i), Term: 1000, Data: entry}))
	}
	failOnAnyError(t, s.Close(), os.RemoveAll(filepath.Join(data, storage.StateDir))) // the log has everything

	if left, err := restoreOptions(data).Survivor(); err != nil || left.DiffersAt != tick.Index {
		t.Fatalf("inspecting the diverged survivor: %+v, %v, want DiffersAt %d", left, err, tick.Index)
	}
	made, err := restoreOptions(data).FromSurvivor([]string{"n2", "n3"})
	if err != nil || made.DiffersAt != tick.Index || len(made.Held) == 0 {
		t.Fatalf("recovering from the diverged survivor: %+v, %v, want DiffersAt %d and held namespaces",
			made, err, tick.Index)
	}

	one := &testCluster{t: t, dir: c.dir, members: c.members[:1], nodes: make([]*Node, 1), halts: make(chan *HaltError, 16)}
	defer one.crashAll()
	if err := one.startNode(0); err != nil {
		t.Fatal(err)
	}
	one.waitReady()
	for _, key := range []string{"before-the-check", "after-the-check"} {
		if r, _ := mustPropose(t, one.nodes[0], reserveCmd(key)); r.Record == nil || r.Outcome == fsm.OutcomeReserved {
			t.Errorf("reserve of %s after the recovery: %v %s, want its earlier record and no new grant",
				key, r.Outcome, r.Code)
		}
	}
}

// The restore was killed when its data was complete, and only the identity had been moved into place.
func TestAStartFinishesAKilledRestore(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		c := startTestCluster(t, 1, "", nil)
		c.commitKeys("saved", 3)
		var backup bytes.Buffer
		view := c.nodes[0].View()
		_, err := view.WriteTo(&backup)
		view.Release()
		if err != nil {
			t.Fatal(err)
		}
		c.crash(0)

		c.dir = dir
		data := filepath.Join(c.dir, "n1")
		unmoved := filepath.Join(data, "replacement")
		if _, err := restoreOptions(unmoved).FromBackup(c.members[0], &backup); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(unmoved, identity.FileName), filepath.Join(data, identity.FileName)); err != nil {
			t.Fatal(err)
		}

		if err := c.startNode(0); err != nil {
			t.Fatalf("start after a killed restore: %v, want it to finish the restore", err)
		}
		c.assertHasCommittedKeys(c.nodes[0], "saved", 3)
	})
}
