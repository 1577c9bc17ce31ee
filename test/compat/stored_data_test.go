package compat

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

var saveFixture = flag.Bool("save", false, "keep the killed cluster as the release's fixture; see fixtures.sh")

// dataShownByRelease is what a release showed to its users.
type dataShownByRelease struct {
	At       time.Time
	Shown    jsonObject              // by the API
	Tokens   jsonObject              // of the claims, by key
	Secret   string                  // of a credential
	EffectID string                  // of a redriven key, from feature level 3
	KeptID   string                  // the effect id of a released key, from feature level 4
	Lineage  any                     // from 0.2.0
	Answers  map[string]httpResponse // of the gateway and of exec
}

// populateAndKill runs the release, stores something of every kind, and kills it. n1 is killed
// first, and lacks the later half.
func (d *deployment) populateAndKill() *dataShownByRelease {
	program := d.release.buildOnced(d.t)
	seen := &dataShownByRelease{Tokens: jsonObject{}}
	d.startAndAwaitNodes(program, 1, 2, 3)
	d.makeNamespaces()
	d.storeDataOfEveryKind(seen)
	for n := 1; *saveFixture && n <= 3; n++ { // takes up to half a minute
		nodetest.Eventually(d.t, "the node has a snapshot", func() bool {
			return len(must(filepath.Glob(d.dataDir(n)+"/snapshots/*[0-9]"))(d.t)) > 0
		})
	}

	d.cluster.Procs[0].Kill()
	d.mustCall("POST", "sweep", `{}`) // waits for a leader
	seen.Answers = d.sendFirstCalls(program)
	seen.Shown = d.readAllDataThroughAPI()
	seen.Lineage = d.mustCall("GET", "cluster", "")["lineage"]

	mustRun(d.t, program, "backup", "save", d.path("backup.onced"), "--endpoints", d.url(d.calledNode), "--token-file", d.path("token"))
	d.writeFile("audit.jsonl", d.exportAuditAfterCursor(program, "audit.cursor"))
	d.awaitArchiveUpToDate()

	d.killNodes()
	seen.At = time.Now().UTC()
	return seen
}

// awaitArchiveUpToDate waits until a restore from the archive would have all that is decided now.
func (d *deployment) awaitArchiveUpToDate() {
	nodetest.Eventually(d.t, "the archive is up to date", func() bool {
		node := d.mustCall("GET", "cluster", "")["nodes"].([]any)[d.calledNode-1].(jsonObject)
		return node["archive"].(jsonObject)["lagMs"] == 0.0
	})
}

// startAndVerifyData compares every record on each of the nodes, and then goes on using them.
func (d *deployment) startAndVerifyData(program string, seen *dataShownByRelease, nodes ...int) {
	d.startAndAwaitNodes(program, nodes...)
	for _, d.calledNode = range nodes {
		d.assertDataUnchanged(seen.Shown)
	}
	d.assertSameLineage(seen)
	d.assertRecordsUsable(seen)
	d.assertRetriesReplay(program, seen.Answers)
	if d.release.exportsAudit() {
		d.assertAuditExportContinues(program)
	}
}

// Callers that were given the lineage would refuse a cluster with another.
func (d *deployment) assertSameLineage(seen *dataShownByRelease) {
	if got := d.mustCall("GET", "cluster", "")["lineage"]; d.release.isAtLeast("0.2.0") && (got == nil || got != seen.Lineage) {
		d.t.Errorf("the lineage was %v, and is %v", seen.Lineage, got)
	}
}

func (d *deployment) migrateIfNeeded() {
	if d.release.migrate {
		needMigrationSources(d.t)
		mustRun(d.t, "../../scripts/migrate.sh", d.dataDir(1), d.dataDir(2), d.dataDir(3))
	}
}

func (r release) fixturePath() string { return "testdata/" + r.commit + ".tar.gz" }

// lockFixturePorts waits until no other test uses the addresses of the release's fixture.
func (r release) lockFixturePorts(t *testing.T) {
	lock := nodetest.Address(r.port + 29)
	nodetest.Eventually(t, lock+" is free", func() bool {
		l, err := net.Listen("tcp", lock)
		if err == nil {
			t.Cleanup(func() { l.Close() })
		}
		return err == nil
	})
}

