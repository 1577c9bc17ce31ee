package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/nodetest"
)

// archivingNode is a cluster of one that writes to an archive.
type archivingNode struct {
	*cluster.Node
	t    *testing.T
	id   string // of its cluster
	stop func()
}

// startArchiving returns when the node's first base is in the archive.
func startArchiving(t *testing.T, dataDir, url string) *archivingNode {
	t.Helper()
	to, err := target.Open(url)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, err := cluster.Open(t.Context(), cluster.Config{
		NodeID: "n1", DataDir: dataDir, Listener: l, Multiplier: 2, Archive: &archive.Settings{Target: to},
		OnHalt: func(e *cluster.HaltError) { t.Error(e) },
	})
	if err != nil {
		t.Fatal(err)
	}
	n := &archivingNode{Node: node, t: t, stop: sync.OnceFunc(func() { _ = node.Close(context.Background()) })}
	t.Cleanup(n.stop)
	n.archived(1)
	n.id = node.Status(t.Context()).ClusterID
	return n
}

// archived waits until a restore would reach index.
func (n *archivingNode) archived(index uint64) {
	n.t.Helper()
	nodetest.Eventually(n.t, fmt.Sprint("the archive reaches index ", index), func() bool {
		nodes := n.Status(n.t.Context()).Nodes
		return len(nodes) == 1 && nodes[0].Archive != nil && nodes[0].Archive.Index >= index
	})
}

func (n *archivingNode) propose(c *fsm.Command) (fsm.Result, *fsm.Decision) {
	n.t.Helper()
	ctx, cancel := nodetest.Patient(n.t.Context(), time.Minute)
	defer cancel()
	d, err := n.Propose(ctx, []*fsm.Command{c}, 0)
	if err != nil {
		n.t.Fatal(err)
	}
	return d.Results[0], d
}

func (n *archivingNode) reserve(namespace, key string) fsm.Result {
	n.t.Helper()
	r, _ := n.propose(&fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: namespace, Key: key, RequestDigest: "sha256-0",
		AttemptId: fmt.Sprint("attempt-", time.Now().UnixNano()), LeaseUs: time.Second.Microseconds(),
	})
	return r
}

// run reserves and commits a key, and waits until the archive has it in a segment.
func (n *archivingNode) run(namespace, key string) *fsm.Decision {
	n.t.Helper()
	granted := n.reserve(namespace, key)
	if granted.Outcome != fsm.OutcomeReserved {
		n.t.Fatalf("%s: %+v", key, granted)
	}
	_, d := n.propose(&fsm.Command{Op: fsmpb.Op_OP_COMMIT, Namespace: namespace, Key: key, Token: granted.Record.Token, OutcomeDigest: "o"})
	n.archived(d.Index)
	return d
}

// restored runs a restore into a new directory, and returns that and the report.
func restored(t *testing.T, args ...string) (dataDir string, report restoreReport) {
	t.Helper()
	dataDir = filepath.Join(t.TempDir(), "data")
	got := runCommand(t, nil, "", append([]string{"backup", "restore", "--data-dir", dataDir, "-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(got.stdout), &report); err != nil || got.code != exitOK {
		t.Fatalf("%v: %+v", err, got)
	}
	return dataDir, report
}

// notRestored runs a restore that must fail and leave nothing behind.
func notRestored(t *testing.T, args ...string) ran {
	t.Helper()
	dataDir := filepath.Join(t.TempDir(), "data")
	got := runCommand(t, nil, "", append([]string{"backup", "restore", "--data-dir", dataDir}, args...)...)
	if _, err := os.Stat(dataDir); err == nil || got.code == exitOK {
		t.Errorf("the data directory was made: %+v", got)
	}
	return got
}

func TestRestoreFromAnArchive(t *testing.T) {
	t.Parallel()
	url := t.TempDir()
	former := startArchiving(t, t.TempDir(), url)
	former.run("default", "order-0001")
	former.reserve("default", "order-running")
	last := former.run("default", "order-0002")
	former.stop()

	runCommand(t, nil, "", "backup", "inspect", url).endsWith(t, exitOK, "cluster "+former.id+": a restore reaches index ", "n1 ")
	runCommand(t, nil, "", "backup", "verify", url).endsWith(t, exitOK, ": whole: cluster "+former.id, "records: 3")
	dry := filepath.Join(t.TempDir(), "data")
	runCommand(t, nil, "", "backup", "restore", "file://"+url, "--data-dir", dry, "--dry-run").endsWith(t, exitOK, "records: 3", `default "order-0001"`)
	if _, err := os.Stat(dry); err == nil {
		t.Error("a dry run has left its directory")
	}
	dataDir, report := restored(t, url)
	if report.Index < last.Index || report.FormerClusterID != former.id || report.Segments < 2 || report.UnknownAfter != report.Time {
		t.Fatalf("after index %d: %+v", last.Index, report)
	}
	runCommand(t, nil, "", "backup", "restore", url, "--data-dir", dataDir).endsWith(t, exitRefused, "is not empty")

	successor := startArchiving(t, dataDir, url)
	if successor.id != report.ClusterID || successor.id == former.id {
		t.Errorf("the new cluster is %s: %+v", successor.id, report)
	}
	nodetest.Eventually(t, "the lease ends", func() bool { return successor.reserve("default", "order-running").Code != idem.CodeInFlight })
	for key, want := range map[string]idem.Code{"order-0002": "", "order-running": idem.CodeUncertain, "order-new": idem.CodeHeld} {
		if r := successor.reserve("default", key); r.Code != want || r.Outcome == fsm.OutcomeReserved {
			t.Errorf("%s: %+v", key, r)
		}
	}
	if r := successor.reserve("default", "order-new"); !strings.Contains(r.Detail, report.Time) {
		t.Errorf("the hold does not name %s: %s", report.Time, r.Detail)
	}
	successor.stop()

	notRestored(t, url).endsWith(t, exitRefused, former.id, successor.id, "--cluster-id ID", "nothing was changed")
	notRestored(t, url, "--cluster-id", "c0ffee").endsWith(t, exitRefused, `no cluster "c0ffee"`, former.id)
	_, again := restored(t, url, "--cluster-id", successor.id)
	if again.UnknownAfter != report.Time || again.Time <= report.Time {
		t.Errorf("the namespace was still held from %s: %+v", report.Time, again)
	}
	runCommand(t, nil, "", "backup", "restore", url, "--data-dir", dry, "--cluster-id", former.id).endsWith(t, exitOK, "warning: cluster "+successor.id+" in this archive is newer")
	runCommand(t, nil, "", "backup", "inspect", url).endsWith(t, exitOK, "rm -r "+url+"/"+former.id+"\n")
}
