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

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/lab/nodetest"
)

// contents returns the digest of everything in dir but the locks.
func contents(t *testing.T, dir string) map[string]string {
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

// refuses checks that a program fails with a message, and changes no file of the deployment.
func (s *site) refuses(message string, start func() *nodetest.Process) {
	s.t.Helper()
	before := contents(s.t, s.dir)
	if p := start(); p.Exit() == 0 || !strings.Contains(p.Stderr.String(), message) {
		s.t.Errorf("exit code %d, want a refusal that says %q: %s", p.Exit(), message, &p.Stderr)
	}
	if diff := cmp.Diff(before, contents(s.t, s.dir)); diff != "" {
		s.t.Errorf("the refusal %q changed files:\n%s", message, diff)
	}
}

func TestOldDataIsRecognised(t *testing.T) {
	eachRelease(t, release.migrates, func(t *testing.T, r release) {
		program := withClock(t)
		s, _ := r.unpack(t)
		for n := 1; n <= 2; n++ { // both log stores
			s.refuses("scripts/migrate.sh", func() *nodetest.Process { return s.launch(program, n) })
		}
		s.refuses("scripts/migrate.sh", func() *nodetest.Process {
			return nodetest.StartProgram(t, program, "recover", "--data-dir", s.data(1))
		})
	})
}

const migrate = "../../bin/migrate/migrate"

// needMigrationSources ends the test unless Git has the releases that the migration is built from.
func needMigrationSources(t *testing.T) {
	nodetest.ReleasedSource(t, "e7d9c7e")
	nodetest.ReleasedSource(t, "946f7a5")
}

func TestMigration(t *testing.T) {
	needMigrationSources(t)
	run(t, "../../tools/migrate/build.sh")
	withClock(t)
	eachRelease(t, release.migrates, func(t *testing.T, r release) {
		t.Run("refusals", r.testRefusals)
		t.Run("after a failed start of 946f7a5", r.testAfterATry)
		t.Run("only bolt has all entries", func(t *testing.T) { r.testLost(t, 2, 3) })
		t.Run("only wal has all entries", func(t *testing.T) { r.testLost(t, 3, 2) })
		t.Run("killed", r.testKills)
	})
}

func (s *site) refusesToMigrate(message string, args ...string) {
	s.t.Helper()
	s.refuses(message, func() *nodetest.Process { return nodetest.StartProgram(s.t, migrate, args...) })
}

func (r release) testRefusals(t *testing.T) {
	s, _ := r.unpack(t)
	n1, n2, n3 := s.data(1), s.data(2), s.data(3)
	s.refusesToMigrate("n3 is missing", n1, n2)
	s.refusesToMigrate("named twice", n1, n2, n2+"/")
	s.refusesToMigrate("not the data directory", n1, n2, s.path("n4"))

	unlock := must(storage.Lock(n3))(t)
	s.refusesToMigrate("in use", n1, n2, n3)
	must(0, unlock())(t)

	node := must(net.Listen("tcp", s.peer(3)))(t)
	s.refusesToMigrate("n3 still answers", n1, n2, "--lost", "n3")
	node.Close()

	must(0, os.RemoveAll(n2+"/wal"))(t)
	s.refusesToMigrate(n2+" cannot be read", n1, n2, n3)
}

// 946f7a5 makes its folders in old data before it refuses to start.
func (r release) testAfterATry(t *testing.T) {
	program := release{commit: "946f7a5"}.onced(t)
	s, seen := r.unpack(t)
	for n := 1; n <= 3; n++ {
		nodetest.StartProgram(t, program, "server", "--node-id", fmt.Sprint("n", n), "--data-dir", s.data(n),
			"--http-addr", nodetest.Address(s.port), "--peer-addr", s.peer(n)).Exit()
		must(os.Stat(s.data(n) + "/log"))(t)
	}
	s.refuses("scripts/migrate.sh", func() *nodetest.Process { return s.launch(withClock(t), 1) })
	run(t, migrate, s.data(1), s.data(2), s.data(3))
	s.check(withClock(t), seen, 1, 2, 3)
	s.kill()
	s.refusesToMigrate("a node has run on it", s.data(1), s.data(2), s.data(3))
}

func (r release) testLost(t *testing.T, gone, left int) {
	s, seen := r.unpack(t)
	id := fmt.Sprint("n", gone)
	run(t, migrate, s.data(1), s.data(left), "--lost", id)
	s.refusesToMigrate("not part of that run", s.data(1), s.data(2), s.data(3))
	s.start(withClock(t), 1, left)
	must(0, os.RemoveAll(s.data(gone)))(t)
	invitation := s.call("POST", "cluster/nodes", fmt.Sprintf(`{"id":%q,"peerAddress":%q}`, id, s.peer(gone)))
	s.launch(withClock(t), gone, "--join", invitation["joinToken"].(string))
	s.await(gone)
	s.compare(seen.Shown)
	s.useRecords(seen)
}

// The program prints a line at each step. It is killed at each, and then repeated.
func (r release) testKills(t *testing.T) {
	states := map[string]bool{}
	for lines, more := 2, true; more; lines++ {
		more = false
		t.Run(fmt.Sprint(lines), func(t *testing.T) {
			s, seen := r.unpack(t)
			old := contents(t, s.data(2))
			cmd := exec.Command(migrate, s.data(1), s.data(2), s.data(3))
			cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			out := bufio.NewScanner(must(cmd.StdoutPipe())(t))
			must(0, cmd.Start())(t)
			for range lines {
				more = out.Scan() && !strings.HasPrefix(out.Text(), "Upgrade")
			}
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()

			run(t, migrate, s.data(3), s.data(2), s.data(1))
			kept := contents(t, s.data(2)+"/before-migration")
			delete(kept, "migration.json")
			if diff := cmp.Diff(old, kept); diff != "" {
				t.Errorf("the old files have changed:\n%s", diff)
			}
			for n := 1; n <= 3; n++ {
				state := sha256.New()
				must(0, cluster.Reseed{DataDir: s.data(n), Logger: slog.New(slog.DiscardHandler)}.Backup(state))(t)
				states[string(state.Sum(nil))] = true
			}
			if !more {
				s.check(withClock(t), seen, 1, 2, 3)
			}
		})
	}
	if len(states) != 1 {
		t.Errorf("the killed and repeated migrations made %d different states, want 1", len(states))
	}
}
