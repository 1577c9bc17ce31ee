package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

func needRoot(t *testing.T, programs ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		nodetest.Missing(t, "root")
	}
	nodetest.NeedPrograms(t, programs...)
}

func newTestDisk(t *testing.T) *loopDisk {
	t.Helper()
	needRoot(t, "mkfs.ext4", "losetup", "xfs_io", "fsfreeze")
	dir := t.TempDir()
	d, err := newLoopDisk(filepath.Join(dir, "image"), filepath.Join(dir, "mount"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.remove(); err != nil {
			t.Error(err)
		}
		if isMounted(d.mount) {
			t.Error("the disk is still mounted")
		}
	})
	return d
}

func TestAPowerCutTakesWhatWasNotSynced(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	if err := d.writeCanary("bird"); err != nil {
		t.Fatal(err)
	}
	if err := d.powerCut(); err != nil {
		t.Fatal(err)
	}
	if d.writable() {
		t.Error("a disk without power takes writes")
	}
	if err := d.powerOn(); err != nil {
		t.Fatal(err)
	}
	if lost, err := d.lostCanaryBytes("bird"); err != nil || lost != 400 {
		t.Errorf("the power cut lost %d bytes, error = %v; want the 400 that were not synced", lost, err)
	}
	if !d.writable() {
		t.Error("the disk takes nothing when the power is back")
	}
}

// TestALyingSyncLosesData: if fdatasync did nothing, the data that it confirmed is
// lost with the power. Otherwise the data is there.
func TestALyingSyncLosesData(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	needRoot(t, "strace", "dd")
	for _, lies := range []bool{true, false} {
		path := filepath.Join(d.mount, "file-"+strconv.FormatBool(lies))
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := syncDirectory(d.mount); err != nil {
			t.Fatal(err)
		}

		args := []string{"dd", "if=/dev/zero", "of=" + path, "bs=4096", "count=1", "conv=fdatasync,notrunc"}
		if lies {
			args = append([]string{"strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e", "inject=fdatasync,fsync:retval=0"}, args...)
		}
		if err := runProgram(args[0], args[1:]...); err != nil {
			t.Fatal(err)
		}

		if err := d.powerCut(); err != nil {
			t.Fatal(err)
		}
		if err := d.powerOn(); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil || lies == (len(b) == 4096) {
			t.Errorf("sync lies = %v: %d bytes survive the power cut, error = %v; want all 4096 only after a real sync",
				lies, len(b), err)
		}
	}
}

func TestTamperedSyncs(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	needRoot(t, "strace", "dd")
	sync := func(inject string) (time.Duration, error) {
		began := time.Now()
		err := runProgram("strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:"+inject,
			"dd", "if=/dev/zero", "of="+filepath.Join(d.mount, "file"), "bs=4096", "count=1", "conv=fdatasync")
		return time.Since(began), err
	}
	if _, err := sync("error=EIO"); err == nil {
		t.Error("a failing sync was taken for a good one")
	}
	if took, err := sync("delay_enter=300000"); err != nil || took < 300*time.Millisecond {
		t.Errorf("a delayed sync took %v, error = %v; want success after at least 300 ms", took, err)
	}
}

func TestAFullDiskTakesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	d := newTestDisk(t)
	if n, err := d.fill(); err != nil || n < diskSize/2 {
		t.Fatalf("filling the disk wrote %d bytes, error = %v; want at least %d", n, err, diskSize/2)
	}
	if d.writable() {
		t.Error("a full disk takes writes")
	}
	if err := errors.Join(d.removeFiller(), d.powerCut(), d.powerOn()); err != nil {
		t.Fatal(err) // once a power cut brought the filler back: the run with seed 9505
	}
	// The space is free once the journal is written.
	nodetest.Eventually(t, "the disk takes writes with space on it", d.writable)
}

func TestAFrozenDiskWaits(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	if err := d.freeze(); err != nil {
		t.Fatal(err)
	}
	wrote := make(chan bool)
	go func() { wrote <- d.writable() }()
	select {
	case <-wrote:
		t.Error("a write went through a frozen disk")
	case <-time.After(quietPeriod):
	}
	if err := d.thaw(); err != nil {
		t.Fatal(err)
	}
	if !nodetest.Receive(t, wrote) {
		t.Error("the write failed after the thaw")
	}
}

func TestAReadOnlyDiskTakesNothing(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	if err := d.makeReadOnly(); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "writes fail", func() bool { return !d.writable() })
	if err := d.repair(); err != nil {
		t.Fatal(err)
	}
	if !d.writable() {
		t.Error("the disk takes nothing after its repair")
	}
}

