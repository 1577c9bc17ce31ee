package e2e

import (
	"encoding/json/v2"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// sharedArchiveFixture charges orders at clusters that share one archive, and counts the charges.
type sharedArchiveFixture struct {
	*testing.T
	archive string
	charges map[string]int
}

func (f *sharedArchiveFixture) newArchivingNode() *singleNode {
	n := newSingleNode(f.T)
	n.flags = append(n.flags, "--archive", f.archive)
	return n
}

func (f *sharedArchiveFixture) charge(n *singleNode, key string) {
	f.Helper()
	a := n.reserve(key)
	if a.status != 201 {
		return
	}
	if f.charges[key]++; f.charges[key] > 1 {
		f.Errorf("%s was charged twice", key)
	}
	var claim struct {
		Token string `json:"token"`
	}
	_ = json.Unmarshal(a.raw, &claim)
	n.requireResponseStatus(200, n.do(0, "POST", "/v1/namespaces/default/commit", fmt.Sprintf(`{"key":%q,"token":%q}`, key, claim.Token)))
}

func (f *sharedArchiveFixture) awaitArchived(n *singleNode) {
	f.Helper()
	nodetest.Eventually(f, "the archive has all decisions", func() bool {
		return strings.Contains(string(n.get(0, "/metrics").raw), "\nonced_archive_lag_seconds 0\n")
	})
}

type restoreOutput struct {
	ClusterID       string `json:"clusterId"`
	FormerClusterID string `json:"formerClusterId"`
	Time            string `json:"time"`
	UnknownAfter    string `json:"unknownAfter"`
}

func (f *sharedArchiveFixture) restore(n *singleNode, more ...string) (said restoreOutput) {
	f.Helper()
	p := nodetest.Start(f, append(append([]string{"backup", "restore", f.archive, "-o", "json"}, n.flags...), more...)...)
	if p.WaitForExit() != 0 || json.Unmarshal([]byte(p.Stdout.String()), &said) != nil {
		f.Fatalf("backup restore %v from the archive failed or printed no JSON: %s", more, p.Stderr.String())
	}
	return said
}

// A short form of TestRandomHistoriesRefuseOldDataAndReplacedClusters: a drill, an unmounted share, a lost site that returns, and a
// drill during an outage.
func TestDrillsAndRestoresOfOneArchiveChargeNothingTwice(t *testing.T) {
	t.Parallel()
	f := &sharedArchiveFixture{t, t.TempDir(), map[string]int{}}
	production, staging, far := f.newArchivingNode(), f.newArchivingNode(), f.newArchivingNode()
	production.startAndAwaitReady()
	f.charge(production, "order-0001")
	f.awaitArchived(production)

	// A drill writes to the archive. Production warns, and starts again.
	drill := f.restore(staging, "--ignore-running")
	staging.startAndAwaitReady()
	f.awaitArchived(staging)
	f.charge(production, "order-0002")
	for _, n := range []*singleNode{production, staging} {
		nodetest.Eventually(t, "production and the drill warn of a second history", func() bool {
			return strings.Contains(string(n.get(0, "/metrics").raw), `kind="second_history"`)
		})
	}
	staging.proc.Kill()
	f.awaitArchived(production)
	awaitWitnessAtAppliedIndex(t, production.backups, production.get(0, "/metrics").raw)
	production.proc.Kill()

	mustRename(t, production.backups, production.backups+".away")
	production.start()
	production.proc.WaitForLine("the witness cannot be read")
	production.proc.WaitForLine("node n1, API ") // the port opens after that line of the log
	production.requireResponseStatus(503, production.reserve("order-0003"))
	mustRename(t, production.backups+".away", production.backups)
	production.proc.WaitForLine("ready, leader")
	f.awaitArchived(production)
	production.proc.Kill()

	// The site is lost. Whoever restores the drill is told to import from the fork.
	if wrong := f.restore(f.newArchivingNode(), "--cluster-id", drill.ClusterID); wrong.UnknownAfter != drill.Time {
		t.Errorf("restoring the drill: got %+v, want UnknownAfter %s, when the drill was made", wrong, drill.Time)
	}
	successor := f.restore(far, "--cluster-id", drill.FormerClusterID, "--copy", drill.ClusterID)
	if successor.UnknownAfter != successor.Time {
		t.Errorf("restoring with the drill named as a copy: got %+v, want UnknownAfter equal to Time", successor)
	}
	far.startAndAwaitReady()
	far.wantCLISuccess([]string{"ns", "open", "default", "--reason", "nothing ran"})
	for _, key := range []string{"order-0001", "order-0002", "order-0003"} {
		f.charge(far, key)
	}
	f.awaitArchived(far)

	production.start()
	if code := production.proc.WaitForExit(); code != 78 || !strings.Contains(production.proc.Stderr.String(), "--ignore-successor "+successor.ClusterID+"\n") {
		t.Errorf("starting the former site: exit %d, want 78 and --ignore-successor with the successor's id: %s",
			code, production.proc.Stderr.String())
	}

	// A drill while the cluster is down looks like its successor. The printed flag is needed once.
	far.proc.Kill()
	if err := os.RemoveAll(staging.data); err != nil {
		t.Fatal(err)
	}
	f.restore(staging, "--cluster-id", successor.ClusterID)
	staging.startAndAwaitReady()
	f.awaitArchived(staging)
	staging.proc.Kill()
	far.start()
	far.proc.WaitForExit()
	far.startAndAwaitReady(strings.Fields(regexp.MustCompile(`--ignore-successor \w+`).FindString(far.proc.Stderr.String()))...)
	far.proc.Kill()
	far.startAndAwaitReady()
	for _, key := range []string{"order-0003", "order-0004"} {
		f.charge(far, key)
	}
	if len(f.charges) != 4 {
		t.Errorf("charges = %v, want four orders", f.charges)
	}
}
