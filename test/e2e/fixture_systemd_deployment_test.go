package e2e

import (
	"encoding/csv"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// systemdDeployment is an installation as the manual has it: three machines with the systemd unit, and
// a service behind a gateway with a caller rule. Each machine's / is its home folder.
type systemdDeployment struct {
	*fakeMachines
	service string
	gateway *nodetest.Process // the gateway

	mu       sync.Mutex
	ledger   []keyWithCaller // what the service has run
	sent     []keyWithCaller // what callers will retry
	imported []keyWithCaller
}

type keyWithCaller struct{ key, caller string }

const asAdmin = ". ./onced-cluster/admin/env.sh\n"

func startDeployment(t *testing.T) *systemdDeployment {
	return startDeploymentWithBinary(t, nodetest.BuildOnced(t))
}

func startDeploymentWithBinary(t *testing.T, binary string) *systemdDeployment {
	s := &systemdDeployment{fakeMachines: newFakeMachines(t)}
	s.binary = binary
	page := commandBlocks(t, byHandPage, "Start a cluster")
	s.runOnAdminMachine(page[0])
	s.runCommandBlocks(page[1])
	if binary == nodetest.BuildOnced(t) {
		s.bootstrapAndAwaitReady()
	} else {
		s.awaitReady() // the nodes of a release found their cluster by themselves
	}
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.ledger = append(s.ledger, keyWithCaller{r.Header.Get("Idempotency-Key"), r.Header.Get("X-User-Id")})
		fmt.Fprintf(w, `{"charge":%d}`, len(s.ledger))
	}))
	t.Cleanup(service.Close)
	s.service = service.URL
	return s
}

func (s *systemdDeployment) gatewayURL() string { return "http://" + s.host(0) + ":4780" }

func (s *systemdDeployment) setCallerRuleAndStartGateway() {
	s.runOnAdminMachine(asAdmin + "onced ns set payments --caller header:X-User-Id")
	s.restartGateway()
}

// restartGateway gives the gateway the endpoints that env.sh has now.
func (s *systemdDeployment) restartGateway() {
	if s.gateway != nil {
		s.gateway.Kill()
	}
	s.gateway = nodetest.StartProgram(s.t, "bash", "-c", `cd "$0"; `+asAdmin+`exec "$@"`, s.dir, nodetest.BuildOnced(s.t), "gateway", "--namespace", "payments",
		"--listen", s.host(0)+":4780", "--admin-listen", s.host(0)+":4781", "--upstream", s.service,
		"--caller", "header:X-User-Id", "--trusted-proxies", "127.0.0.0/8")
	s.gateway.WaitForLine("gateway on")
}

// rewritePaths moves the absolute paths of a text into machine i.
func (s *systemdDeployment) rewritePaths(i int, text string) string {
	return strings.NewReplacer("/etc/", s.home(i)+"/etc/", "/var/lib", s.home(i)+"/lib", "%S/", s.home(i)+"/lib/", "/usr/local/bin/onced", s.binary).Replace(text)
}

// asRoot runs commands on machine i. The test stands in for systemctl, and has one user.
func (s *systemdDeployment) asRoot(i int, commands string) (out string) {
	s.t.Helper()
	oneUser := strings.NewReplacer("sudo -u onced ", "", "-o onced -g onced ", "", "chown -R onced:", "test -d",
		"-o onced-gateway -g onced-gateway ", "", "chown -R onced-gateway:", "test -d",
		"install -m 755 onced /usr/local/bin/", "test -e onced", "useradd ", ": ")
	for line := range strings.Lines(commands) {
		// A line that fails ends the test, so each one is a condition for the next.
		line = strings.TrimSuffix(strings.TrimSpace(line), " &&")
		if condition, ok := strings.CutSuffix(line, "; then"); ok {
			line = strings.TrimPrefix(condition, "if ") + " >/dev/null"
		}

		if folder, ok := strings.CutPrefix(line, "./onced install "); ok {
			s.installByHand(i, folder)
			continue
		}

		switch line {
		case "fi", "systemctl enable onced", "systemctl disable onced":
		case "install -m 644 onced.service /etc/systemd/system/":
			s.asRoot(i, "test -e onced.service && mkdir -p /etc/systemd/system")
			if err := os.WriteFile(s.rewritePaths(i, "/etc/systemd/system/onced.service"), []byte(s.unitFileText(i)), 0o600); err != nil {
				s.t.Fatal(err)
			}
		case "systemctl stop onced":
			s.killUnit(i)
		case "systemctl restart onced":
			s.killUnit(i)
			s.startUnit(i)
		case "systemctl start onced":
			s.startUnit(i)
		case "systemctl enable --now onced-gateway":
			s.startGatewayUnit(i)
		default:
			out += s.runOnAdminMachine("cd " + s.home(i) + "\n" + s.rewritePaths(i, oneUser.Replace(line)))
		}
	}
	return out
}

// installByHand stands in for onced install, which needs a real host: see test/system/hosts.
func (s *systemdDeployment) installByHand(i int, folder string) {
	s.runOnAdminMachine("cp deploy/systemd/onced.service " + s.home(i))
	s.asRoot(i, manual.ReplaceExample(s.t, commandBlocks(s.t, byHandPage, "Start a cluster")[1], "n1", folder))
}

