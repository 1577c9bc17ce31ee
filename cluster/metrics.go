package cluster

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// metricsCollector collects the node's metrics at each scrape.
type metricsCollector struct {
	node    *Node
	descs   map[string]*prometheus.Desc
	applies *prometheus.HistogramVec
	writes  prometheus.Histogram
}

func newMetricsCollector(n *Node) *metricsCollector {
	c := &metricsCollector{
		node:  n,
		descs: map[string]*prometheus.Desc{},
		applies: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "onced_apply_duration_seconds",
			Help:    "Time to apply a log entry to the state machine, by whether it contains a sweep.",
			Buckets: []float64{.0001, .00025, .0005, .001, .002, .003, .004, .005, .0075, .01, .02, .05, .1, .25, 1},
		}, []string{"entry"}),
		writes: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "onced_log_sync_duration_seconds",
			Help:    "Latency of the Raft log's fsync. Every write waits for it on a majority of nodes.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 8},
		}),
	}
	n.fsm.ObserveDurations(c.applies.WithLabelValues("sweep"), c.applies.WithLabelValues("other"))

	add := func(name, help string, labels ...string) {
		c.descs[name] = prometheus.NewDesc(name, help, labels, nil)
	}
	add("onced_node_info", "Always 1, labelled with this node's id, as in the peer label of other metrics.", "node")
	add("onced_voters", "Number of voting nodes.")
	add("onced_voters_reachable", "Voting nodes that have responded to this node recently, including itself.")
	add("onced_voters_counted", "Voting nodes that the cluster can rely on, as in onced status: "+
		"they respond, keep up, and have free space for new keys.")
	add("onced_warning", "1 for each warning that onced status lists for this node; absent without one.", "kind")
	add("onced_leader_changes_total", "Leader changes seen by this node, including a leader after a time without one.")
	add("onced_applied_index", "Last log index applied to this node's state machine.")
	add("onced_leader", "1 if this node is the leader and can commit writes.")
	add("onced_leader_known", "1 if this node knows a leader.")
	add("onced_ready", "1 if every readiness check passes.")
	add("onced_write_wait_seconds", "How long this node has waited for the cluster to decide any write; "+
		"0: it is not waiting. An idle cluster is probed every 15 s.")
	add("onced_term", "Current Raft term of this node.")

	add("onced_log_entries_total", "Log entries that this node proposed.")
	add("onced_overlapping_entries_total", "Log entries that this node proposed while an earlier one was under way. "+
		"Only distant nodes do that, from feature level 8.")
	add("onced_log_commands_total", "Commands in the log entries that this node proposed.")
	add("onced_abandoned_entries_total", "Proposed log entries whose result was still unknown when this node stopped.")
	add("onced_waiting_commands", "Commands queued for a log entry on this node. A large command counts once per 16 KiB.")
	add("onced_forwarded_total", "Messages with commands that this node forwarded to the leader.")
	add("onced_local_answers_total", "Commands that this node served from its local state.")
	add("onced_parked_calls", "Requests waiting on this node for another attempt's outcome.")

	add("onced_log_bytes", "Bytes of the log store on disk.")
	add("onced_state_bytes", "Bytes of the state on disk.")
	add("onced_disk_free_bytes", "Free space on the data directory's disk; +Inf for an in-memory node.")
	add("onced_disk_reserve_bytes", "Space on the data directory's disk that is reserved, and not available to new keys.")
	add("onced_claims_refused_for_room", "1 if this node is the leader and rejects new keys because disks are nearly full.")
	add("onced_snapshot_timestamp_seconds", "Time of this node's newest snapshot, in Unix seconds; 0 if there is none.")
	add("onced_sweep_lag_seconds",
		"How long the oldest record that is due for deletion has waited for a sweep; 0 if there is none.")
	add("onced_erase_lag_seconds",
		"How long the oldest expired or redacted response has waited to be erased from the state's files, "+
			"at most since the start; 0 if there is none.")
	add("onced_peer_clock_offset_seconds", "How far a peer's wall clock is ahead of this node's.", "peer")
	add("onced_log_time_offset_seconds", "How far log time is ahead of the median of the nodes' wall clocks; "+
		"negative if it is behind, absent while either is unknown.")

	add("onced_records", "Records by namespace and status, excluding expired ones. "+
		"lapsed: the lease has expired, and the next caller takes over. "+
		"redrivable: a retry may still settle it. uncertain: it needs an operator. "+
		"Beyond 1,000 namespaces, the smallest are grouped as _other.", "namespace", "status")
	add("onced_namespaces_held",
		"Held namespaces: they reject new keys until an operator opens them, after a restore or an import.")
	add("onced_quota_records", "Records that count against the quota of a namespace. Kept keys do not.", "namespace")
	add("onced_record_bytes", "Bytes that count against the quota of a namespace. Kept keys do not.", "namespace")
	add("onced_namespace_max_records", "Limit on onced_quota_records of a namespace; absent without one.", "namespace")
	add("onced_namespace_max_bytes", "Limit on onced_record_bytes of a namespace; absent without one.", "namespace")
	add("onced_oldest_uncertain_seconds",
		"How long the oldest key that needs an operator has been uncertain; 0 if there is none.", "namespace")

	add("onced_raft_last_contact_seconds",
		"Time since this node's last contact with the leader; 0 on the leader, absent before the first contact.")
	add("onced_raft", "Statistics of the Raft library.", "name")
	return c
}

