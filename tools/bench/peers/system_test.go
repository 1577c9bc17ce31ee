package peers

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/setup"
)

// TestSystems starts each installed system and runs each of its workloads for a moment,
// with few clients. It checks the results, not the speed.
func TestSystems(t *testing.T) {
	if testing.Short() {
		t.Skip("starts servers")
	}

	bin := filepath.Join(t.TempDir(), "onced")
	if out, err := exec.Command("go", "-C", "../../..", "build", "-o", bin, "./cmd/onced").CombinedOutput(); err != nil {
		t.Fatalf("building onced: %v\n%s", err, out)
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
		if name == nameDiom {
			continue // no package has its server
		}
		t.Run(name, func(t *testing.T) {
			systems := newSystems(root, binaries{onced: bin, etcd: needs[nameEtcd], valkey: needs[nameValkey]}, nil)
			for _, name := range slices.Compact([]string{storeOf(name), name}) {
				if _, err := exec.LookPath(cmp.Or(needs[name], bin)); err != nil {
					t.Skipf("%s is not installed: %v", name, err)
				}
				dir := makeServerDir(t)
				t.Cleanup(systems[name].stop)
				if err := systems[name].start(t.Context(), dir); err != nil {
					t.Fatal(err)
				}
			}

			s := systems[name]
			if f := s.info(); f.Version == "" || strings.Contains(f.Version, " ") {
				t.Errorf("version of the system = %q, want a single word", f.Version)
			}

			done := map[row]bool{}
			for _, step := range peersPlan {
				for _, turn := range step.turnsOf([]string{name}, 0) {
					r := row{name, turn.work, min(4, step.clients)}
					if done[r] {
						continue
					}
					done[r] = true
					f, err := measureBriefly(t, s, systems[storeOf(name)], r)
					if err != nil || len(f.Errors) > 0 {
						t.Errorf("measuring %q: error = %v, failed calls = %v, want none", turn.work, err, f.Errors)
					}
				}
			}
		})
	}
}

// makeServerDir returns a directory that PostgreSQL's user can also access.
func makeServerDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for at := dir; at != os.TempDir() && at != "/"; at = filepath.Dir(at) {
		_ = os.Chmod(at, 0o755)
	}
	return dir
}

func TestWhatIsLaunchedIsEnded(t *testing.T) {
	p, err := startProcess(t.TempDir(), "deaf", nil, "sh", "-c", "echo started; sleep 1000 & wait")
	if err != nil {
		t.Fatal(err)
	}
	if err := awaitReady(t.Context(), "deaf", []*localcluster.Process{p}, func(context.Context) error {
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
		t.Errorf("Ended after SIGTERM = %v, want an error with the output of the process", err)
	}
	_ = syscall.Kill(-p.Pid(), syscall.SIGKILL) // its sleep is in the same group
}

// TestMain serves the child that the part floor starts.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, EchoCommand) {
		log.Fatal(ServeEcho())
	}
	m.Run()
}

func TestAMeterAddsUpItsTurns(t *testing.T) {
	m := &rowMeter{disk: &host.Device{}}
	for range 2 {
		m.calls.add(callStats{Seconds: 1, CPUSeconds: 0.25, AllocatedBytes: 500, LatenciesMs: make([]float64, 50)})
		m.used.addGrowth(machineCounters{10 * time.Second, 3 * time.Second, 7 * time.Second, 100}, machineCounters{11 * time.Second, 3500 * time.Millisecond, 8500 * time.Millisecond, 125})
	}
	want := measurement{OpsPerSecond: 50, ServerCPU: 10000, ClientCPU: 5000, ClientBytes: 10, Flushes: 0.5, OtherCPU: 0.375}
	if got := m.result(2); !reflect.DeepEqual(got, want) {
		t.Errorf("result of two turns = %+v, want %+v", got, want)
	}
}

func TestFreshKeys(t *testing.T) {
	seen := map[string]bool{}
	for range 1000 {
		k := freshKey()
		if len(k) != keyBytes || seen[k] || seen[claimValue(k)] {
			t.Fatalf("fresh key %q has %d bytes, want %d and a key and claim not seen before", k, len(k), keyBytes)
		}
		seen[k], seen[claimValue(k)] = true, true
	}
	if response := strconv.Quote(responseTo(freshKey())); len(response) != valueBytes {
		t.Errorf("a response has %d bytes as JSON, want %d", len(response), valueBytes)
	}
}

func TestTurns(t *testing.T) {
	s := planStep{"", 1, []systemWork{{"a", guard}, {"b", guard}, {"c", guard}}}
	for round, want := range []string{"a c", "c a", "a c"} {
		var got []string
		for _, x := range s.turnsOf([]string{"c", "a"}, round) {
			got = append(got, x.system)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("order of the systems in round %d = %v, want [%s]", round, got, want)
		}
	}
	if s.turnsOf([]string{"d"}, 1) != nil {
		t.Error("a system that is not in the step got a turn, want none")
	}
}

const benchmarkPage = "README.md"

func TestAnOldPeerIsRefused(t *testing.T) {
	for etcdRelease, accepted := range map[string]bool{"3.4.23": false, "3.6.16": false, "unknown": false, "3.7.1": true, "3.10.0": true, "4.0.0-rc.1": true} {
		b := binaries{etcd: filepath.Join(t.TempDir(), "etcd")}
		if err := os.WriteFile(b.etcd, []byte("#!/bin/sh\necho etcd Version: "+etcdRelease+"\necho Git SHA: 1\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := b.findPeers([]string{nameOnced, nameEtcdTLS}); accepted != (err == nil) || err != nil && !strings.Contains(err.Error(), etcdRelease) {
			t.Errorf("etcd %s: error = %v, want accepted = %t; a refusal must name the version", etcdRelease, err, accepted)
		}
	}
	if err := new(binaries).findPeers([]string{nameReplicas}); err == nil || !strings.Contains(err.Error(), "--valkey") {
		t.Errorf("finding peers without Valkey: error = %v, want one that mentions --valkey", err)
	}
}

func TestADiomWithoutAKnownCommitIsRefused(t *testing.T) {
	for _, bin := range []string{"missing", "../../../scripts/bench.sh"} {
		if err := (&binaries{diom: bin}).findPeers([]string{nameDiom}); err == nil || !strings.Contains(err.Error(), "--diom") {
			t.Errorf("finding Diom at %s: error = %v, want one that mentions --diom", bin, err)
		}
	}
}

func TestAPartThatFailsDoesNotStopTheOthers(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page.md")
	text, err := os.ReadFile(benchmarkPage)
	if err := cmp.Or(err, os.WriteFile(page, text, 0o644)); err != nil {
		t.Fatal(err)
	}
	o := setup.Options{Onced: "missing", Systems: []string{nameOnced}, Rounds: 1, For: time.Second, Document: page, JSON: page + ".json", Dir: t.TempDir()}
	if err := Run(t.Context(), o, []string{"guard", "floor"}); err == nil || !strings.Contains(err.Error(), "the part guard failed") {
		t.Errorf("run without a binary of onced: error = %v, want one that says that the part guard failed", err)
	}
	if after, _ := os.ReadFile(page); string(after) == string(text) {
		t.Error("the page is unchanged after the part guard failed, want the table of the part floor")
	}
}