// unpackFixture returns a copy of the fixture, with a clock that is set back to its day.
func (r release) unpackFixture(t *testing.T) (*deployment, *dataShownByRelease) {
	r.lockFixturePorts(t)
	d := newDeployment(t, r, r.port)
	mustRun(t, "tar", "-xzf", r.fixturePath(), "-C", d.dir)
	seen := new(dataShownByRelease)
	must(0, json.Unmarshal(must(os.ReadFile(d.path("observed.json")))(t), seen))(t)
	d.writeFile("clock", fmt.Sprint(int64(time.Until(seen.At).Seconds())+2))
	if r.migrate {
		d.editSettingsOfPreview1()
	}
	return d, seen
}

// editSettingsOfPreview1 follows the upgrade page. The gateway's retries then show that key-mode makes the same keys.
func (d *deployment) editSettingsOfPreview1() {
	edit := strings.NewReplacer(`log-store = "bolt"`, "", `log-store = "wal"`, "", `mode = "/mode"`, `key-mode = "/mode"`)
	for _, file := range must(filepath.Glob(d.path("*.toml")))(d.t) {
		d.writeFile(filepath.Base(file), edit.Replace(string(must(os.ReadFile(file))(d.t))))
	}
}

// buildOncedWithClockFile returns today's program, built to read the clock of a deployment. Without it the
// records of a fixture would expire.
func buildOncedWithClockFile(t *testing.T) string {
	return filepath.Join(nodetest.Build(t, "chaos", "-tags=chaos", "./cmd/onced", "./cmd/onced-chaos"), "onced")
}

func TestDataOfAKilledReleaseOpensInThisVersion(t *testing.T) {
	r := newestRelease()
	port := nodetest.FreePortBlock(t)
	if *saveFixture {
		r.lockFixturePorts(t)
		port = r.port
	}
	d := newDeployment(t, r, port).writeConfigs()
	seen := d.populateAndKill()
	if *saveFixture {
		d.writeFile("observed.json", string(must(json.MarshalIndent(seen, "", " "))(t)))
		mustRun(t, "tar", "-czf", r.fixturePath(), "--owner=0", "--group=0", "-C", d.dir, ".")
	}
	d.startAndVerifyData(nodetest.BuildOnced(t), seen, 1, 2, 3)
}

func TestStoredDataOfEachReleaseOpens(t *testing.T) {
	forEachRelease(t, anyRelease, func(t *testing.T, r release) {
		program := buildOncedWithClockFile(t)
		d, seen := r.unpackFixture(t)
		d.migrateIfNeeded()
		d.startAndVerifyData(program, seen, 1, 2, 3)
	})
}

func TestBackupOfEachReleaseRestores(t *testing.T) {
	forEachRelease(t, release.opensWithoutMigration, func(t *testing.T, r release) { r.restoreAndVerify(t, "backup.onced") })
}

func TestArchiveOfEachReleaseRestores(t *testing.T) {
	forEachRelease(t, release.hasArchive, func(t *testing.T, r release) { r.restoreAndVerify(t, "archive") })
}

// restoreAndVerify makes n1 anew from a file or folder of the fixture, and compares every record.
// The restore itself fails unless it reaches each state hash that the release has written there.
func (r release) restoreAndVerify(t *testing.T, source string) {
	program := buildOncedWithClockFile(t)
	d, seen := r.unpackFixture(t)
	must(0, os.RemoveAll(d.dataDir(1)))(t)
	mustRun(t, "env", "CHAOS_CLOCK_FILE="+d.path("clock"), program, "backup", "restore", d.path(source),
		"--config", d.path("n1.toml"), "--data-dir", d.dataDir(1))
	d.startAndAwaitNodes(program, 1)

	held := must(time.Parse(time.RFC3339, d.mustCall("GET", "namespaces/pay", "")["heldSince"].(string)))(t)
	if held.Sub(seen.At) > 10*time.Minute {
		t.Fatalf("the restore ignored the clock file, so the fixture's records will expire: held since %v", held)
	}

	for path, shown := range seen.Shown { // a restore holds each namespace
		if strings.HasPrefix(path, "namespaces/") && !strings.Contains(path, "/records/") {
			seen.Shown[path] = jsonObject{"policy": shown.(jsonObject)["policy"]}
		}
	}
	if seen.EffectID != "" { // and ends all redrives
		seen.Shown[payPath+"records/key-redriven"].(jsonObject)["redrivable"] = nil
	}
	d.assertDataUnchanged(seen.Shown)
	d.finishUpgrade(seen.Shown)
	d.assertDataUnchanged(seen.Shown) // no namespace gets the defaults of a new one
	d.assertSameLineage(seen)
	d.assertRetriesReplay(program, seen.Answers)
}