// Describe implements prometheus.Collector.
func (c *metricsCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		ch <- d
	}
	c.applies.Describe(ch)
	c.writes.Describe(ch)
}

// Collect implements prometheus.Collector.
func (c *metricsCollector) Collect(ch chan<- prometheus.Metric) {
	n := c.node
	c.applies.Collect(ch)
	c.writes.Collect(ch)

	send := func(kind prometheus.ValueType, name string, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(c.descs[name], kind, v, labels...)
	}
	gauge := func(name string, v float64, labels ...string) { send(prometheus.GaugeValue, name, v, labels...) }
	counter := func(name string, v uint64) { send(prometheus.CounterValue, name, float64(v)) }
	flag := func(name string, on bool) {
		v := 0.0
		if on {
			v = 1
		}
		gauge(name, v)
	}

	var now fsm.Time
	var level uint32
	var census *fsm.Census
	n.fsm.Read(func(m *fsm.Machine) {
		gauge("onced_applied_index", float64(m.Index()))
		now, level = n.clock.EstimateNow(m.Now()), m.Level()
		lag := 0.0
		if due, ok := m.NextDue(); ok && due < now {
			lag = now.Sub(due).Seconds()
		}
		gauge("onced_namespaces_held", float64(len(m.HeldNamespaces())))
		gauge("onced_sweep_lag_seconds", lag)
		census = fsm.NewCensus(fsm.Moment{Time: now, Lease: n.leases.Read()})
	})
	for more := true; more; {
		n.ReadAhead(census.ColdReads)
		n.fsm.Read(func(m *fsm.Machine) { more = census.Step(m) })
	}

	for name, s := range census.Largest(fsm.NamespacesApart) {
		var policy fsm.Policy
		n.fsm.Read(func(m *fsm.Machine) {
			if ns, ok := m.Namespace(name); ok {
				policy = ns.Policy
			}
		})

		lapsed := int64(0)
		s.Uncertain -= s.Redrivable
		if policy.RerunOnLeaseExpiry { // the next caller takes them over: no alert is needed
			lapsed, s.Uncertain = s.Uncertain-s.NotRedrivable, s.NotRedrivable
		}
		for status, v := range map[string]int64{
			"pending": s.Pending, "uncertain": s.Uncertain, "lapsed": lapsed, "committed": s.Committed, "failed": s.Failed,
			"released": s.Released, "cancelled": s.Cancelled, "expired": s.Expired, "redrivable": s.Redrivable,
		} {
			gauge("onced_records", float64(v), name, status)
		}

		if level >= fsm.KeepByDefaultLevel {
			s.Records -= s.Kept
		}
		gauge("onced_quota_records", float64(s.Records), name)
		gauge("onced_record_bytes", float64(s.Bytes), name)
		age := 0.0
		if s.OldestUncertain != 0 {
			age = now.Sub(s.OldestUncertain).Seconds()
		}
		gauge("onced_oldest_uncertain_seconds", age, name)
		if policy.MaxRecords > 0 {
			gauge("onced_namespace_max_records", float64(policy.MaxRecords), name)
		}
		if policy.MaxBytes > 0 {
			gauge("onced_namespace_max_bytes", float64(policy.MaxBytes), name)
		}
	}

	gauge("onced_node_info", 1, n.cfg.NodeID)
	status := n.Status(n.ctx)
	gauge("onced_voters_counted", float64(status.Counted()))
	warned := map[string]bool{}
	for _, w := range status.Warnings {
		if w.Node == n.cfg.NodeID && !warned[w.Kind] {
			warned[w.Kind] = true
			gauge("onced_warning", 1, w.Kind)
		}
	}

	voters, reachable := n.countReachableVoters()
	gauge("onced_voters", float64(voters))
	gauge("onced_voters_reachable", float64(reachable))
	flag("onced_leader", n.checkIsEstablishedLeader() == nil)
	flag("onced_leader_known", n.Leader() != "")
	ready := true
	for _, k := range n.Ready() {
		ready = ready && k.OK
	}
	flag("onced_ready", ready)
	gauge("onced_write_wait_seconds", n.writeProgress.pendingDuration().Seconds())
	if logTime, median, known := n.clock.CompareWithWallClocks(); known {
		gauge("onced_log_time_offset_seconds", logTime.Sub(median).Seconds())
	}

	counter("onced_leader_changes_total", n.leader.changes.Load())
	counter("onced_log_entries_total", n.entries.Load())
	counter("onced_overlapping_entries_total", n.entryWindow.Overlapped())
	counter("onced_log_commands_total", n.commands.Load())
	counter("onced_abandoned_entries_total", n.abandoned.Load())
	counter("onced_forwarded_total", n.forwarded.Load())
	counter("onced_local_answers_total", n.localResponses.Load())
	gauge("onced_waiting_commands", float64(n.entryBatcher.QueuedCommands()+n.forwardBatcher.QueuedCommands()))
	gauge("onced_parked_calls", float64(n.fsm.KeyWaiters().Parked()))

	logBytes, stateBytes := n.Sizes()
	gauge("onced_log_bytes", float64(logBytes))
	gauge("onced_state_bytes", float64(stateBytes))
	unerased, _ := n.store.States.PurgeBacklog()
	gauge("onced_erase_lag_seconds", unerased.Seconds())
	if free, err := n.freeDiskBytes(); err == nil {
		gauge("onced_disk_free_bytes", free)
	}
	gauge("onced_disk_reserve_bytes", float64(n.diskSpace().Reserve()))
	flag("onced_claims_refused_for_room", n.checkIsEstablishedLeader() == nil && n.nodesWithNearlyFullDisks() != "")
	if at, err := n.lastSnapshotTime(); err == nil {
		gauge("onced_snapshot_timestamp_seconds", at)
	}

	if r := n.raft.Load(); r != nil {
		gauge("onced_term", float64(r.CurrentTerm()))
		stats := r.Stats()
		if d, err := time.ParseDuration(stats["last_contact"]); err == nil {
			gauge("onced_raft_last_contact_seconds", d.Seconds())
		}
		delete(stats, "last_contact")
		for name, text := range stats {
			if v, err := strconv.ParseFloat(text, 64); err == nil {
				gauge("onced_raft", v, name)
			}
		}
		for _, s := range n.peers.otherServers() {
			if off, ok := n.clock.PeerClockOffset(string(s.ID)); ok {
				gauge("onced_peer_clock_offset_seconds", off.Seconds(), string(s.ID))
			}
		}
	}
}

// countReachableVoters returns the number of voters, and how many of them respond.
func (n *Node) countReachableVoters() (all, reachable int) {
	for _, s := range n.raftServers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		all++
		if id := string(s.ID); id == n.cfg.NodeID || n.peers.isResponding(id) {
			reachable++
		}
	}
	return all, reachable
}

func (n *Node) freeDiskBytes() (float64, error) {
	if n.cfg.DataDir == "" {
		return math.Inf(1), nil
	}
	free, err := storage.FreeBytes(n.cfg.DataDir)
	return float64(free), err
}

// lastSnapshotTime returns the Unix time of the newest snapshot, or 0.
func (n *Node) lastSnapshotTime() (at float64, err error) {
	list, err := n.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, err
	}
	// raft names snapshots by term, index and the milliseconds since 1970.
	ms, err := strconv.ParseUint(list[0].ID[strings.LastIndexByte(list[0].ID, '-')+1:], 10, 64)
	return float64(ms) / 1000, err
}
