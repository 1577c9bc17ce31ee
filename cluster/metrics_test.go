package cluster

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Every described metric is present, with its own name, a good help text and
// correct units. So is the age of the oldest uncertain record.
func TestMetricsAreAllPresentAndWellFormed(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testMetricsAreAllPresentAndWellFormed)
}

func testMetricsAreAllPresentAndWellFormed(t *testing.T) {
	regs := map[string]*prometheus.Registry{
		"n1": prometheus.NewRegistry(), "n2": prometheus.NewRegistry(), "n3": prometheus.NewRegistry(),
	}
	c := startTestCluster(t, 3, "", func(cfg *Config) { cfg.Metrics = regs[cfg.NodeID] })
	reserveAndCommit(t, c.nodes[0], "settled-0001")
	mustPropose(t, c.nodes[0], &fsm.Command{
		Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "limited", AttemptId: "limits-00000001",
		Policy: &fsmpb.PolicyPatch{MaxRecords: proto.Int64(10), MaxBytes: proto.Int64(5000)},
	})
	claim := reserveCmd("uncertain-0001")
	claim.LeaseUs = 1000
	mustPropose(t, c.nodes[0], claim)

	for _, n := range c.nodes {
		reg := regs[n.ID()]
		metric := func(name string, labels ...string) (float64, bool) { return metricValue(t, reg, name, labels...) }
		c.eventually("the uncertain record shows with its age", func() error {
			count, _ := metric("onced_records", "default", "uncertain")
			age, _ := metric("onced_oldest_uncertain_seconds", "default")
			if count != 1 || age <= 0 || age > 60 {
				return fmt.Errorf("%v uncertain, the oldest for %v s", count, age)
			}
			return nil
		})

		n.SetWarnings("test", idem.Warning{Kind: "backups_fail"})
		c.eventually("every described metric is collected", func() error {
			for name := range n.collector.descs {
				if testutil.CollectAndCount(n.collector, name) == 0 {
					return errors.New("no " + name)
				}
			}
			return nil
		})
		for _, name := range []string{"commit_index", "last_log_index", "last_snapshot_index", "fsm_pending", "num_peers", "term"} {
			if _, ok := metric("onced_raft", name); !ok {
				t.Errorf("the metric onced_raft lacks %s", name)
			}
		}

		for name, want := range map[string]float64{"onced_namespace_max_records": 10, "onced_namespace_max_bytes": 5000} {
			if v, _ := metric(name, "limited"); v != want {
				t.Errorf("%s: %s is %v, want %v", n.ID(), name, v, want)
			}
			if _, ok := metric(name, "default"); ok {
				t.Errorf("%s reports %s for a namespace without a limit", n.ID(), name)
			}
		}

		if v, ok := metric("onced_node_info", n.ID()); !ok || v != 1 {
			t.Errorf("%s has no metric onced_node_info with its id and the value 1", n.ID())
		}
		if v, _ := metric("onced_records", "default", "committed"); v != 1 {
			t.Errorf("%s: onced_records counts %v committed, want 1", n.ID(), v)
		}
		if v, ok := metric("onced_raft_last_contact_seconds"); !ok || v > 5 {
			t.Errorf("%s: onced_raft_last_contact_seconds = %v, want it present and at most 5", n.ID(), v)
		}

		problems, err := testutil.CollectAndLint(n.collector)
		if err != nil {
			t.Error(err)
		}
		for _, p := range problems {
			t.Errorf("the metric %s fails Prometheus's lint: %s", p.Metric, p.Text)
		}
	}
}

// metricValue returns a gauge, a counter, or the number of observations of a
// histogram.
func metricValue(t *testing.T, reg *prometheus.Registry, name string, labels ...string) (float64, bool) {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.Metric {
			var have []string
			for _, l := range m.Label {
				have = append(have, l.GetValue())
			}
			if f.GetName() == name && strings.Join(have, " ") == strings.Join(labels, " ") {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount()), true
			}
		}
	}
	return 0, false
}

// The metrics that show an outage: voters that do not answer, and a change of
// leader.
func TestMetricsShowUnreachableVotersAndLeaderChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testMetricsShowUnreachableVotersAndLeaderChanges)
}

func testMetricsShowUnreachableVotersAndLeaderChanges(t *testing.T) {
	regs := map[string]*prometheus.Registry{
		"n1": prometheus.NewRegistry(), "n2": prometheus.NewRegistry(), "n3": prometheus.NewRegistry(),
	}
	c := startTestCluster(t, 3, "", func(cfg *Config) { cfg.Metrics = regs[cfg.NodeID] })
	checkVoters := func(n *Node, voters, reachable float64) error {
		all, _ := metricValue(t, regs[n.ID()], "onced_voters")
		answer, _ := metricValue(t, regs[n.ID()], "onced_voters_reachable")
		if all != voters || answer != reachable {
			return fmt.Errorf("%s sees %v votes, %v of them reachable", n.ID(), all, answer)
		}
		return nil
	}

	changes := map[*Node]float64{}
	for _, n := range c.nodes {
		c.eventually("the metrics show 3 of 3 voters reachable", func() error { return checkVoters(n, 3, 3) })
		changes[n], _ = metricValue(t, regs[n.ID()], "onced_leader_changes_total")
		if changes[n] < 1 {
			t.Errorf("%s: onced_leader_changes_total does not count the first leader", n.ID())
		}
	}

	c.crash(c.leaderIndex())
	c.leaderIndex()
	for _, n := range c.runningNodes() {
		c.eventually("the metrics show 2 of 3 voters reachable", func() error { return checkVoters(n, 3, 2) })
		c.eventually("onced_leader_changes_total counts the new leader", func() error {
			if now, _ := metricValue(t, regs[n.ID()], "onced_leader_changes_total"); now <= changes[n] {
				return fmt.Errorf("%v changes, %v before", now, changes[n])
			}
			return nil
		})
	}
}

