package e2e

import (
	"encoding/json/v2"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

const auditPage = "../../docs/security/audit.md"

var exportSeed = flag.Uint64("export.seed", 1, "seed of the kills in TestAuditExportLosesNothingUnderKills")

// auditEntryID identifies an entry of the audit trail.
type auditEntryID struct {
	ClusterID string `json:"clusterId"`
	Sequence  uint64 `json:"sequence"`
	Action    string `json:"action"`
	Key       string `json:"key"`
}

// readExportedAuditEntries returns the whole lines of an export.
func readExportedAuditEntries(file string) map[auditEntryID]bool {
	entries := map[auditEntryID]bool{}
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		var e auditEntryID
		if json.Unmarshal([]byte(line), &e) == nil {
			entries[e] = true
		}
	}
	return entries
}

// auditTrail returns all entries that the cluster has, as node i shows them.
func (n *nodesAPI) auditTrail(i int) (all []auditEntryID) {
	n.t.Helper()
	for cursor := "0"; cursor != ""; {
		var a *apiResponse
		nodetest.Eventually(n.t, "a page of the audit trail", func() bool {
			a = n.get(i, "/v1/audit?limit=1000&cursor="+cursor)
			return a.status == 200
		})
		var page struct {
			Entries    []auditEntryID `json:"entries"`
			NextCursor string         `json:"nextCursor"`
			ClusterID  string         `json:"clusterId"`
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

// auditExportRunner is the export of the manual with --follow, which a test kills and starts again.
type auditExportRunner struct {
	*diskCluster
	random  *rand.Rand
	file    string
	process *nodetest.Process
	keys    int
}

func (r *auditExportRunner) startExport() {
	line := commandBlocks(r.t.(*testing.T), auditPage, "Export the trail")[0]
	r.process = nodetest.StartProgram(r.t, "env", "ONCED_ENDPOINTS="+r.url(0)+","+r.url(1)+","+r.url(2), "ONCED_CA_FILE="+r.caFile(), "ONCED_TOKEN="+r.token,
		"sh", "-c", `cd "$1"; exec "$0"`+manual.ReplaceExample(r.t.(*testing.T), line, "onced audit", " audit --follow"), nodetest.BuildOnced(r.t), filepath.Dir(r.file))
}

// cancelKeys makes so many entries through node i.
func (r *auditExportRunner) cancelKeys(i, count int) {
	for range (count + 49) / 50 {
		var items []map[string]any
		for range 50 {
			r.keys++
			items = append(items, map[string]any{"op": "cancel", "key": fmt.Sprintf("order-%06d", r.keys), "reason": "withdrawn"})
		}
		nodetest.Eventually(r.t, "a batch is decided", func() bool {
			a := r.callOperation(i, "default", "batch", map[string]any{"operations": items})
			return a.status == 200 && !slices.ContainsFunc(a.batchResults(r.t), func(item *apiResponse) bool { return item.status != 200 })
		})
	}
}

func (r *auditExportRunner) fileSize() int64 {
	info, err := os.Stat(r.file)
	if err != nil {
		return 0
	}
	return info.Size()
}

// killMidWriteAndRestart lets entries pile up, and kills the export once it has written a random part of them.
func (r *auditExportRunner) killMidWriteAndRestart(i int) {
	const leastEntryBytes = 150
	r.process.Kill()
	count := 50 + r.random.IntN(500)
	r.cancelKeys(i, count)
	enough := r.fileSize() + r.random.Int64N(int64(count)*leastEntryBytes)
	r.startExport()
	patience, cancel := nodetest.WithElasticTimeout(r.t.Context(), time.Minute)
	defer cancel()
	for r.fileSize() < enough { // without a pause, because a page is written within milliseconds
		if !r.process.Running() || patience.Err() != nil {
			r.t.Fatalf("the restarted export ended or stalled before it wrote the new entries: %s", r.process.Stderr.Tail())
		}
	}
	r.process.Kill()
	r.startExport()
}

// awaitEntriesExported returns when the file has each of the entries.
func (r *auditExportRunner) awaitEntriesExported(entries []auditEntryID) {
	r.t.Helper()
	nodetest.Eventually(r.t, "the file has every entry", func() bool {
		exported := readExportedAuditEntries(r.file)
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
	r := &auditExportRunner{diskCluster: startSecureCluster(t), random: rand.New(rand.NewPCG(*exportSeed, 0)), file: filepath.Join(t.TempDir(), "audit.jsonl")}
	kills := nodetest.ShortOrLong(2, 4) // few enough that the cluster drops no entry
	r.cancelKeys(0, 100)                // more than a listing shows
	backup := filepath.Join(r.dir, "hourly.onced")
	r.wantCLISuccess([]string{"backup", "save", backup}, "saved")
	r.startExport()
	for range nodetest.ShortOrLong(1, 2) {
		leader := r.awaitLeader()
		other := (leader + 1) % 3
		for range kills {
			r.killMidWriteAndRestart(other)
		}
		r.proc[leader].Kill()
		for range kills {
			r.killMidWriteAndRestart(other)
		}
		r.start(leader)
		r.awaitReady(leader)
	}
	former := r.auditTrail(0)
	r.awaitEntriesExported(former)

	for _, p := range r.proc {
		p.Kill()
	}
	mustRename(t, r.dataDir(0), filepath.Join(r.dir, "old"))
	r.wantCLISuccess([]string{"backup", "restore", backup, "--config", filepath.Join(r.dir, "n1", "onced.toml")}, "restored as a new cluster")
	r.start(0)
	r.awaitReady(0)
	r.wantCLISuccess([]string{"ns", "open", "default", "--reason", "nothing ran"}, "default")
	r.process.WaitForLine("beginning again at the oldest entry")
	for range kills {
		r.killMidWriteAndRestart(0)
	}
	restored := r.auditTrail(0)
	r.awaitEntriesExported(restored)
	if exported := len(readExportedAuditEntries(r.file)); exported != len(former)+len(restored) || exported < r.keys {
		t.Errorf("the export has %d different entries, want the %d + %d of both clusters, and at least %d cancellations",
			exported, len(former), len(restored), r.keys)
	}
}
