package peers

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestEachSystemRunsItsWorkloadsWithoutErrors starts each installed system and runs each of its workloads for a moment,
// with few clients. It checks the results, not the speed.
func TestEachSystemRunsItsWorkloadsWithoutErrors(t *testing.T) {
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
		namePostgres: filepath.Join(postgresDir, "postgres"), nameNginx: nginxBin(),
		namePython: "python3", nameTypeScript: "node",
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}

	names := systemNames
	if os.Getenv("ONCED_LONG") == "" {
		names = names[:slices.Index(names, namePythonPowertools)]
	}
	for _, name := range names {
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

func TestFreshKeysAreUniqueAndOfFixedSize(t *testing.T) {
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