// The metrics of the disk, and of the backlog of a sweep.
func TestMetricsShowSnapshotsSyncsAndFreeSpace(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testMetricsShowSnapshotsSyncsAndFreeSpace)
}

func testMetricsShowSnapshotsSyncsAndFreeSpace(t *testing.T) {
	reg := prometheus.NewRegistry()
	c := startTestCluster(t, 1, t.TempDir(), func(cfg *Config) {
		cfg.Metrics = reg
		frequentSnapshots(cfg)
	})
	began := float64(time.Now().Unix())
	if v, _ := metricValue(t, reg, "onced_snapshot_timestamp_seconds"); v != 0 && v < began-60 {
		t.Errorf("onced_snapshot_timestamp_seconds of a new node = %v, want 0 or a recent time", v)
	}
	c.commitKeysUntil("key", "onced_snapshot_timestamp_seconds shows a recent snapshot", func() error {
		if v, _ := metricValue(t, reg, "onced_snapshot_timestamp_seconds"); v < began-1 || v > began+600 {
			return fmt.Errorf("it is of %v", v)
		}
		return nil
	})
	// Concurrent writes share a sync, so only those of a single client can be counted.
	syncsBefore, _ := metricValue(t, reg, "onced_log_sync_duration_seconds")
	for k := range 25 {
		reserveAndCommit(t, c.nodes[0], fmt.Sprintf("serial-%06d", k))
	}
	if v, _ := metricValue(t, reg, "onced_log_sync_duration_seconds"); v-syncsBefore < 50 {
		t.Errorf("onced_log_sync_duration_seconds has %v observations of 50 serial writes, want at least 50", v-syncsBefore)
	}
	if v, _ := metricValue(t, reg, "onced_disk_free_bytes"); v < 1 || math.IsInf(v, 0) {
		t.Errorf("onced_disk_free_bytes = %v, want a positive, finite number", v)
	}
}

// Without a majority nothing is swept, and the remaining node shows since when.
func TestMetricsShowAnOverdueSweep(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testMetricsShowAnOverdueSweep)
}

func testMetricsShowAnOverdueSweep(t *testing.T) {
	regs := map[string]*prometheus.Registry{
		"n1": prometheus.NewRegistry(), "n2": prometheus.NewRegistry(), "n3": prometheus.NewRegistry(),
	}
	c := startTestCluster(t, 3, "", func(cfg *Config) { cfg.Metrics = regs[cfg.NodeID] })
	mustPropose(t, c.nodes[0], &fsm.Command{
		Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default", AttemptId: "brief-000000001",
		Policy: &fsmpb.PolicyPatch{TtlUs: proto.Int64(fsm.Micros(3 * time.Second)), RetentionUs: proto.Int64(0)},
	})
	reserveAndCommit(t, c.nodes[0], "brief-0001")
	c.awaitSameState()
	if v, ok := metricValue(t, regs["n3"], "onced_sweep_lag_seconds"); !ok || v != 0 {
		t.Errorf("onced_sweep_lag_seconds with nothing to sweep = %v, want it present and 0", v)
	}
	c.crash(0)
	c.crash(1)
	c.eventually("onced_sweep_lag_seconds shows the overdue sweep", func() error {
		if v, _ := metricValue(t, regs["n3"], "onced_sweep_lag_seconds"); v <= 0 || v > 60 {
			return fmt.Errorf("by %v s", v)
		}
		return nil
	})
}

func TestQuotaRecordsHasKeptKeysOnlyWhileTheyCount(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint32]float64{fsm.KeepByDefaultLevel - 1: 2, fsm.KeepByDefaultLevel: 1} {
		inVirtualTime(t, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			c := startTestCluster(t, 1, "", func(cfg *Config) { cfg.Metrics, cfg.level = reg, level })
			n := c.nodes[0]
			mustPropose(t, n, &fsm.Command{
				Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default",
				Policy: &fsmpb.PolicyPatch{TtlUs: proto.Int64(1000), RetentionUs: proto.Int64(0), KeepForever: new(true)},
			})
			reserveAndCommit(t, n, "settled-0001")
			mustPropose(t, n, reserveCmd("running-0001"))
			c.eventually("the settled key is kept", func() (err error) {
				n.fsm.Read(func(m *fsm.Machine) {
					census := fsm.NewCensus(fsm.Moment{Time: m.Now()})
					if census.Step(m); census.Largest(1)["default"].Kept != 1 {
						err = errors.New("it is not")
					}
				})
				return err
			})
			if got, _ := metricValue(t, reg, "onced_quota_records", "default"); got != want {
				t.Errorf("at level %d, with a kept and a running key: onced_quota_records = %v, want %v", level, got, want)
			}
		})
	}
}