// TestNamespaces: links that are cut, lossy or down carry nothing between nodes, in
// one direction if only that is cut. Clients still reach the nodes that they
// should.
func TestNamespaces(t *testing.T) {
	needRoot(t, "ip", "nft", "nsenter")
	nn, err := newNetnsNetwork(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := nn.Close(); err != nil {
			t.Error(err)
		}
		for _, name := range netnsNames() {
			if strings.HasPrefix(name, nn.prefix) {
				t.Errorf("the namespace %s is still there", name)
			}
		}
	})

	var conns [2]net.PacketConn
	for i := range conns {
		inside := nn.runInNamespace(i, func() { conns[i], err = net.ListenPacket("udp4", nn.address(i)+":700") })
		if inside != nil || err != nil {
			t.Fatalf("cannot listen for UDP in namespace %d: entering: %v, listening: %v", i, inside, err)
		}
		defer conns[i].Close()
	}

	// passes reports whether one of n datagrams gets from one node to the other.
	passes := func(from, to, n int) bool {
		word := fmt.Sprint(time.Now().UnixNano())
		for range n {
			_, _ = conns[from].WriteTo([]byte(word), conns[to].LocalAddr())
		}
		_ = conns[to].SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		b := make([]byte, 100)
		for {
			k, _, err := conns[to].ReadFrom(b)
			if err != nil {
				return false
			}
			if string(b[:k]) == word {
				return true
			}
		}
	}
	waitUntil(t, "datagrams pass both ways", func() bool { return passes(0, 1, 3) && passes(1, 0, 3) })

	if err := nn.Cut(0, 1); err != nil {
		t.Fatal(err)
	}
	if passes(0, 1, 3) {
		t.Error("a datagram got through the cut")
	}
	waitUntil(t, "datagrams pass the other way", func() bool { return passes(1, 0, 3) })
	if n, _, err := nn.BlockedCount(); err != nil || n < 3 {
		t.Errorf("the cut counts %d dropped packets, error = %v; want at least 3", n, err)
	}
	if err := nn.Heal(); err != nil {
		t.Fatal(err)
	}

	before, _, _ := nn.BlockedCount()
	if err := nn.SetPacketLoss(50); err != nil {
		t.Fatal(err)
	}
	passes(0, 1, 200)
	if after, _, _ := nn.BlockedCount(); after-before < 50 || after-before > 150 {
		t.Errorf("of 200 packets %d were lost at 50 %%, want 50 to 150", after-before)
	}
	_ = nn.Heal()

	if err := nn.SetLinkState(0, "down"); err != nil {
		t.Fatal(err)
	}
	if passes(0, 1, 3) || passes(1, 0, 3) {
		t.Error("a datagram got over a link that is down")
	}
	if err := nn.SetLinkState(0, "up"); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "datagrams pass again", func() bool { return passes(0, 1, 3) && passes(1, 0, 3) })

	// A client dials from the clients' namespace.
	var l net.Listener
	inside := nn.runInNamespace(0, func() { l, err = net.Listen("tcp4", nn.address(0)+":4747") })
	if inside != nil || err != nil {
		t.Fatalf("cannot listen for TCP in the first node's namespace: entering: %v, listening: %v", inside, err)
	}
	defer l.Close()

	ctx, cancel := context.WithTimeout(context.Background(), nodetest.Limit)
	defer cancel()
	c, err := nn.dial(ctx, "tcp4", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	got, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer got.Close()
	if from, _, _ := net.SplitHostPort(got.RemoteAddr().String()); from != nn.address(2) {
		t.Errorf("the client came from %s, want its namespace's address %s", from, nn.address(2))
	}
}

func TestNoDescriptorsLeft(t *testing.T) {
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

func TestLittleCPU(t *testing.T) {
	t.Parallel()
	p := startTestProcess(t, "sh", "-c", "while :; do :; done")
	g, _ := newTestCgroup(t, "cpu", p, map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "5000"})
	waitUntil(t, "the process is throttled", func() bool { return g.readCounter("cpu.stat", "nr_throttled") > 2 })
}

func TestLittleMemory(t *testing.T) {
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
func TestAKillByTheLimitIsNoEndOfItsOwn(t *testing.T) {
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

// A mount namespace that is made during a run has copies of the mounts.
func TestADiskIsNeverMountedTwice(t *testing.T) {
	d := newTestDisk(t)
	needRoot(t, "unshare")
	other := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-c", "echo made; exec sleep 600")
	made, err := other.StdoutPipe()
	if err = errors.Join(err, other.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = other.Wait() })
	if _, err := made.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.powerCut(), d.powerOn()); err != nil {
		t.Fatal(err)
	}
	devices, err := exec.Command("losetup", "--associated", d.image).Output()
	if err != nil || strings.Count(string(devices), "\n") != 1 {
		t.Errorf("the image must have one device: %s %v", devices, err)
	}
}
