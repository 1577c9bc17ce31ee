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

var save = flag.Bool("save", false, "keep the killed cluster as the release's fixture; see fixtures.sh")

// observed is what a release showed to its users.
type observed struct {
	At       time.Time
	Shown    object            // by the API
	Tokens   object            // of the claims, by key
	Secret   string            // of a credential
	EffectID string            // of a redriven key, from feature level 3
	KeptID   string            // the effect id of a released key, from feature level 4
	Lineage  any               // from 0.2.0
	Answers  map[string]answer // of the gateway and of exec
}

// live runs the release, stores something of every kind, and kills it. n1 is killed
// first, and lacks the later half.
func (s *site) live() *observed {
	program := s.release.onced(s.t)
	seen := &observed{Tokens: object{}}
	s.start(program, 1, 2, 3)
	s.makeNamespaces()
	s.makeRecords(seen)
	for n := 1; *save && n <= 3; n++ { // takes up to half a minute
		nodetest.Eventually(s.t, "the node has a snapshot", func() bool {
			return len(must(filepath.Glob(s.data(n)+"/snapshots/*[0-9]"))(s.t)) > 0
		})
	}

	s.cluster.Procs[0].Kill()
	s.call("POST", "sweep", `{}`) // waits for a leader
	seen.Answers = s.firstCalls(program)
	seen.Shown = s.read()
	seen.Lineage = s.call("GET", "cluster", "")["lineage"]

	if !s.release.migrate {
		run(s.t, program, "backup", "save", s.path("backup.onced"), "--endpoints", s.url(s.via), "--token-file", s.path("token"))
	}
	if s.release.exportsAudit() {
		s.write("audit.jsonl", s.exportAudit(program, "audit.cursor"))
	}
	if s.release.archives() {
		s.awaitArchive()
	}

	s.kill()
	seen.At = time.Now().UTC()
	return seen
}

// awaitArchive waits until a restore from the archive would have all that is decided now.
func (s *site) awaitArchive() {
	nodetest.Eventually(s.t, "the archive is up to date", func() bool {
		node := s.call("GET", "cluster", "")["nodes"].([]any)[s.via-1].(object)
		return node["archive"].(object)["lagMs"] == 0.0
	})
}

// check compares every record on each of the nodes, and then goes on using them.
func (s *site) check(program string, seen *observed, nodes ...int) {
	s.start(program, nodes...)
	for _, s.via = range nodes {
		s.compare(seen.Shown)
	}
	s.sameLineage(seen)
	s.useRecords(seen)
	s.retries(program, seen.Answers)
	if s.release.exportsAudit() {
		s.continueAuditExport(program)
	}
}

// Callers that were given the lineage would refuse a cluster with another.
func (s *site) sameLineage(seen *observed) {
	if got := s.call("GET", "cluster", "")["lineage"]; s.release.since("0.2.0") && (got == nil || got != seen.Lineage) {
		s.t.Errorf("the lineage was %v, and is %v", seen.Lineage, got)
	}
}

func (s *site) migrateIfNeeded() {
	if s.release.migrate {
		needMigrationSources(s.t)
		run(s.t, "../../scripts/migrate.sh", s.data(1), s.data(2), s.data(3))
	}
}

func (r release) fixture() string { return "testdata/" + r.commit + ".tar.gz" }

// takePorts waits until no other test uses the addresses of the release's fixture.
func (r release) takePorts(t *testing.T) {
	lock := nodetest.Address(r.port + 29)
	nodetest.Eventually(t, lock+" is free", func() bool {
		l, err := net.Listen("tcp", lock)
		if err == nil {
			t.Cleanup(func() { l.Close() })
		}
		return err == nil
	})
}

// unpack returns a copy of the fixture, with a clock that is set back to its day.
func (r release) unpack(t *testing.T) (*site, *observed) {
	r.takePorts(t)
	s := newSite(t, r, r.port)
	run(t, "tar", "-xzf", r.fixture(), "-C", s.dir)
	seen := new(observed)
	must(0, json.Unmarshal(must(os.ReadFile(s.path("observed.json")))(t), seen))(t)
	s.write("clock", fmt.Sprint(int64(time.Until(seen.At).Seconds())+2))
	return s, seen
}

// withClock returns today's program, built to read the clock of a deployment. Without it the
// records of a fixture would expire.
func withClock(t *testing.T) string {
	return filepath.Join(nodetest.Build(t, "chaos", "-tags=chaos", "./cmd/onced", "./cmd/onced-chaos"), "onced")
}

func TestKilledCluster(t *testing.T) {
	eachBuiltRelease(t, all, func(t *testing.T, r release) {
		port := nodetest.FreeBlock(t)
		if *save {
			r.takePorts(t)
			port = r.port
		}
		s := newSite(t, r, port).configure()
		seen := s.live()
		if *save {
			s.write("observed.json", string(must(json.MarshalIndent(seen, "", " "))(t)))
			run(t, "tar", "-czf", r.fixture(), "--owner=0", "--group=0", "-C", s.dir, ".")
		}
		s.migrateIfNeeded()
		s.check(nodetest.Onced(t), seen, 1, 2, 3)
	})
}

func TestStoredCluster(t *testing.T) {
	eachRelease(t, all, func(t *testing.T, r release) {
		program := withClock(t)
		s, seen := r.unpack(t)
		s.migrateIfNeeded()
		s.check(program, seen, 1, 2, 3)
	})
}

func TestStoredBackup(t *testing.T) {
	eachRelease(t, release.rolls, func(t *testing.T, r release) { r.restore(t, "backup.onced") })
}

func TestStoredArchiveOfACluster(t *testing.T) {
	eachRelease(t, release.archives, func(t *testing.T, r release) { r.restore(t, "archive") })
}

// restore makes n1 anew from a file or folder of the fixture, and compares every record.
func (r release) restore(t *testing.T, source string) {
	program := withClock(t)
	s, seen := r.unpack(t)
	must(0, os.RemoveAll(s.data(1)))(t)
	run(t, "env", "CHAOS_CLOCK_FILE="+s.path("clock"), program, "backup", "restore", s.path(source),
		"--config", s.path("n1.toml"), "--data-dir", s.data(1))
	s.start(program, 1)

	held := must(time.Parse(time.RFC3339, s.call("GET", "namespaces/pay", "")["heldSince"].(string)))(t)
	if held.Sub(seen.At) > 10*time.Minute {
		t.Fatalf("the restore ignored the clock file, so the fixture's records will expire: held since %v", held)
	}

	for path, shown := range seen.Shown { // a restore holds each namespace
		if strings.HasPrefix(path, "namespaces/") && !strings.Contains(path, "/records/") {
			seen.Shown[path] = object{"policy": shown.(object)["policy"]}
		}
	}
	if seen.EffectID != "" { // and ends all redrives
		seen.Shown[pay+"records/key-redriven"].(object)["redrivable"] = nil
	}
	s.compare(seen.Shown)
	s.sameLineage(seen)
	s.retries(program, seen.Answers)
}