// unitFileText returns the systemd unit as machine i has it.
func (s *systemdDeployment) unitFileText(i int) string {
	unit, err := os.ReadFile("../../deploy/systemd/onced.service")
	if err != nil {
		s.t.Fatal(err)
	}
	return s.rewritePaths(i, string(unit))
}

func (s *systemdDeployment) killUnit(i int) {
	if p := s.procByHost[s.host(i)]; p != nil {
		p.Kill()
	}
}

// startUnit starts node i with the command, environment and directories of the unit.
func (s *systemdDeployment) startUnit(i int) {
	unit := s.unitFileText(i)
	values := func(name string) (all []string) {
		for _, m := range regexp.MustCompile("(?m)^"+name+"=(.*)$").FindAllStringSubmatch(unit, -1) {
			all = append(all, strings.Fields(m[1])...)
		}
		return all
	}
	for _, dir := range values("StateDirectory") {
		s.asRoot(i, "mkdir -p /var/lib/"+dir)
	}
	s.runOnAdminMachine(strings.ReplaceAll(strings.Join(values("ExecStartPre"), " "), "chown onced:", "test -d")[1:]) // without its +
	// The last arguments are the node's command. The file is optional, and its variables win.
	const start = `set -a; [ ! -e "$0" ] || . "$0"; exec "$@"`
	file := strings.TrimPrefix(values("EnvironmentFile")[0], "-")
	p := nodetest.StartProgram(s.t, "env", slices.Concat(
		values("Environment"), []string{nodetest.LongRaftTimeoutsEnv, "sh", "-c", start, file}, values("ExecStart"))...)
	s.procByHost[s.host(i)] = p
	if i < len(s.proc) {
		s.proc[i] = p
	}
}

// startGatewayUnit runs the command of the gateway's unit, as it is installed on machine i.
func (s *systemdDeployment) startGatewayUnit(i int) {
	command := strings.Fields(s.rewritePaths(i, s.asRoot(i, "sed -n 's/^ExecStart=//p' /etc/systemd/system/onced-gateway.service")))
	dir := strings.TrimSpace(s.asRoot(i, "sed -n 's/^WorkingDirectory=//p' /etc/systemd/system/onced-gateway.service"))
	s.gateway = nodetest.StartProgram(s.t, "env", append([]string{"-C", s.rewritePaths(i, dir)}, command...)...)
	s.gateway.WaitForLine("gateway on")
}

// postChargeUntilFinal sends a key until the response is final, and returns its status and body.
func (s *systemdDeployment) postChargeUntilFinal(to string, k keyWithCaller) (status int, body string) {
	s.t.Helper()
	nodetest.Eventually(s.t, "a response other than 503 or in flight for "+k.key, func() bool {
		r, _ := http.NewRequest(http.MethodPost, to+"/charges", strings.NewReader("{}"))
		r.Header.Set("Idempotency-Key", k.key)
		r.Header.Set("X-User-Id", k.caller)
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			s.t.Fatal(err)
		}
		defer res.Body.Close()
		b, _ := io.ReadAll(res.Body)
		status, body = res.StatusCode, string(b)
		return status != http.StatusServiceUnavailable && !strings.Contains(body, "idempotency_in_flight")
	})
	return status, body
}

// chargeNewKeys lets two callers send the same new keys: a short one, base64, and a usual one.
func (s *systemdDeployment) chargeNewKeys(to string, round int) {
	s.t.Helper()
	for _, form := range []string{"%d", "q+/Zx%dw==", "charge-%04d"} {
		for _, caller := range []string{"alice", "4711"} {
			k := keyWithCaller{fmt.Sprintf(form, round), caller}
			s.sent = append(s.sent, k)
			if status, body := s.postChargeUntilFinal(to, k); status != http.StatusOK {
				s.t.Fatalf("charge with the new key %v: got %d %s, want 200", k, status, body)
			}
		}
	}
}

// exportLedger writes the service's ledger, from a row on, to ran.csv.
func (s *systemdDeployment) exportLedger(from int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.imported = slices.Clone(s.ledger[from:])
	rows := [][]string{{"key", "caller", "verdict", "response"}}
	for i, k := range s.ledger[from:] {
		rows = append(rows, []string{k.key, k.caller, "committed", fmt.Sprintf(`{"charge":%d}`, from+i+1)})
	}
	var b strings.Builder
	_ = csv.NewWriter(&b).WriteAll(rows)
	if err := os.WriteFile(s.dir+"/ran.csv", []byte(b.String()), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// retryAllAndCheckLedger lets every caller retry every key, and counts the ledger. Each gets the response
// to its own charge, or a refusal if the key is held or was imported.
func (s *systemdDeployment) retryAllAndCheckLedger(held bool) {
	s.t.Helper()
	for i, k := range s.sent {
		status, body := s.postChargeUntilFinal(s.gatewayURL(), k)
		switch {
		case body == fmt.Sprintf(`{"charge":%d}`, i+1):
		case held && strings.Contains(body, "idempotency_held"):
		case slices.Contains(s.imported, k) && strings.Contains(body, "idempotency_duplicate"): // its credentials are not known
		default:
			s.t.Errorf("retry of %v: got %d %s, want charge %d replayed, or a refusal if held or imported", k, status, body, i+1)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.ledger, s.sent) {
		s.t.Fatalf("the service has charged\n%v\nwant each of these once:\n%v", s.ledger, s.sent)
	}
}
