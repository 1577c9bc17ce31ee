package chaos

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

func TestDescriptorLimitMakesOpenFail(t *testing.T) {
	t.Parallel()
	needRoot(t, "prlimit")
	// Only the redirection counts. If sleep cannot start because there are no
	// descriptors, the loop continues.
	p := startTestProcess(t, "sh", "-c", "while true; do sleep 0.05; : <>/dev/null || exit 9; done")
	limit, err := openFileLimit(strconv.Itoa(p.Pid()))
	if err != nil || limit == "3" {
		t.Fatalf("limit of open files before the fault = %q, error = %v; want another than 3", limit, err)
	}
	if err := runProgram("prlimit", "--pid", strconv.Itoa(p.Pid()), "--nofile=3:"); err != nil {
		t.Fatal(err)
	}
	if code, ended := p.Wait(20 * time.Second); !ended || code == 0 {
		t.Errorf("a process without descriptors: exit code = %d, ended = %v; want it to fail", code, ended)
	}
}

// newTestCgroup creates a group, or skips the test if there are none of version 1.
func newTestCgroup(t *testing.T, controller string, p *localcluster.Process, settings map[string]string) (*processCgroup, *Node) {
	t.Helper()
	needRoot(t)
	if _, err := os.Stat(filepath.Join("/sys/fs/cgroup", controller, "cgroup.procs")); err != nil {
		t.Skip("needs control groups of version 1")
	}
	g, err := moveToNewCgroup(controller, p.Pid(), settings)
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{proc: p}
	t.Cleanup(func() {
		p.Kill()
		_ = g.moveBackAndRemove(n)
		if _, err := os.Stat(g.Dir); err == nil {
			t.Errorf("the group %s is still there", g.Dir)
		}
	})
	return g, n
}

func TestCPULimitThrottlesProcess(t *testing.T) {
	t.Parallel()
	p := startTestProcess(t, "sh", "-c", "while :; do :; done")
	g, _ := newTestCgroup(t, "cpu", p, map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "5000"})
	waitUntil(t, "the process is throttled", func() bool { return g.readCounter("cpu.stat", "nr_throttled") > 2 })
}

func TestProcessHitsCgroupMemoryLimit(t *testing.T) {
	t.Parallel()
	// No children: they could outlive it, and keep the group from being removed.
	begin := filepath.Join(t.TempDir(), "begin")
	p := startTestProcess(t, "sh", "-c", "while [ ! -e "+begin+" ]; do :; done; exec dd if=/dev/zero of=/dev/null bs=8M count=1")
	g, _ := newTestCgroup(t, "memory", p, map[string]string{"memory.limit_in_bytes": "524288"})
	if err := os.WriteFile(begin, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the memory limit is hit", func() bool { return g.readCounter("memory.failcnt", "") > 0 })
}

// The kernel may kill a node for its memory just when the limit is lifted. That is
// an effect of the fault, and not the node's own fault. Any other end is.
func TestOOMKillIsAttributedToTheMemoryFault(t *testing.T) {
	t.Parallel()
	for _, starved := range []bool{true, false} {
		begin := filepath.Join(t.TempDir(), "begin")
		p := startTestProcess(t, "sh", "-c", "while [ ! -e "+begin+" ]; do sleep 0.01; done; exec dd if=/dev/zero of=/dev/null bs=64M count=1")
		g, n := newTestCgroup(t, "memory", p, map[string]string{"memory.limit_in_bytes": "8388608"})
		n.setKilledByFaultCheck(func() bool { return g.wasOOMKilled(n) })
		if n.endedByFault() {
			t.Error("a running process counts as ended by the fault")
		}

		if starved {
			if err := os.WriteFile(begin, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		} else {
			p.Kill()
		}
		if _, ended := p.Wait(20 * time.Second); !ended {
			t.Fatalf("over the memory limit = %v: the process still runs after 20 s, want it killed", starved)
		}
		if n.endedByFault() != starved {
			t.Errorf("the process counts as killed by the memory limit: %v, want %v", !starved, starved)
		}

		c := &Nodes{binary: "true", http: newNoKeepAliveClient()}
		n.ID, n.Dir, n.Log = "n1", t.TempDir(), filepath.Join(t.TempDir(), "n1.log")
		err := c.awaitReady(t.Context(), 20*time.Second, n) // the second process ends at once
		if started := n.process() != p; started != starved || err == nil || !strings.Contains(err.Error(), "ended instead of getting ready") {
			t.Errorf("awaitReady: restarted = %v, error = %v; want %v, and an error that the node ended",
				started, err, starved)
		}
	}
}
