package e2e

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// commandBlocks returns the commands of a section of a document, block by block.
func commandBlocks(t *testing.T, document, section string) []string {
	t.Helper()
	return manual.Read(t, document).Section(section).Commands()
}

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
	m.shell("mkdir -p bin deploy/systemd; touch bin/onced deploy/systemd/onced.service") // for scp
	return m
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

// shell runs commands of a page on the administrator's machine.
func (m *fakeMachines) shell(commands string) string {
	m.t.Helper()
	bin := cmp.Or(m.binary, nodetest.Onced(m.t))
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
				m.t.Fatalf("n%d exited with %d before it was ready", i+1, p.Exit())
			}
			return strings.Contains(p.Stdout.String(), "cluster n1,n2,n3 ready")
		})
	}
}

// awaitBackups waits for the backup that each node writes as soon as it is ready.
func (m *fakeMachines) awaitBackups() {
	m.t.Helper()
	for _, p := range m.proc {
		p.Says("msg=backup ")
	}
}

const (
	backupsPage      = "../../docs/run/backups.md"
	certificatesPage = "../../docs/security/certificates.md"
	clusterPage      = "../../docs/run/deploy.md"
	movePage         = "../../docs/run/move.md"
	nodesPage        = "../../docs/run/nodes.md"
	oldDataPage      = "../../docs/repair/old-data.md"
	restorePage      = "../../docs/repair/restore.md"
	tokensPage       = "../../docs/security/access.md"
)

// stepCommands returns the commands under the heading of a page that begins with a number.
func stepCommands(t *testing.T, page string, number int) []string {
	t.Helper()
	return manual.Read(t, page).Section(stepHeading(t, page, number)).Commands()
}

func stepHeading(t *testing.T, page string, number int) string {
	t.Helper()
	for _, heading := range manual.Read(t, page).Headings() {
		if strings.HasPrefix(heading, fmt.Sprint(number, ". ")) {
			return heading
		}
	}
	t.Fatalf("%s has no step %d", page, number)
	return ""
}

// startCommandWithoutSystemd is the command that starts n1 without systemd.
func startCommandWithoutSystemd(t *testing.T) string {
	return commandBlocks(t, clusterPage, "Without systemd")[0]
}

// withoutSystemd reads a block for the machine of n1 as the section "Without systemd" says.
func withoutSystemd(block string) string {
	return "cd 10.0.0.1\n" + strings.NewReplacer("/etc/onced", "n1", "/var/lib/onced", "n1/data",
		"systemctl ", ": ", "sudo -u onced ", "", "-o onced -g onced ", "").Replace(block)
}

// deployWithoutSystemd starts a cluster as run/deploy.md says, without systemd, and gives
// the commands that are for afterwards.
func deployWithoutSystemd(t *testing.T) (m *fakeMachines, then string) {
	t.Helper()
	m = newFakeMachines(t)
	typed := commandBlocks(t, clusterPage, "Start a cluster")
	if len(typed) < 3 {
		t.Fatalf("\"Start a cluster\" has %d blocks of commands, want at least 3", len(typed))
	}
	if out := m.shell(typed[0]); !strings.Contains(out, "made onced-cluster for cluster c-") {
		t.Errorf("onced init printed %s, want the folder and the cluster name", out)
	}
	for i := range 3 {
		m.start(i, startCommandWithoutSystemd(t))
	}
	m.awaitReady()
	return m, typed[2] + commandBlocks(t, "../../docs/repair/alerts.md", "On call")[0]
}

// The first section of run/deploy.md starts a secure cluster, as it is printed.
func TestOperationsStartsASecureCluster(t *testing.T) {
	t.Parallel()
	m, then := deployWithoutSystemd(t)
	out := m.shell(then)
	for _, want := range []string{"3 of 3 votes reachable", "https://" + m.host(2) + ":4747", "it works", `"key":"check-0001"`, `"status":"committed"`} {
		if !strings.Contains(out, want) {
			t.Errorf("the pages' checks of a new cluster: want %q in the output:\n%s", want, out)
		}
	}

	// TLS also works for exec, which uses the Go client, and for bench, which has its own HTTP code.
	const env = ". ./onced-cluster/admin/env.sh\n"
	if out := m.shell(env + strings.Repeat("onced exec --key report-0001 -- sh -c 'echo by $$'\n", 2)); len(out) < 8 || out[:len(out)/2] != out[len(out)/2:] {
		t.Errorf("two execs with one key printed %q, want the same line twice", out)
	}

	for _, spread := range []string{"any", "leader"} {
		// The servers' processor time counts in steps of 10 ms, and its first reading can
		// take all of a short run. Then a longer one follows.
		var out string
		for _, length := range []string{"100ms", "1s", "5s"} {
			out = m.shell(env + "onced bench lifecycle --clients 4 --warmup 0s -o json --for " + length + " --target " + spread)
			if !strings.Contains(out, `"errors":{}`) || strings.Contains(out, `"serverCpuUs":`) {
				break
			}
		}
		if !strings.Contains(out, `"errors":{}`) || !strings.Contains(out, `"serverCpuUs":`) {
			t.Errorf("bench --target %s printed %s, want no errors, and serverCpuUs", spread, out)
		}
	}

	m.checkAuthAndLostAdminToken(t)
	m.checkGatewayWithClientCert(t)
}

