package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/docblock"
	"github.com/onced/onced/internal/localcluster"
)

// TestSystems starts each installed system and runs each of its workloads for a moment,
// with few clients. It checks the results, not the speed.
func TestSystems(t *testing.T) {
	if testing.Short() {
		t.Skip("starts servers")
	}
	bin := filepath.Join(t.TempDir(), "onced")
	if out, err := exec.Command("go", "-C", "../../..", "build", "-o", bin, "./cmd/onced").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	postgresDir, _ := postgresBin()
	needs := map[string]string{
		nameEtcd: "etcd", nameEtcdTLS: "etcd", nameValkey: "valkey-server", nameReplicas: "valkey-server",
		namePostgres: filepath.Join(postgresDir, "postgres"), nameNginx: nginxBin(), namePython: "python3", nameTypeScript: "node", nameJava: "mvn",
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	names := systemNames
	if os.Getenv("ONCED_LONG") == "" {
		names = names[:slices.Index(names, nameJava)]
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			systems := newSystems(root, binaries{bin, needs[nameEtcd], needs[nameValkey]}, nil)
			for _, name := range slices.Compact([]string{storeOf(name), name}) {
				if _, err := exec.LookPath(cmp.Or(needs[name], bin)); err != nil {
					t.Skipf("%s is not installed: %v", name, err)
				}
				dir := serverDir(t)
				t.Cleanup(systems[name].end)
				if err := systems[name].begin(t.Context(), dir); err != nil {
					t.Fatal(err)
				}
			}
			s := systems[name]
			if f := s.facts(); f.Version == "" || strings.Contains(f.Version, " ") {
				t.Errorf("version %q", f.Version)
			}
			done := map[row]bool{}
			for _, step := range plan {
				for _, turn := range step.turnsOf([]string{name}, 0) {
					r := row{name, turn.work, min(4, step.clients)}
					if done[r] {
						continue
					}
					done[r] = true
					f, err := measure(t.Context(), s, r.work, r.clients, timing{measured: 200 * time.Millisecond}, nil, 1)
					if err != nil || len(f.Errors) > 0 {
						t.Errorf("%s: %v, %v", turn.work, err, f.Errors)
					}
				}
			}
		})
	}
}

// serverDir returns a directory that PostgreSQL's user can also access.
func serverDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for at := dir; at != os.TempDir() && at != "/"; at = filepath.Dir(at) {
		_ = os.Chmod(at, 0o755)
	}
	return dir
}

func TestWhatIsLaunchedIsEnded(t *testing.T) {
	p, err := launch(t.TempDir(), "deaf", nil, "sh", "-c", "echo started; sleep 1000 & wait")
	if err != nil {
		t.Fatal(err)
	}
	if err := await(t.Context(), "deaf", []*localcluster.Process{p}, func(context.Context) error {
		if said, err := os.ReadFile(p.Log); err != nil || len(said) == 0 {
			return fmt.Errorf("silent: %v", err)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := p.Ended(); err != nil {
		t.Fatal(err)
	}
	localcluster.Stop(syscall.SIGTERM, p)
	if err := p.Ended(); err == nil || !strings.Contains(err.Error(), "started") {
		t.Errorf("it runs, or does not tell what it said: %v", err)
	}
	_ = syscall.Kill(-p.Pid(), syscall.SIGKILL) // its sleep is in the same group
}

// TestMain serves the child that the part floor starts.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "echo-server") {
		main()
		return
	}
	m.Run()
}

func TestTreeCPU(t *testing.T) {
	before, err := treeCPU([]int{os.Getpid()})
	if err != nil {
		t.Fatal(err)
	}
	// A reaped child also counts.
	if err := exec.Command("sh", "-c", "i=0; while [ $i -lt 60000 ]; do i=$((i+1)); done").Run(); err != nil {
		t.Fatal(err)
	}
	after, err := treeCPU([]int{os.Getpid()})
	if err != nil || after <= before {
		t.Errorf("%v, then %v: %v", before, after, err)
	}
	if _, err := treeCPU([]int{-1}); err == nil {
		t.Error("a process that is not there has a time")
	}
}

// TestTreeCPUNeverFalls reads the times while children end and are reaped. Each must
// count once, before and after.
func TestTreeCPUNeverFalls(t *testing.T) {
	const child = "i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done"
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 40 {
			_ = exec.Command("sh", "-c", child).Run()
		}
	}()
	last := time.Duration(0)
	for {
		now, err := treeCPU([]int{os.Getpid()})
		if err != nil || now < last {
			t.Fatalf("%v after %v: %v", now, last, err)
		}
		last = now
		select {
		case <-done:
			return
		default:
		}
	}
}

func TestMeter(t *testing.T) {
	m := &meter{disk: &device{}, samples: []sample{
		{at: time.Unix(10, 0), server: 3 * time.Second, busy: 7 * time.Second, flushes: 100},
		{at: time.Unix(12, 0), server: 4 * time.Second, busy: 10 * time.Second, flushes: 150},
	}}
	f := figure{ClientCPU: 5000}
	if err := m.fill(&f, 100, 2); err != nil || f.ServerCPU != 10000 || f.Flushes != 0.5 || f.OtherCPU != 0.375 {
		t.Errorf("%+v, %v", f, err)
	}
	m.samples[1].server = 0
	if err := m.fill(&f, 100, 2); err == nil {
		t.Error("a time that fell is taken")
	}
}

