package e2e

import (
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// loopbackOnlyMachine is a network of its own that has only loopback, like a machine early in its boot.
type loopbackOnlyMachine struct {
	t     *testing.T
	enter []string
}

func newLoopbackOnlyMachine(t *testing.T) loopbackOnlyMachine {
	nodetest.NeedPrograms(t, "unshare", "nsenter", "ip")
	if out, err := exec.Command("unshare", "-rn", "true").CombinedOutput(); err != nil {
		nodetest.SkipForMissing(t, "a network namespace: "+string(out))
	}
	holder := nodetest.StartProgram(t, "unshare", "-rn", "sh", "-c", "ip link set lo up && echo up && exec sleep 86400")
	holder.WaitForLine("up")
	return loopbackOnlyMachine{t, []string{"-t", strconv.Itoa(holder.Cmd.Process.Pid), "-U", "-n", "--preserve-credentials"}}
}

func (m loopbackOnlyMachine) start(args ...string) *nodetest.Process {
	return nodetest.StartProgram(m.t, "nsenter", append(m.enter[:len(m.enter):len(m.enter)], args...)...)
}

func (m loopbackOnlyMachine) addAddress(address string) {
	if code := m.start("ip", "address", "add", address+"/32", "dev", "lo").WaitForExit(); code != 0 {
		m.t.Fatalf("ip address add %s: exit code = %d, want 0", address, code)
	}
}

func TestEachListenerWaitsUntilTheMachineHasItsIPAddress(t *testing.T) {
	t.Parallel()
	m, onced := newLoopbackOnlyMachine(t), nodetest.BuildOnced(t)
	node := m.start(onced, "server", "--data-dir", t.TempDir(), "--insecure", "--bootstrap", "auto",
		"--http-addr", "192.0.2.1:4747", "--peer-addr", "192.0.2.2:4748")
	node.WaitForLine("--http-addr 192.0.2.1:4747: this machine does not have the address 192.0.2.1")
	m.addAddress("192.0.2.1")
	node.WaitForLine("--peer-addr 192.0.2.2:4748: this machine does not have the address 192.0.2.2")
	m.addAddress("192.0.2.2")
	node.WaitForLine("cluster n1 ready")

	gateway := m.start(onced, "gateway", "--endpoints", "http://192.0.2.1:4747", "--upstream", "http://127.0.0.1:8080", "--namespace", "default",
		"--listen", "192.0.2.3:4780", "--admin-listen", "192.0.2.4:4781")
	gateway.WaitForLine("--listen 192.0.2.3:4780: this machine does not have the address")
	m.addAddress("192.0.2.3")
	gateway.WaitForLine("--admin-listen 192.0.2.4:4781: this machine does not have the address")
	m.addAddress("192.0.2.4")
	gateway.WaitForLine("gateway on 192.0.2.3:4780")
}

func TestAStartThatWaitsForItsAddressCanBeStopped(t *testing.T) {
	t.Parallel()
	m, onced := newLoopbackOnlyMachine(t), nodetest.BuildOnced(t)
	for why, args := range map[string][]string{
		"the name n1.invalid does not resolve": {onced, "server", "--data-dir", t.TempDir(), "--insecure", "--http-addr", "n1.invalid:4747"},
		"does not have the address": {
			onced, "gateway", "--endpoints", "http://127.0.0.1:4747", "--upstream", "http://127.0.0.1:8080", "--namespace", "default",
			"--listen", "192.0.2.3:4780",
		},
	} {
		p := m.start(args...)
		p.WaitForLine(why)
		p.Signal(syscall.SIGTERM)
		if code := p.WaitForExit(); code != 0 {
			t.Errorf("SIGTERM to a %s that waits for its address: exit code = %d, want 0: %s", args[1], code, p.Stderr.Tail())
		}
	}
}
