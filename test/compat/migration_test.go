package compat

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/lab/nodetest"
)

// digestFilesIn returns the digest of everything in dir but the locks.
func digestFilesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	must(0, fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil, d.Name() == "LOCK":
		case d.IsDir():
			files[path] = "folder"
		default:
			files[path] = fmt.Sprintf("%x", sha256.Sum256(must(os.ReadFile(filepath.Join(dir, path)))(t)))
		}
		return err
	}))(t)
	return files
}

// assertRefusedAndFilesUnchanged checks that a program fails with a message, and changes no file of the deployment.
func (d *deployment) assertRefusedAndFilesUnchanged(message string, start func() *nodetest.Process) {
	d.t.Helper()
	before := digestFilesIn(d.t, d.dir)
	if p := start(); p.WaitForExit() == 0 || !strings.Contains(p.Stderr.String(), message) {
		d.t.Errorf("exit code %d, want a refusal that says %q: %s", p.WaitForExit(), message, &p.Stderr)
	}
	if diff := cmp.Diff(before, digestFilesIn(d.t, d.dir)); diff != "" {
		d.t.Errorf("the refusal %q changed files:\n%s", message, diff)
	}
}

func TestUnmigratedDataIsRefusedAndLeftUnchanged(t *testing.T) {
	forEachRelease(t, release.needsMigration, func(t *testing.T, r release) {
		program := buildOncedWithClockFile(t)
		d, _ := r.unpackFixture(t)
		for n := 1; n <= 2; n++ { // both log stores
			d.assertRefusedAndFilesUnchanged("scripts/migrate.sh", func() *nodetest.Process { return d.launchNode(program, n) })
		}
		d.assertRefusedAndFilesUnchanged("scripts/migrate.sh", func() *nodetest.Process {
			return nodetest.StartProgram(t, program, "recover", "--data-dir", d.dataDir(1))
		})
	})
}

const migrateProgram = "../../bin/migrate/migrate"

// needMigrationSources ends the test unless Git has the releases that the migration is built from.
func needMigrationSources(t *testing.T) {
	nodetest.ReleasedSource(t, "e7d9c7e")
	nodetest.ReleasedSource(t, "946f7a5")
}

func TestMigrationKeepsAllRecordsOrRefuses(t *testing.T) {
	needMigrationSources(t)
	mustRun(t, "../../tools/migrate/build.sh")
	buildOncedWithClockFile(t)
	forEachRelease(t, release.needsMigration, func(t *testing.T, r release) {
		t.Run("refusals", r.testMigrationRefusals)
		t.Run("after a failed start of 946f7a5", r.testMigrationAfterFailedStart)
		t.Run("only bolt has all entries", func(t *testing.T) { r.testMigrationWithLostNode(t, 2, 3) })
		t.Run("only wal has all entries", func(t *testing.T) { r.testMigrationWithLostNode(t, 3, 2) })
		t.Run("killed", r.testKilledMigration)
	})
}

func (d *deployment) assertMigrationRefused(message string, args ...string) {
	d.t.Helper()
	d.assertRefusedAndFilesUnchanged(message, func() *nodetest.Process { return nodetest.StartProgram(d.t, migrateProgram, args...) })
}

func (r release) testMigrationRefusals(t *testing.T) {
	d, _ := r.unpackFixture(t)
	n1, n2, n3 := d.dataDir(1), d.dataDir(2), d.dataDir(3)
	d.assertMigrationRefused("n3 is missing", n1, n2)
	d.assertMigrationRefused("named twice", n1, n2, n2+"/")
	d.assertMigrationRefused("not the data directory", n1, n2, d.path("n4"))

	unlock := must(storage.Lock(n3))(t)
	d.assertMigrationRefused("in use", n1, n2, n3)
	must(0, unlock())(t)

	node := must(net.Listen("tcp", d.peerAddress(3)))(t)
	d.assertMigrationRefused("n3 still answers", n1, n2, "--lost", "n3")
	node.Close()

	must(0, os.RemoveAll(n2+"/wal"))(t)
	d.assertMigrationRefused(n2+" cannot be read", n1, n2, n3)
}

