//go:build long

package chaos

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// raftLogSize returns the size of a node's log.
func (n *Node) raftLogSize() (bytes int64) {
	files, _ := filepath.Glob(filepath.Join(n.dataDir(), "log", "*"))
	for _, path := range files {
		if info, err := os.Stat(path); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// TestB24_SkippedSyncsOnOneNodeLoseNoOutcome: one node's disk confirms syncs that it has not
// made, and then loses power. Everything acknowledged is still there.
func TestB24_SkippedSyncsOnOneNodeLoseNoOutcome(t *testing.T) {
	t.Parallel()
	needRoot(t, "mkfs.ext4", "losetup", "xfs_io", "strace")
	tc := startTestCluster(t, 3, []string{})
	tc.withWriteLoad(func() {
		for range 2 {
			fault, err := injectSkippedSyncsAndPowerCut(t.Context(), tc.faultEnv, rand.New(rand.NewPCG(5, 5)))
			if err != nil {
				t.Error(err)
				return
			}
			tc.awaitMoreAcks(100)
			proof, err := fault.heal(t.Context())
			if err != nil || proof == "" {
				t.Errorf("ending the fault synclies: proof = %q, error = %v; want a proof of its effect", proof, err)
				return
			}
			t.Log(fault.target, proof)
			if err := tc.nodes.awaitReady(t.Context(), recoveryTimeout, tc.nodes.All...); err != nil {
				t.Error(err)
			}
		}
	})
	tc.assertNoOutcomeLost()
}

// TestB31_NodeWaitsThenExitsIfLogCannotGrow: a log that cannot grow waits, and continues when there is free space.
// If there is none for a long time, the node ends with an explanation. Nothing is lost.
func TestB31_NodeWaitsThenExitsIfLogCannotGrow(t *testing.T) {
	t.Parallel()
	needRoot(t, "prlimit")
	tc := startTestCluster(t, 1, nil)
	n := tc.nodes.All[0]

	limit := func(bytes string) {
		if err := runProgram("prlimit", "--pid", strconv.Itoa(n.process().Pid()), "--fsize="+bytes+":"); err != nil {
			t.Error(err)
		}
	}
	complaints := func() int {
		log, _ := os.ReadFile(n.Log)
		return strings.Count(string(log), "file too large")
	}

	tc.withWriteLoad(func() {
		tc.awaitMoreAcks(40)
		limit("65536")
		waitUntil(t, "the node logs why it cannot write", func() bool { return complaints() > 0 })
		limit("unlimited")
		tc.awaitMoreAcks(40)
		limit("65536")
		if _, ended := n.process().Wait(30 * time.Second); !ended {
			t.Error("the node goes on with a log that cannot grow")
			n.kill()
		}
	})

	log, err := os.ReadFile(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	if code := n.process().Cmd.ProcessState.ExitCode(); code != 71 {
		t.Errorf("a node whose log cannot grow: exit code = %d, want 71: %s", code, n.lastLogMessage())
	}
	if strings.Contains(string(log), "goroutine ") {
		t.Error("a node whose log cannot grow ended with a stack trace")
	}
	t.Log(n.lastLogMessage())

	if err := tc.nodes.startAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	tc.assertNoOutcomeLost()
}

// TestB23_B32_PowerCutAsLogGrowsLosesNoOutcome: a single node loses power just after its log
// has grown, on plain ext4 and on ext4 with fast commits.
func TestB23_B32_PowerCutAsLogGrowsLosesNoOutcome(t *testing.T) {
	for name, mkfs := range map[string][]string{"plain": {}, "fast_commit": {"-O", "fast_commit"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			needRoot(t, "mkfs.ext4", "losetup", "xfs_io")
			tc := startTestCluster(t, 1, mkfs)
			n := tc.nodes.All[0]
			tc.withWriteLoad(func() {
				for range 3 {
					tc.awaitMoreAcks(40)
					before := n.raftLogSize()
					waitUntil(t, "the log grows", func() bool { return n.raftLogSize() > before })
					if _, err := tc.cutPowerAndRemount(tc.nodes.All); err != nil {
						t.Error(err)
						return
					}
					if err := tc.nodes.startAll(t.Context()); err != nil {
						t.Error(err)
						return
					}
				}
			})
			tc.assertNoOutcomeLost()
		})
	}
}
