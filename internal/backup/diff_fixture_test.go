package backup

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/history"
)

// testArchive has clusters of real state machines. Each has archived its first state and its whole log.
type testArchive struct {
	t        *testing.T
	now      fsm.Time
	clusters []*testCluster
}

type testCluster struct {
	history.Cluster
	archive *testArchive
	machine *fsm.Machine
	base    []byte
	log     [][]byte
}

// newTestArchiveWithOneCluster returns an archive with one cluster.
func newTestArchiveWithOneCluster(t *testing.T) (*testArchive, *testCluster) {
	a := &testArchive{t: t, now: fsm.TimeOf(time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC))}
	m := fsm.New(fsm.NewMemory())
	m.Apply(1, &fsm.Entry{TimeUs: int64(a.now), Commands: []*fsm.Command{
		{Op: fsmpb.Op_OP_INIT, ClusterId: "c0"}, {Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level},
	}})
	return a, a.addCluster(m, history.Fork{})
}

func (a *testArchive) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *testArchive) addCluster(m *fsm.Machine, fork history.Fork) *testCluster {
	c := &testCluster{Cluster: clusterAncestryOf(m), archive: a, machine: m}
	c.Fork, c.Date, c.Began, c.base = fork, a.now, m.Now(), c.encodeBackup()
	a.clusters = append(a.clusters, c)
	c.sweep()
	return c
}

func (a *testArchive) clusterByID(id string) *testCluster {
	return a.clusters[slices.IndexFunc(a.clusters, func(c *testCluster) bool { return c.ID == id })]
}

func (a *testArchive) clusterAncestries() (all history.Clusters) {
	for _, c := range a.clusters {
		all = append(all, c.Cluster)
	}
	return all
}

func (c *testCluster) encodeBackup() []byte {
	view := c.machine.View()
	defer view.Release()
	var b bytes.Buffer
	_, err := view.WriteTo(&b)
	c.archive.must(err)
	return b.Bytes()
}

// applyAMinuteLater decides a command a minute after the last one of any cluster, when each lease has ended.
func (c *testCluster) applyAMinuteLater(command *fsm.Command) fsm.Result {
	a := c.archive
	a.now = a.now.Add(time.Minute)
	entry := &fsm.Entry{TimeUs: int64(a.now), LeaseTimeUs: int64(a.now), Commands: []*fsm.Command{command}}
	data, err := fsm.EncodeEntry(entry)
	a.must(err)
	c.log = append(c.log, data)
	c.End, c.Wrote = c.machine.Index()+1, a.now
	return c.machine.Apply(c.End, entry)[0]
}

func (c *testCluster) sweep() { c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_SWEEP}) }

func (c *testCluster) setPolicy(namespace string, patch *fsmpb.PolicyPatch) {
	c.archive.t.Helper()
	res := c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: namespace, Policy: patch})
	if res.Code != "" {
		c.archive.t.Fatalf("setting the policy of %s = %+v, want it accepted", namespace, res)
	}
}

func (c *testCluster) liftNamespaceHold(namespace string) {
	c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_OPEN, Namespace: namespace})
}

func (c *testCluster) holdNamespace(namespace string) {
	c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_HOLD, Namespace: namespace, Reason: "by hand"})
}

func (c *testCluster) deleteNamespace(namespace string) {
	c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: namespace, Force: true})
}

func (c *testCluster) forgetAll(namespace string) (removed int) {
	return c.applyAMinuteLater(&fsm.Command{Op: fsmpb.Op_OP_FORGET, Namespace: namespace, BeforeUs: int64(c.archive.now) + 1}).Removed
}

// reserve returns nil if the key is refused. A ttl of 0 is that of the namespace.
func (c *testCluster) reserve(namespace, key string, ttl time.Duration) *fsm.Record {
	res := c.applyAMinuteLater(&fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: namespace, Key: key, RequestDigest: "d", AttemptId: fmt.Sprint(c.archive.now), TtlUs: fsm.Micros(ttl),
	})
	if res.Outcome != fsm.OutcomeReserved {
		return nil
	}
	return res.Record
}