// checkAuthAndLostAdminToken checks that callers without a credential of the cluster are refused, and
// that a lost admin token can be replaced.
func (m *fakeMachines) checkAuthAndLostAdminToken(t *testing.T) {
	t.Helper()
	const env = ". ./onced-cluster/admin/env.sh\n"
	for what, set := range map[string]string{
		"no token": "unset ONCED_TOKEN", "another token": "ONCED_TOKEN=onced_a_x",
		"a certificate without a credential": "unset ONCED_TOKEN; onced init --client nobody; export ONCED_CLIENT_CERT=onced-cluster/clients/nobody/client.crt",
		"a certificate of another cluster":   "unset ONCED_TOKEN; onced init --dir other n1=10.0.0.1; export ONCED_CLIENT_CERT=other/n1/tls/node.crt",
	} {
		out := m.shell(env + set + "\nonced reserve order-0009 2>&1 || echo exit $?")
		if !strings.Contains(out, "unauthorized") || !strings.Contains(out, "exit 8") {
			t.Errorf("reserve with %s: got %s, want unauthorized and exit 8", what, out)
		}
	}
	out := m.shell(withoutSystemd(commandBlocks(t, tokensPage, "A lost admin token")[0]))
	found := regexp.MustCompile(`onced_a_\S+`).FindString(out)
	if found == "" {
		t.Fatalf("the commands of \"A lost admin token\" printed no new token: %s", out)
	}
	m.awaitTokens()
	if out := m.shell(env + "onced token ls 2>&1 || echo exit $?"); !strings.Contains(out, "exit 8") {
		t.Errorf("the lost token is still good: %s", out)
	}
	m.shell("sed -i 's/^export ONCED_TOKEN=.*/export ONCED_TOKEN=" + found + "/' onced-cluster/admin/env.sh\n" + env + "onced token ls")
}

// awaitTokens returns when n1, which callers ask first, has applied all changes of
// credentials. A follower may confirm a change before it applies it; token ls waits for that.
func (m *fakeMachines) awaitTokens() {
	m.t.Helper()
	m.shell("cd 10.0.0.1; onced token ls --endpoints https://10.0.0.1:4747 --ca-file n1/tls/ca.crt --client-cert n1/tls/node.crt")
}

// adminToken returns the admin's API token.
func (m *fakeMachines) adminToken() string {
	m.t.Helper()
	return strings.TrimSpace(m.shell(". ./onced-cluster/admin/env.sh; echo $ONCED_TOKEN"))
}

// checkGatewayWithClientCert checks that a service behind a gateway gets a key only once. The gateway
// authenticates with a certificate instead of an API token.
func (m *fakeMachines) checkGatewayWithClientCert(t *testing.T) {
	t.Helper()
	var heard atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, heard.Add(1)) }))
	defer service.Close()
	m.shell(". ./onced-cluster/admin/env.sh; onced init --client gateway-eu; onced token add gateway-eu --role write -n default")
	m.awaitTokens()
	at := m.host(0) + ":4780"
	g := nodetest.Start(t, "gateway", "--listen", at, "--admin-listen", m.host(0)+":4781", "--upstream", service.URL,
		"--endpoints", "https://"+m.host(0)+":4747", "--ca-file", filepath.Join(m.dir, "onced-cluster/clients/gateway-eu/ca.crt"),
		"--client-cert", filepath.Join(m.dir, "onced-cluster/clients/gateway-eu/client.crt"))
	nodetest.Eventually(t, "the gateway runs", func() bool { return strings.Contains(g.Stdout.String(), "gateway on") || !g.Running() })
	for range 2 {
		req, err := http.NewRequest(http.MethodPost, "http://"+at+"/orders", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Idempotency-Key", "order-0003")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK || string(b) != "1" {
			t.Errorf("POST through the gateway: got %s %s, want 200 with the first run's body 1", res.Status, b)
		}
	}
}
