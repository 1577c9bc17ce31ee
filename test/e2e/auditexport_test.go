package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/internal/lab/nodetest"
)

const auditPage = "../../docs/security/audit.md"

var exportSeed = flag.Uint64("export.seed", 1, "seed of the kills in TestAuditExportLosesNothingUnderKills")

// auditEntry identifies an entry of the audit trail.
type auditEntry struct {
	ClusterID string `json:"clusterId"`
	Sequence  uint64 `json:"sequence"`
	Action    string `json:"action"`
	Key       string `json:"key"`
}

// exportedEntries returns the whole lines of an export.
func exportedEntries(file string) map[auditEntry]bool {
	entries := map[auditEntry]bool{}
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		var e auditEntry
		if json.Unmarshal([]byte(line), &e) == nil {
			entries[e] = true
		}
	}
	return entries
}

// auditTrail returns all entries that the cluster has, as node i shows them.
func (n *nodes) auditTrail(i int) (all []auditEntry) {
	n.t.Helper()
	for cursor := "0"; cursor != ""; {
		var a *answer
		nodetest.Eventually(n.t, "a page of the audit trail", func() bool {
			a = n.get(i, "/v1/audit?limit=1000&cursor="+cursor)
			return a.status == 200
		})
		var page struct {
			Entries    []auditEntry `json:"entries"`
			NextCursor string       `json:"nextCursor"`
			ClusterID  string       `json:"clusterId"`
		}
		if err := json.Unmarshal(a.raw, &page); err != nil || page.ClusterID == "" {
			n.t.Fatalf("GET /v1/audit: got %s (%v), want a page with a cluster id", a, err)
		}
		for _, e := range page.Entries {
			e.ClusterID = page.ClusterID
			all = append(all, e)
		}
		cursor = page.NextCursor
	}
	return all
}

// killedExport is the export of the manual with --follow, which a test kills and starts again.
type killedExport struct {
	*trio
	dice    *rand.Rand
	file    string
	process *nodetest.Process
	keys    int
}

func (x *killedExport) startExport() {
	line := blocks(x.t.(*testing.T), auditPage, "Export the trail")[0]
	x.process = nodetest.StartProgram(x.t, "env", "ONCED_ENDPOINTS="+x.url(0)+","+x.url(1)+","+x.url(2), "ONCED_CA_FILE="+x.caFile(), "ONCED_TOKEN="+x.token,
		"sh", "-c", `cd "$1"; exec "$0"`+replaced(x.t.(*testing.T), line, "onced audit", " audit --follow"), nodetest.Onced(x.t), filepath.Dir(x.file))
}

// cancelKeys makes so many entries through node i.
func (x *killedExport) cancelKeys(i, count int) {
	for range (count + 49) / 50 {
		var items []map[string]any
		for range 50 {
			x.keys++
			items = append(items, map[string]any{"op": "cancel", "key": fmt.Sprintf("order-%06d", x.keys), "reason": "withdrawn"})
		}
		nodetest.Eventually(x.t, "a batch is decided", func() bool {
			a := x.call(i, "default", "batch", map[string]any{"operations": items})
			return a.status == 200 && !slices.ContainsFunc(a.results(x.t), func(item *answer) bool { return item.status != 200 })
		})
	}
}

func (x *killedExport) size() int64 {
	info, err := os.Stat(x.file)
	if err != nil {
		return 0
	}
	return info.Size()
}

// killWhileItWrites lets entries pile up, and kills the export once it has written a random part of them.
func (x *killedExport) killWhileItWrites(i int) {
	const leastEntryBytes = 150
	x.process.Kill()
	count := 50 + x.dice.IntN(500)
	x.cancelKeys(i, count)
	enough := x.size() + x.dice.Int64N(int64(count)*leastEntryBytes)
	x.startExport()
	patience, cancel := nodetest.Patient(x.t.Context(), time.Minute)
	defer cancel()
	for x.size() < enough { // without a pause, because a page is written within milliseconds
		if !x.process.Running() || patience.Err() != nil {
			x.t.Fatalf("the restarted export ended or stalled before it wrote the new entries: %s", x.process.Stderr.Tail())
		}
	}
	x.process.Kill()
	x.startExport()
}

// awaitExport returns when the file has each of the entries.
func (x *killedExport) awaitExport(entries []auditEntry) {
	x.t.Helper()
	nodetest.Eventually(x.t, "the file has every entry", func() bool {
		exported := exportedEntries(x.file)
		for _, e := range entries {
			if !exported[e] {
				return false
			}
		}
		return true
	})
}

// The export is killed at random points, across a failover and a restore. The restored cluster
// uses the numbers of exported entries again.
func TestAuditExportLosesNothingUnderKills(t *testing.T) {
	t.Parallel()
	x := &killedExport{trio: startTrio(t), dice: rand.New(rand.NewPCG(*exportSeed, 0)), file: filepath.Join(t.TempDir(), "audit.jsonl")}
	kills := nodetest.Length(2, 4) // few enough that the cluster drops no entry
	x.cancelKeys(0, 100)           // more than a listing shows
	backup := filepath.Join(x.dir, "hourly.onced")
	x.does([]string{"backup", "save", backup}, "saved")
	x.startExport()
	for range nodetest.Length(1, 2) {
		leader := x.leader()
		other := (leader + 1) % 3
		for range kills {
			x.killWhileItWrites(other)
		}
		x.proc[leader].Kill()
		for range kills {
			x.killWhileItWrites(other)
		}
		x.start(leader)
		x.awaitReady(leader)
	}
	former := x.auditTrail(0)
	x.awaitExport(former)

	for _, p := range x.proc {
		p.Kill()
	}
	move(t, x.data(0), filepath.Join(x.dir, "old"))
	x.does([]string{"backup", "restore", backup, "--config", filepath.Join(x.dir, "n1", "onced.toml")}, "restored as a new cluster")
	x.start(0)
	x.awaitReady(0)
	x.does([]string{"ns", "open", "default", "--reason", "nothing ran"}, "default")
	x.process.Says("beginning again at the oldest entry")
	for range kills {
		x.killWhileItWrites(0)
	}
	restored := x.auditTrail(0)
	x.awaitExport(restored)
	if exported := len(exportedEntries(x.file)); exported != len(former)+len(restored) || exported < x.keys {
		t.Errorf("the export has %d different entries, want the %d + %d of both clusters, and at least %d cancellations",
			exported, len(former), len(restored), x.keys)
	}
}
