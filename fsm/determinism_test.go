package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // TZ must work on hosts without zone files
)

const (
	replayFileEnv = "ONCED_TEST_REPLAY" // names a log that this process must replay
	replayZoneEnv = "ONCED_TEST_ZONE"   // the zone that TZ should have set
)

// Other processes, with other numbers of processors, time zones, languages and
// garbage collection settings, must get the same hash and the same snapshot at
// every index. The log has every op in it, accepted and refused.
func TestLogGivesTheSameStateInAnotherProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	log, _ := generateAndApplyRandomLog(t, 2, 2000, 6)
	var b []byte
	for _, e := range log {
		entry := mustEncodeEntry(t, e)
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(entry))), entry...)
	}
	file := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}

	var here strings.Builder
	replayLogAndPrintHashes(t, &here, file)
	if n := strings.Count(here.String(), "\n"); n != len(log) {
		t.Fatalf("the replay printed %d lines, want one for each of %d entries", n, len(log))
	}

	for _, env := range [][]string{
		{"GOMAXPROCS=1", "TZ=Asia/Kathmandu", replayZoneEnv + "=Asia/Kathmandu", "LC_ALL=tr_TR.UTF-8", "GOGC=5"},
		{"GOMAXPROCS=7", "TZ=America/St_Johns", replayZoneEnv + "=America/St_Johns", "LC_ALL=C", "GOGC=off", "GODEBUG=randautoseed=0"},
	} {
		cmd := exec.Command(os.Args[0], "-test.run=^TestHelperProcessReplaysALog$")
		cmd.Env = append(os.Environ(), append(env, replayFileEnv+"="+file)...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("replay in a process with %v failed: %v\n%s", env, err, out)
		}

		there := strings.SplitAfter(string(out), "\n")
		for i, want := range strings.SplitAfter(strings.TrimSuffix(here.String(), "\n"), "\n") {
			if i >= len(there) || strings.TrimSpace(there[i]) != strings.TrimSpace(want) {
				t.Fatalf("a process with %v has another state at index %d; want the first line, got the second:\n%s%s",
					env, i+1, want, strings.Join(there[i:min(i+1, len(there))], ""))
			}
		}
	}
}

// TestHelperProcessReplaysALog is the other process of the test above.
func TestHelperProcessReplaysALog(t *testing.T) {
	file := os.Getenv(replayFileEnv)
	if file == "" {
		t.Skip("no log to replay")
	}
	if zone := os.Getenv(replayZoneEnv); time.Local.String() != zone {
		t.Fatalf("TZ=%s gave the zone %s, want %s", os.Getenv("TZ"), time.Local, zone)
	}
	if n := fmt.Sprint(runtime.GOMAXPROCS(0)); n != os.Getenv("GOMAXPROCS") {
		t.Fatalf("GOMAXPROCS = %s, want %s", n, os.Getenv("GOMAXPROCS"))
	}
	replayLogAndPrintHashes(t, os.Stdout, file)
}

// replayLogAndPrintHashes writes one line for each index: the results, the hash and the digest of
// the snapshot.
func replayLogAndPrintHashes(t *testing.T, w io.Writer, file string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	m := New(NewMemory())
	for len(b) > 0 {
		n := 4 + binary.BigEndian.Uint32(b)
		e, err := DecodeEntry(b[4:n])
		if err != nil {
			t.Fatal(err)
		}
		b = b[n:]
		results := sha256.New()
		for _, res := range m.Apply(m.Index()+1, e) {
			fmt.Fprintln(results, res.Code, res.Outcome, res.Detail, res.Changed, res.Resumed, res.RetryAfter, res.LeaseRemaining,
				res.Removed, res.More)
			if res.Record != nil {
				results.Write(appendRecordHashInput(nil, res.Record))
			}
			if res.Namespace != nil {
				results.Write(appendNamespaceHashInput(nil, res.Namespace))
			}
		}
		fmt.Fprintf(w, "%d %x %016x %x\n", m.Index(), results.Sum(nil)[:8], m.StateHash(), sha256.Sum256(snapshotOf(t, m)))
	}
}