func TestParseStat(t *testing.T) {
	line := "42 (a) b (c)) S 7 1 1 0 -1 4194560 1 2 3 4 10 20 30 40 20 0 1 0 100 1 1"
	if got, err := parseStat([]byte(line)); err != nil || got != (stat{42, 7, 30, 70}) {
		t.Errorf("%+v, %v", got, err)
	}
	for _, bad := range []string{"", "42", "42 (x", "42 (x) S 7"} {
		if _, err := parseStat([]byte(bad)); err == nil {
			t.Errorf("%q is read", bad)
		}
	}
}

func TestFlushesIn(t *testing.T) {
	const stats = " 7 0 loop0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n 254 0 vda 58642 8247 2410186 11887 9057 15031 1916568 6885 0 5800 18988 1726 0 419976 168 1362 46\n 8 0 old 1 2 3\n"
	if n, err := flushesIn(stats, "vda"); err != nil || n != 1362 {
		t.Errorf("%d, %v", n, err)
	}
	for _, name := range []string{"old", "vdb"} {
		if _, err := flushesIn(stats, name); err == nil {
			t.Errorf("%s has flushes", name)
		}
	}
}

func TestMemoryIsNoDisk(t *testing.T) {
	if _, err := nameFileSystem("/x", 0x01021994); err == nil || !strings.Contains(err.Error(), "TMPDIR") {
		t.Errorf("tmpfs: %v", err)
	}
	for magic, want := range map[int64]string{0xEF53: "ext4", 1: "file system 0x1"} {
		if got, err := nameFileSystem("/x", magic); err != nil || got != want {
			t.Errorf("%#x: %q, %v", magic, got, err)
		}
	}
}

func TestBusyIn(t *testing.T) {
	// user nice system idle iowait irq softirq steal
	if got, err := busyIn("cpu  100 10 50 9999 9999 5 35 77 0 0\ncpu0 1\n"); err != nil || got != 2*time.Second {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := busyIn("intr 1"); err == nil {
		t.Error("a line of another kind is read")
	}
}

func TestFreshKeys(t *testing.T) {
	seen := map[string]bool{}
	for range 1000 {
		k := freshKey()
		if len(k) != keyBytes || seen[k] || seen[claim(k)] {
			t.Fatalf("%q has %d bytes, or was given before", k, len(k))
		}
		seen[k], seen[claim(k)] = true, true
	}
	if response := strconv.Quote(responseTo(freshKey())); len(response) != valueBytes {
		t.Errorf("a response has %d bytes", len(response))
	}
}

func TestTurns(t *testing.T) {
	s := step{"", 1, []turn{{"a", guard}, {"b", guard}, {"c", guard}}}
	for round, want := range []string{"a c", "c a", "a c"} {
		var got []string
		for _, x := range s.turnsOf([]string{"c", "a"}, round) {
			got = append(got, x.system)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("round %d: %v", round, got)
		}
	}
	if s.turnsOf([]string{"d"}, 1) != nil {
		t.Error("a system that takes no part has a turn")
	}
}

func TestShort(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.0123: "0.0123", 0.25: "0.25", 1.5: "1.5", 12.34: "12.3", 123.4: "123", 1234567: "1,234,567", -1234: "-1,234", 999.6: "1,000"} {
		if got := short(v); got != want {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
}

const benchmarks = "../../../docs/BENCHMARKS.md"

// TestTheTablesAreTheCommands fails if a table in the document was changed by hand, or
// is missing.
func TestTheTablesAreTheCommands(t *testing.T) {
	names, err := docblock.Bench.Check(benchmarks)
	if err != nil {
		t.Error(err)
	}
	if targets, err := docblock.Bench.Check("TARGETS.md"); err != nil || !slices.Contains(targets, "targets") {
		t.Errorf("TARGETS.md has the blocks %v: %v", targets, err)
	}
	for _, b := range append(wholeReport().blocks(), tables{name: partSize}, tables{name: partSteady}) {
		if !slices.Contains(names, b.name) {
			t.Errorf("no place for %s", b.name)
		}
	}
}

func TestAnOldPeerIsRefused(t *testing.T) {
	for said, accepted := range map[string]bool{"3.4.23": false, "3.6.16": false, "unknown": false, "3.7.1": true, "3.10.0": true, "4.0.0-rc.1": true} {
		b := binaries{etcd: filepath.Join(t.TempDir(), "etcd")}
		if err := os.WriteFile(b.etcd, []byte("#!/bin/sh\necho etcd Version: "+said+"\necho Git SHA: 1\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := b.findPeers([]string{nameOnced, nameEtcdTLS}); accepted != (err == nil) || err != nil && !strings.Contains(err.Error(), said) {
			t.Errorf("%s: %v", said, err)
		}
	}
	if err := new(binaries).findPeers([]string{nameReplicas}); err == nil || !strings.Contains(err.Error(), "--valkey") {
		t.Errorf("without Valkey: %v", err)
	}
}

func TestAPartThatFailsDoesNotStopTheOthers(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page.md")
	text, err := os.ReadFile(benchmarks)
	if err := cmp.Or(err, os.WriteFile(page, text, 0o644)); err != nil {
		t.Fatal(err)
	}
	if _, err := fileSystem(os.TempDir()); err != nil {
		t.Skip(err)
	}
	o, err := parse("peers", []string{"--onced", "missing", "--only", "guard,floor", "--systems", nameOnced, "--rounds", "1", "--document", page, "-o", page + ".json"})
	if err != nil {
		t.Fatal(err)
	}
	o.floorFor = 200 * time.Millisecond
	if err := compare(t.Context(), o); err == nil || !strings.Contains(err.Error(), "the part guard failed") {
		t.Errorf("%v", err)
	}
	if after, _ := os.ReadFile(page); string(after) == string(text) {
		t.Error("the part after it was not written")
	}
}
