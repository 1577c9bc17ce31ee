package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// fakeMachines are hosts that are reached as 10.0.0.1 and so on in the documents, those
// of another region as 10.1.0.1, each with a folder that scp copies to.
type fakeMachines struct {
	binary     string // the onced of shell; empty: that of this tree
	t          *testing.T
	dir        string
	net        string // the prefix of their addresses
	remoteNet  string // the same in the other region
	proc       [3]*nodetest.Process
	procByHost map[string]*nodetest.Process // by host, for those who come and go
}

func (m *fakeMachines) host(i int) string { return fmt.Sprint(m.net, i+1) }

func (m *fakeMachines) home(i int) string { return filepath.Join(m.dir, m.host(i)) }

// withTestAddresses replaces the addresses in a page's text by those that the hosts have here.
// withPageAddresses does the reverse.
func (m *fakeMachines) withTestAddresses(text string) string {
	return strings.NewReplacer("10.0.0.", m.net, "10.1.0.", m.remoteNet).Replace(text)
}

func (m *fakeMachines) withPageAddresses(text string) string {
	return strings.NewReplacer(m.net, "10.0.0.", m.remoteNet, "10.1.0.").Replace(text)
}

// runOnAdminMachine runs commands of a page on the administrator's machine.
func (m *fakeMachines) runOnAdminMachine(commands string) string {
	m.t.Helper()
	bin := cmp.Or(m.binary, nodetest.BuildOnced(m.t))
	cmd := exec.Command("bash", "-e", "-c", "machines="+m.dir+remoteCommands+m.withTestAddresses(commands))
	cmd.Dir = m.dir
	cmd.Env = []string{"PATH=" + filepath.Dir(bin) + ":" + os.Getenv("PATH"), "HOME=" + m.dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("these commands failed with %v:\n%s\noutput:\n%s", err, commands, out)
	}
	return string(out)
}

// start starts node i as the document says, from its own folder.
func (m *fakeMachines) start(i int, command string) {
	m.t.Helper()
	args := strings.Fields(strings.ReplaceAll(command, "n1/", fmt.Sprintf("n%d/", i+1)))
	if args[0] != "onced" || args[1] != "server" {
		m.t.Fatalf("the page starts a node with %q, want onced server", command)
	}
	args[3] = filepath.Join(m.home(i), args[3])
	m.proc[i] = nodetest.Start(m.t, args[1:]...)
}

func (m *fakeMachines) awaitReady() {
	m.t.Helper()
	for i, p := range m.proc {
		nodetest.Eventually(m.t, fmt.Sprintf("n%d is ready", i+1), func() bool {
			if !p.Running() {
				m.t.Fatalf("n%d exited with %d before it was ready", i+1, p.WaitForExit())
			}
			return strings.Contains(p.Stdout.String(), "cluster n1,n2,n3 ready")
		})
	}
}

// bootstrapAndAwaitReady founds the cluster on the nodes that have been started.
func (m *fakeMachines) bootstrapAndAwaitReady() {
	m.t.Helper()
	m.runOnAdminMachine(asAdmin + "onced bootstrap --wait 3m")
	m.awaitReady()
}

// awaitBackups waits for the backup that each node writes as soon as it is ready.
func (m *fakeMachines) awaitBackups() {
	m.t.Helper()
	for _, p := range m.proc {
		p.WaitForLine("msg=backup ")
	}
}

// awaitTokenChangesApplied returns when n1, which callers ask first, has applied all changes of
// credentials. A follower may confirm a change before it applies it; token ls waits for that.
func (m *fakeMachines) awaitTokenChangesApplied() {
	m.t.Helper()
	m.runOnAdminMachine("cd 10.0.0.1; onced token ls --endpoints https://10.0.0.1:4747 --ca-file n1/tls/ca.crt --client-cert n1/tls/node.crt")
}

// adminToken returns the admin's API token.
func (m *fakeMachines) adminToken() string {
	m.t.Helper()
	return strings.TrimSpace(m.runOnAdminMachine(". ./onced-cluster/admin/env.sh; echo $ONCED_TOKEN"))
}

// All machines listen on the same ports, so each test takes the next net.
var (
	firstNet  = rand.Int64N(250 * 15) // other processes begin elsewhere
	netsGiven atomic.Int64
)

func newFakeMachines(t *testing.T) *fakeMachines {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has all of 127.0.0.0/8 on its loopback")
	}
	n := firstNet + netsGiven.Add(1)
	some := fmt.Sprintf("127.%d.%d", 1+n/15%250, 10+n%15)
	m := &fakeMachines{t: t, dir: t.TempDir(), net: some + ".", remoteNet: some + "9.", procByHost: map[string]*nodetest.Process{}}
	for i := range 3 {
		if err := os.Mkdir(m.home(i), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	m.runOnAdminMachine("mkdir -p bin deploy/systemd; touch bin/onced deploy/systemd/onced.service") // for scp
	return m
}

// remoteCommands stand in for scp, and for ssh HOST sudo -u onced. A node without the unit has its
// own folder in the place of /etc/onced.
const remoteCommands = `
scp() {
	local paths=() path
	for path; do
		[[ $path != *:* ]] || { mkdir -p "$machines/${path%%:*}"; path=$machines/${path/://}; }
		paths+=("$path")
	done
	cp -r "${paths[@]}"
}
ssh() {
	local settings=$machines/$1/etc/onced
	[ -d "$settings" ] || settings=$(echo "$machines/$1"/n[0-9])
	shift 4
	"${@/#\/etc\/onced/$settings}"
}
`

// deployWithoutSystemd starts a cluster as reference/by-hand.md says, without systemd, and gives
// the commands that are for afterwards.
func deployWithoutSystemd(t *testing.T) (m *fakeMachines, then string) {
	t.Helper()
	m = newFakeMachines(t)
	typed := commandBlocks(t, byHandPage, "Start a cluster")
	if len(typed) < 3 {
		t.Fatalf("\"Start a cluster\" has %d blocks of commands, want at least 3", len(typed))
	}
	if out := m.runOnAdminMachine(typed[0]); !strings.Contains(out, "made onced-cluster for cluster c-") {
		t.Errorf("onced init printed %s, want the folder and the cluster name", out)
	}
	for i := range 3 {
		m.start(i, startCommandWithoutSystemd(t))
	}
	m.bootstrapAndAwaitReady()
	return m, typed[2] + commandBlocks(t, "../../docs/repair/alerts.md", "On call")[0]
}
