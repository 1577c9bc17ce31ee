package chaos

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// effectTestByFault names, for every fault, the test that shows its effect. Those that end in LoseNothing inject
// it into a cluster. The others check only its mechanism, and the runs of scripts/chaos.sh inject it.
var effectTestByFault = map[string]string{
	"kill":            "TestAKilledProcessIsGone",
	"kill-all":        "TestAKilledProcessIsGone",
	"restart":         "TestRestartsAndAWipeTakeEffectAndLoseNothing",
	"rolling":         "TestRestartsAndAWipeTakeEffectAndLoseNothing",
	"stop-all":        "TestRestartsAndAWipeTakeEffectAndLoseNothing",
	"pause":           "TestSIGSTOPPausesAProcessUntilSIGCONT",
	"throttle":        "TestSIGSTOPPausesAProcessUntilSIGCONT",
	"oversleep":       "TestSIGSTOPPausesAProcessUntilSIGCONT",
	"isolate":         "TestOneWayCutHoldsDataUntilHealed",
	"oneway":          "TestOneWayCutHoldsDataUntilHealed",
	"split":           "TestOneWayCutHoldsDataUntilHealed",
	"flap":            "TestOneWayCutHoldsDataUntilHealed",
	"delay":           "TestADelayedLinkIsLate",
	"reset":           "TestAResetEndsConnections",
	"far":             "TestOnlyTheLinksOfTheFarNodeAreLonger",
	"loss":            "TestNetnsNetworkCutsLinksAndDropsPackets",
	"linkdown":        "TestNetnsNetworkCutsLinksAndDropsPackets",
	"linkflap":        "TestNetnsNetworkCutsLinksAndDropsPackets",
	"powercut":        "TestPowerCutLosesOnlyUnsyncedData",
	"powercut-two":    "TestPowerCutLosesOnlyUnsyncedData",
	"powercut-all":    "TestPowerCutLosesOnlyUnsyncedData",
	"diskfull":        "TestFullDiskRefusesWrites",
	"diskhang":        "TestFrozenDiskBlocksWritesUntilThawed",
	"diskreadonly":    "TestReadOnlyDiskRefusesWritesUntilRepaired",
	"syncfails":       "TestStraceMakesSyncsFailOrSlow",
	"syncslow":        "TestStraceMakesSyncsFailOrSlow",
	"synclies":        "TestSkippedSyncLosesDataInAPowerCut",
	"bitflip":         "TestBitFlipsAndTruncationChangeTheFile",
	"truncate":        "TestBitFlipsAndTruncationChangeTheFile",
	"wipe":            "TestRestartsAndAWipeTakeEffectAndLoseNothing",
	"fds":             "TestDescriptorLimitMakesOpenFail",
	"cpu":             "TestCPULimitThrottlesProcess",
	"memory":          "TestProcessHitsCgroupMemoryLimit",
	"join":            "TestOperatorFaultsTakeEffectAndLoseNothing",
	"joinkill":        "TestOperatorFaultsTakeEffectAndLoseNothing",
	"removeleader":    "TestOperatorFaultsTakeEffectAndLoseNothing",
	"olddata":         "TestOperatorFaultsTakeEffectAndLoseNothing",
	"renew":           "TestOperatorFaultsTakeEffectAndLoseNothing",
	"encrypt":         "TestEncryptionFaultsTakeEffectAndLoseNothing",
	"keyless":         "TestEncryptionFaultsTakeEffectAndLoseNothing",
	"commands-dead":   "TestCommandFaultsTakeEffectAndLoseNothing",
	"commands-paused": "TestCommandFaultsTakeEffectAndLoseNothing",
	"commands-behind": "TestCommandFaultsTakeEffectAndLoseNothing",
	"commands-full":   "TestFullDiskRefusesWrites",
	"archivehangs":    "TestS3ProxyFailsHangsOrCutsRequests",
	"archivefails":    "TestS3ProxyFailsHangsOrCutsRequests",
	"archivecuts":     "TestS3ProxyFailsHangsOrCutsRequests",
	"clockahead":      "TestChaosClockFileShiftsTheWallClock",
	"clockbehind":     "TestChaosClockFileShiftsTheWallClock",
	"clockboot":       "TestChaosUptimeReplacesThatOfTheMachine",
	"clockboot-all":   "TestChaosUptimeReplacesThatOfTheMachine",
	"clockrestart":    "TestChaosClockFileShiftsTheWallClock",
}

func TestEveryFaultHasDescriptionAndEffectTest(t *testing.T) {
	t.Parallel()
	var source []byte
	for _, pattern := range []string{"*_test.go", "../../../cmd/onced/internal/server/clock_chaos_test.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			source = append(source, b...)
		}
	}

	seen := map[string]bool{}
	for _, f := range Faults() {
		if f.Name == "" || f.About == "" || f.Inject == nil || seen[f.Name] {
			t.Errorf("the fault %q lacks a unique name, a description or an Inject function", f.Name)
		}
		seen[f.Name] = true
		test := effectTestByFault[f.Name]
		if test == "" || !bytes.Contains(source, []byte("func "+test+"(")) {
			t.Errorf("%s: the test %q that shows its effect is missing", f.Name, test)
		}
	}

	if len(seen) < 20 {
		t.Errorf("%d kinds of fault, at least 20 are wanted", len(seen))
	}
}

func TestParseFaults(t *testing.T) {
	t.Parallel()
	for list, want := range map[string]int{"kill": 1, "kill, pause,kill": 2, "none": 0, "": 0, "links": 2} {
		if got, err := ParseFaults(list); err != nil || len(got) != want {
			t.Errorf("ParseFaults(%q) = %d faults, error %v; want %d", list, len(got), err, want)
		}
	}
	for list, says := range map[string]string{"kil": `"kil"`, "delay,loss": "two runs", "archive,loss": "two runs", "far,loss": "two runs"} {
		if _, err := ParseFaults(list); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("ParseFaults(%q): error = %v, want one with %s", list, err, says)
		}
	}
}

// startTestProcess runs a program until the end of the test.
func startTestProcess(t *testing.T, args ...string) *localcluster.Process {
	t.Helper()
	p, err := startProcess(filepath.Join(t.TempDir(), "log"), nil, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// waitUntil polls until f returns true.
func waitUntil(t *testing.T, what string, f func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), nodetest.WaitLimit)
	defer cancel()
	if err := poll(ctx, func() (bool, error) { return f(), nil }); err != nil {
		t.Fatalf("not within a minute: %s", what)
	}
}