// reserveAndSettle reserves a key, and ends the attempt with op. It returns nil if the key is refused.
func (c *testCluster) reserveAndSettle(op fsmpb.Op, namespace, key string, ttl time.Duration) *fsm.Record {
	claim := c.reserve(namespace, key, ttl)
	if claim == nil {
		return nil
	}
	return c.applyAMinuteLater(&fsm.Command{
		Op: op, Namespace: namespace, Key: key, Token: claim.Token, OutcomeDigest: "o",
	}).Record
}

// replayLog returns the state after so many entries. removed may be nil.
func (c *testCluster) replayLog(entries int, removed *Removals) *fsm.Machine {
	m, err := fsm.ReadSnapshot(bytes.NewReader(c.base), fsm.NewMemory())
	c.archive.must(err)
	for _, data := range c.log[:entries] {
		if removed != nil {
			removed.BeforeEntry(&raft.Log{Type: raft.LogCommand, Data: data}, m)
		}
		entry, err := fsm.DecodeEntry(data)
		c.archive.must(err)
		m.Apply(m.Index()+1, entry)
	}
	return m
}

// newClusterRestoredUpTo returns a new cluster with the state after so many entries.
func (c *testCluster) newClusterRestoredUpTo(entries int) *testCluster {
	a, m := c.archive, c.replayLog(entries, nil)
	a.now = a.now.Add(time.Minute)
	fork := history.Fork{Index: m.Index(), Time: m.Now(), Made: a.now}
	m.FenceRestore(a.now, fmt.Sprint("c", len(a.clusters)), true)
	return a.addCluster(m, fork)
}

// diffResult is what onced backup diff --for-import finds.
type diffResult struct {
	DiffPlan
	rows  []ImportRow
	short *ShortLifetimes
}

// diffWithArchive saves a backup, and compares it with the archive.
func (c *testCluster) diffWithArchive(clusterID, namespace string) (got diffResult) {
	a := c.archive
	old, err := ReadBaseline("backup", bytes.NewReader(c.encodeBackup()))
	a.must(err)
	got.DiffPlan, got.short = old.PlanComparison(a.clusterAncestries(), clusterID, namespace), old.WatchLifetimes(namespace)
	other, removed := a.clusterByID(got.ClusterID), NewRemovals(got.Since)
	end := other.machine // without a time, the replay begins at the newest base
	if got.Since != 0 {
		end = other.replayLog(len(other.log), removed)
	}
	a.must(old.DiffMachine("archive", end, removed, func(change Change) error {
		if row, needed := change.ImportRow(); needed && row.Namespace == namespace {
			got.rows = append(got.rows, row)
		}
		return nil
	}))
	return got
}

// importRows takes a key whose verdict is unknown as committed.
func (c *testCluster) importRows(namespace string, rows []ImportRow) {
	c.archive.t.Helper()
	command := &fsm.Command{Op: fsmpb.Op_OP_SETTLE, Namespace: namespace}
	for _, row := range rows {
		verdict := fsmpb.Verdict_VERDICT_COMMITTED
		if row.Verdict == "failed" {
			verdict = fsmpb.Verdict_VERDICT_FAILED
		}
		command.Settlements = append(command.Settlements, &fsmpb.Settlement{Key: row.Key, Verdict: verdict})
	}
	if res := c.applyAMinuteLater(command); res.Code != "" || len(res.Unsettled) > 0 {
		c.archive.t.Fatalf("import into %s = %+v, want all keys settled", namespace, res)
	}
}

// lengthenKeyLifetimes does what the warning about short lifetimes says.
func (c *testCluster) lengthenKeyLifetimes(namespace string, short *ShortLifetimes) {
	keep := short.Needed.KeepForever || short.WithOwnTTL > 0
	c.setPolicy(namespace, &fsmpb.PolicyPatch{
		TtlUs: new(fsm.Micros(short.Needed.TTL)), RetentionUs: new(fsm.Micros(short.Needed.Retention)),
		RerunOnExpired: new(short.Needed.RerunOnExpired && !keep), KeepForever: &keep,
	})
}