// 946f7a5 makes its folders in old data before it refuses to start.
func (r release) testMigrationAfterFailedStart(t *testing.T) {
	program := release{commit: "946f7a5"}.buildOnced(t)
	d, seen := r.unpackFixture(t)
	for n := 1; n <= 3; n++ {
		nodetest.StartProgram(t, program, "server", "--node-id", fmt.Sprint("n", n), "--data-dir", d.dataDir(n),
			"--http-addr", nodetest.Address(d.port), "--peer-addr", d.peerAddress(n)).WaitForExit()
		must(os.Stat(d.dataDir(n) + "/log"))(t)
	}
	d.assertRefusedAndFilesUnchanged("scripts/migrate.sh", func() *nodetest.Process { return d.launchNode(buildOncedWithClockFile(t), 1) })
	mustRun(t, migrateProgram, d.dataDir(1), d.dataDir(2), d.dataDir(3))
	d.startAndVerifyData(buildOncedWithClockFile(t), seen, 1, 2, 3)
	d.killNodes()
	d.assertMigrationRefused("a node has run on it", d.dataDir(1), d.dataDir(2), d.dataDir(3))
}

func (r release) testMigrationWithLostNode(t *testing.T, gone, left int) {
	d, seen := r.unpackFixture(t)
	id := fmt.Sprint("n", gone)
	mustRun(t, migrateProgram, d.dataDir(1), d.dataDir(left), "--lost", id)
	d.assertMigrationRefused("not part of that run", d.dataDir(1), d.dataDir(2), d.dataDir(3))
	d.startAndAwaitNodes(buildOncedWithClockFile(t), 1, left)
	must(0, os.RemoveAll(d.dataDir(gone)))(t)
	invitation := d.mustCall("POST", "cluster/nodes", fmt.Sprintf(`{"id":%q,"peerAddress":%q}`, id, d.peerAddress(gone)))
	d.launchNode(buildOncedWithClockFile(t), gone, "--join", invitation["joinToken"].(string))
	d.awaitAndSelectNode(gone)
	d.assertDataUnchanged(seen.Shown)
	d.assertRecordsUsable(seen)
}

// The program prints a line at each step. It is killed at each, and then repeated.
func (r release) testKilledMigration(t *testing.T) {
	states := map[string]bool{}
	for lines, more := 2, true; more; lines++ {
		more = false
		t.Run(fmt.Sprint(lines), func(t *testing.T) {
			d, seen := r.unpackFixture(t)
			old := digestFilesIn(t, d.dataDir(2))
			cmd := exec.Command(migrateProgram, d.dataDir(1), d.dataDir(2), d.dataDir(3))
			cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			out := bufio.NewScanner(must(cmd.StdoutPipe())(t))
			must(0, cmd.Start())(t)
			for range lines {
				more = out.Scan() && !strings.HasPrefix(out.Text(), "Upgrade")
			}
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()

			mustRun(t, migrateProgram, d.dataDir(3), d.dataDir(2), d.dataDir(1))
			kept := digestFilesIn(t, d.dataDir(2)+"/before-migration")
			delete(kept, "migration.json")
			if diff := cmp.Diff(old, kept); diff != "" {
				t.Errorf("the old files have changed:\n%s", diff)
			}
			for n := 1; n <= 3; n++ {
				state := sha256.New()
				must(0, reseed.Seeder{DataDir: d.dataDir(n), Logger: slog.New(slog.DiscardHandler)}.Backup(state))(t)
				states[string(state.Sum(nil))] = true
			}
			if !more {
				d.startAndVerifyData(buildOncedWithClockFile(t), seen, 1, 2, 3)
			}
		})
	}
	if len(states) != 1 {
		t.Errorf("the killed and repeated migrations made %d different states, want 1", len(states))
	}
}
