package e2e

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

const (
	gatewaysPage = "../../docs/gateway/start.md"
	leakPage     = "../../docs/security/access.md"
	erasePage    = "../../docs/security/erase.md"

	erasedCustomer = "erika@example.com"
	otherCustomer  = "max@example.com"
)

// shopDeployment is a site with the production gateway of the manual, whose service names the customer in each response.
type shopDeployment struct {
	*systemdDeployment
	runs  sync.Map // the keys that the service has run
	calls atomic.Int64
}

func startShopDeployment(t *testing.T) *shopDeployment {
	s := &shopDeployment{systemdDeployment: startDeployment(t)}
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, again := s.runs.LoadOrStore(r.Header.Get("Idempotency-Key"), true); again {
			t.Errorf("%s ran twice", r.Header.Get("Idempotency-Key"))
		}
		fmt.Fprintf(w, `{"receiptFor":%q}`, r.Header.Get("X-User-Id"))
	}))
	t.Cleanup(service.Close)
	s.switchFromBackupsToArchive(filepath.Join(t.TempDir(), "archive"))
	s.installGateway(service.URL)
	return s
}

// installGateway follows the page, with the test's addresses.
func (s *shopDeployment) installGateway(service string) {
	page := manual.Read(s.t, gatewaysPage).Section("In production")
	create := manual.ReplaceExample(s.t, page.FirstBlock("sh"), "http://127.0.0.1:8080", service+" --listen 10.0.0.1:4780")
	// each node knows the token
	s.runCommandBlocks(create, "for i in 1 2 3; do onced token list --endpoints https://10.0.0.$i:4747; done")

	const file = "onced-cluster/shop-gateway/gateway.toml"
	s.writeFile(file, s.runOnAdminMachine("cat "+file)+fmt.Sprintf("admin-listen = %q\n", s.host(0)+":4781")+page.FirstBlock("toml"))

	const unit = "deploy/systemd/onced-gateway.service"
	text, err := os.ReadFile("../../" + unit)
	if err != nil {
		s.t.Fatal(err)
	}
	s.writeFile(unit, string(text))

	s.runOnAdminMachine("mkdir -p 10.0.0.8/etc/systemd/system")
	s.runCommandBlocks(commandBlocks(s.t, byHandPage, "Start a gateway")...)
}

func (s *shopDeployment) writeFile(name, text string) {
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// pay sends a key once, and returns the status and the body.
func (s *shopDeployment) pay(key, customer string) string {
	r, _ := http.NewRequest(http.MethodPost, s.gatewayURL()+"/payments/charges", strings.NewReader("{}"))
	r.Header.Set("Idempotency-Key", key)
	r.Header.Set("X-User-Id", customer)
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return fmt.Sprintf("%d %s", res.StatusCode, body)
}

func receiptResponseForCustomer(customer string) string {
	return fmt.Sprintf(`200 {"receiptFor":%q}`, customer)
}

// startSteadyPayments sends new keys, and retries the one before each, until end. No call may fail.
func (s *shopDeployment) startSteadyPayments() (end func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var caller sync.WaitGroup
	caller.Go(func() {
		pace := time.NewTicker(25 * time.Millisecond)
		defer pace.Stop()
		for n := 1; ctx.Err() == nil; n++ {
			for _, key := range []string{fmt.Sprint("steady-", n), fmt.Sprint("steady-", n-1)} {
				if got := s.pay(key, otherCustomer); got != receiptResponseForCustomer(otherCustomer) {
					s.t.Errorf("steady payment %s: got %s, want 200 with the customer's receipt", key, got)
					return
				}
			}
			s.calls.Add(1)
			<-pace.C
		}
	})
	s.t.Cleanup(caller.Wait)
	return func() {
		s.awaitMorePayments()
		cancel()
		caller.Wait()
	}
}

func (s *shopDeployment) awaitMorePayments() {
	enough := s.calls.Load() + 3
	nodetest.Eventually(s.t, "more payments succeed", func() bool { return s.calls.Load() > enough || s.t.Failed() })
}

// acceptsToken reports whether the cluster knows an API token.
func (s *shopDeployment) acceptsToken(token string) bool {
	s.t.Helper()
	out := s.runCommandBlocks("ONCED_TOKEN=" + strings.TrimSpace(token) +
		" onced key ls -n shop --consistency strong --limit 1 >/dev/null 2>&1 || echo exit $?")
	if out != "" && out != "exit 8\n" {
		s.t.Fatalf("key ls with an API token: got %q, want success or exit 8 (unauthorized)", out)
	}
	return out == ""
}

// One cluster follows the pages on leaked tokens, erasure and audit export under a steady caller, and is then
// restored to the time before them.
func TestRunbookReplacesLeakedTokensAndErasesACustomer(t *testing.T) {
	nodetest.NeedPrograms(t, "jq", "flock", "logrotate", "zgrep")
	t.Parallel()
	s := startShopDeployment(t)
	s.storeResponsesOfTheCustomer()
	s.saveBackupAndCopyToMachines()
	adminOfBackup := s.adminToken()
	leaked := s.runOnAdminMachine("cat onced-cluster/shop-gateway/gateway.token")

	end := s.startSteadyPayments()
	s.replaceCallersToken(leaked)
	s.replaceAdminsToken()
	s.checkRemovedNodeCertRunbook()
	s.eraseCustomerAndVerify()
	end()

	s.checkErasureInBackupsAndArchive(adminOfBackup)
	s.checkAuditExportRunbook()
	s.checkAuditExportRotation()
	s.restoreThenRevokeAndEraseAgain(leaked)
}

// storeResponsesOfTheCustomer stores seven: two of the gateway, one as the middleware of Python does, one of
// exec, one with the address as a member's name, and two with escapes.
func (s *shopDeployment) storeResponsesOfTheCustomer() {
	for _, key := range []string{"erased-0001", "erased-0002"} {
		s.wantContains(s.pay(key, erasedCustomer), receiptResponseForCustomer(erasedCustomer))
	}
	body := base64.StdEncoding.EncodeToString([]byte("to " + strings.ToUpper(erasedCustomer)))
	s.runCommandBlocks(`commit() { onced commit $1 --token $(onced reserve $1 -o json | jq -r .token) --response "$2"; }
commit erased-0003 '{"status":200,"headersBase64":["QTogYg=="],"bodyBase64":"` + body[:8] + " " + body[8:] + `"}'
commit erased-0005 '{"balances":{"erika@example.com":5}}'
commit erased-0006 '{"status":200,"body":"email=erika%40example.com"}'
commit erased-0007 '{"status":200,"body":"{\"to\":\"erika\\u0040example.com\"}"}'
commit other-0003 '"erika@example-com erika%41example.com"'
commit other-0001 '{"status":204,"bodyBase64":""}'
commit other-0002 '["text",1]'
onced exec --key erased-0004 -- printf '\377` + erasedCustomer + `'`)
}

func (s *shopDeployment) replaceCallersToken(leaked string) {
	s.runCommandBlocks("ONCED_TOKEN=" + strings.TrimSpace(leaked) + " onced cancel stolen-0001 -n shop --reason theft")
	for number := 1; number <= 3; number++ {
		s.runPageSteps(leakPage, number, number)
		if number == 1 {
			s.wantFailedBlockKeepsFile("shop-gateway.token", stepCommands(s.t, leakPage, 1)[0])
		}
		s.awaitMorePayments()
	}
	s.wantContains(s.runCommandBlocks(stepCommands(s.t, leakPage, 4)...), "stolen-0001")
	if s.acceptsToken(leaked) {
		s.t.Error("the leaked token still works")
	}
}

// wantFailedBlockKeepsFile pastes a block that fails into a shell that goes on after an error.
func (s *shopDeployment) wantFailedBlockKeepsFile(file, block string) {
	s.t.Helper()
	before := s.runOnAdminMachine("cat " + file)
	s.wantContains(s.runCommandBlocks("set +e\n"+strings.TrimSpace(block)+"\ntrue"), "credential_conflict")
	if after := s.runOnAdminMachine("cat " + file); after != before {
		s.t.Fatalf("a block that failed has changed %s to\n%s", file, after)
	}
}

func (s *shopDeployment) replaceAdminsToken() {
	leaked := s.adminToken()
	spare := s.runCommandBlocks("onced ns set shop --on-lease-expiry rerun --keep-forever=false >/dev/null 2>&1\n" +
		"onced token create spare --role admin -n '*' -o json | jq -r .secret")
	page := commandBlocks(s.t, leakPage, "An admin's token")
	s.wantFailedBlockKeepsFile("onced-cluster/admin/env.sh", manual.ReplaceExample(s.t, page[0], "admin-2", "spare"))
	s.wantContains(s.runCommandBlocks(page[1]), "nothing was revoked")
	s.runCommandBlocks(page[0])
	s.wantFailedBlockKeepsFile("onced-cluster/admin/env.sh", page[0])
	s.wantContains(s.runCommandBlocks("ONCED_TOKEN="+leaked+"\n"+page[1]), "nothing was revoked")
	s.wantContains(s.runCommandBlocks(page[1]), "spare admin", "onLeaseExpiry uncertain to rerun")
	s.runCommandBlocks(page[2])
	if s.acceptsToken(leaked) || s.acceptsToken(spare) || !s.acceptsToken(s.adminToken()) {
		s.t.Error("the thief is still an admin, or the operator is none")
	}
	s.wantContains(s.runCommandBlocks("onced ns get shop -o json"), `"onLeaseExpiry":"uncertain"`, `"keepForever":true`)
}

// Replacing the CA is the subject of TestTheCAIsReplacedUnderLoad.
func (s *shopDeployment) checkRemovedNodeCertRunbook() {
	s.runCommandBlocks("onced node add n4=10.0.0.4\nonced node remove n4")
	const cancelAs = "ONCED_TOKEN= onced cancel stolen-0002 --reason theft --client-cert onced-cluster/%s/tls/node.crt"
	s.wantContains(s.runCommandBlocks(fmt.Sprintf(cancelAs+" || true", "n4")), "unauthorized")
	s.runCommandBlocks(fmt.Sprintf(cancelAs, "n3"))
	runbook := commandBlocks(s.t, leakPage, "A node's certificate")[0]
	s.wantContains(s.runCommandBlocks(manual.ReplaceExample(s.t, runbook, "node/n4", "node/n3")), "stolen-0002")
	s.wantContains(s.runCommandBlocks("onced init --renew"), "new certificates for n1/tls, n2/tls, n3/tls, good until")
}

// erasureCheckPasses runs a check of the page, and reports whether it prints "clean".
func (s *shopDeployment) erasureCheckPasses(check string) bool {
	return s.runCommandBlocks(strings.TrimSpace(check)+" || [ -s left.txt ]") == "clean\n"
}

func (s *shopDeployment) eraseCustomerAndVerify() {
	if found := s.runCommandBlocks(stepCommands(s.t, erasePage, 1)...); strings.Count(found, "\n") != 7 ||
		s.erasureCheckPasses(stepCommands(s.t, erasePage, 3)[0]) {
		s.t.Fatalf("the check passes before the redaction, or not seven records are found:\n%s", found)
	}
	s.runPageSteps(erasePage, 2, 2)
	if !s.erasureCheckPasses(stepCommands(s.t, erasePage, 3)[0]) {
		s.t.Error("the check fails after the redaction")
	}
	s.wantContains(s.pay("erased-0001", erasedCustomer), "409 ", "idempotency_duplicate")
	for cause, setUp := range map[string]string{
		"":               "export ONCED_TOKEN=onced_a_refused",
		"all namespaces": "ONCED_TOKEN=$(onced token create some --role admin -n shop -o json | jq -r .secret)\nuntil onced ns ls; do :; done",
		"it is compressed": `onced ns set zipped; onced commit zipped-0001 -n zipped ` +
			`--token $(onced reserve zipped-0001 -n zipped -o json | jq -r .token) ` +
			`--response '{"status":200,"headers":[["Content-Encoding","gzip"]],"bodyBase64":"H4sI"}'`,
	} {
		out := s.runCommandBlocks(setUp + "\n" + strings.TrimSpace(stepCommands(s.t, erasePage, 3)[0]) + " || true")
		if strings.Contains(out, "clean\n") || !strings.Contains(out, cause) {
			s.t.Errorf("after %s, the check passes or does not say %q:\n%s", setUp, cause, out)
		}
	}
	s.runCommandBlocks("onced ns rm zipped --force")
}

func (s *shopDeployment) checkErasureInBackupsAndArchive(adminOfBackup string) {
	s.runCommandBlocks("onced backup save new.onced")
	s.awaitArchiveUpToDate()
	s.runOnAdminMachine("mkdir 10.0.0.9; scp onced-cluster/archive.env find-responses payments.onced new.onced 10.0.0.9:")
	there := s.withTestAddresses("cd " + s.dir + "/10.0.0.9; export ONCED_HTTP_ADDR=10.0.0.9:4747 ONCED_PEER_ADDR=10.0.0.9:4748\n")
	drill := manual.ReplaceExample(s.t, stepCommands(s.t, backupsPage, 1)[0], "onced server", "exec onced server")
	check := manual.ReplaceExample(s.t, stepCommands(s.t, erasePage, 3)[1], "127.0.0.1", "10.0.0.9")
	for source, clean := range map[string]bool{"payments.onced": false, "new.onced": true, `"$ONCED_ARCHIVE"`: true} {
		commands := manual.ReplaceExample(s.t, drill, `"$ONCED_ARCHIVE"`, source)
		if strings.HasSuffix(source, ".onced") {
			_, commands, _ = strings.Cut(commands, "\n")
		}
		node := nodetest.StartProgram(s.t, "bash", "-ec", "PATH="+filepath.Dir(s.binary)+":$PATH\n"+there+"rm -rf drill\n"+commands)
		node.WaitForLine("cluster drill ready")
		asDrillAdmin := there
		if source == "payments.onced" {
			asDrillAdmin += "ONCED_TOKEN=" + adminOfBackup + "\n"
		}
		if s.erasureCheckPasses(asDrillAdmin+check) != clean {
			s.t.Errorf("erasure check of a restore from %s: clean = %t, want %t", source, !clean, clean)
		}
		s.wantContains(s.runCommandBlocks(asDrillAdmin+"ONCED_CA_FILE= ONCED_ENDPOINTS=http://10.0.0.9:4747 onced key get erased-0003"), "committed")
		node.Kill()
	}
	for file, want := range map[string]bool{"payments.onced": true, "new.onced": false} {
		if saved, err := os.ReadFile(filepath.Join(s.dir, file)); err != nil || strings.Contains(string(saved), erasedCustomer) != want {
			s.t.Errorf("%s should have the customer's address: %t (%v)", file, want, err)
		}
	}
}

func (s *shopDeployment) checkAuditExportRunbook() {
	s.runSectionAndCheckOutput(auditPage, "Find entries")
	s.wantContains(s.runCommandBlocks("onced audit -n paymnts"), "no such entries", "exists now")
	page := commandBlocks(s.t, auditPage, "Export the trail")
	once := s.runCommandBlocks(page[0] + "cat audit.jsonl")
	if unique := s.runCommandBlocks(`rm audit.cursor; printf '{"sequ' >>audit.jsonl`, page[0], page[1]); unique != once {
		s.t.Errorf("without repeated entries the export is\n%s\nwant\n%s", unique, once)
	}
}

// checkAuditExportRotation leaves all earlier entries in a compressed file, where the other pages must find them.
// Each file ends with half a line.
func (s *shopDeployment) checkAuditExportRotation() {
	page := manual.Read(s.t, auditPage)
	export := page.Section("Export the trail")
	job := manual.ReplaceExample(s.t, export.Blocks()[1].Text, "* * * * * cd /srv/onced", "cd "+s.dir)
	s.writeFile("cron-job", manual.ReplaceExample(s.t, job, "/usr/local/bin/onced", s.binary))
	s.writeFile("logrotate.conf", manual.ReplaceExample(s.t, page.Section("Rotate the export").Blocks()[0].Text, "/srv/onced", s.dir))

	for _, key := range []string{"rotated-0001", "rotated-0002"} {
		s.runCommandBlocks("chmod go-w .; logrotate --force --state logrotate.state logrotate.conf\nonced cancel " + key + " --reason withdrawn")
		s.runOnAdminMachine(`env -i PATH=/usr/bin:/bin sh cron-job; printf '{"sequ' >>audit.jsonl`)
	}
	s.wantContains(s.runCommandBlocks("test -s audit.jsonl.2.gz", export.ShellBlocks()[1]), "stolen-0001", "rotated-0001", "rotated-0002")
}

func (s *shopDeployment) restoreThenRevokeAndEraseAgain(leaked string) {
	s.loseDataAndWitnesses()
	s.wantRecoveryTaskRefused(0, taskRestore, "the archive is newer than this backup")
	s.runOnAdminMachine(loadArchiveEnv + `rm -r "${ONCED_ARCHIVE:?}"/*`) // it would keep the revocations and redactions
	restored := regexp.MustCompile(`log time (\S+Z)`).FindStringSubmatch(s.asRoot(0, s.recoveryTaskCommands(taskRestore)))[1]
	s.proc[0].WaitForLine("cluster n1 ready")
	if !s.acceptsToken(leaked) || s.acceptsToken(s.adminToken()) {
		s.t.Fatal("the restore has not brought back the former tokens")
	}
	admin := regexp.MustCompile(`onced_a_\S+`).FindString(
		s.runCommandBlocks(strings.Replace(commandBlocks(s.t, tokensPage, "A lost admin token")[0], "unset ONCED_TOKEN\n", "", 1)))
	s.runOnAdminMachine("sed -i 's/^export ONCED_TOKEN=.*/export ONCED_TOKEN=" + admin + "/' onced-cluster/admin/env.sh")
	s.wantContains(s.runCommandBlocks(commandBlocks(s.t, leakPage, "After a restore")...),
		"token.add shop-gateway-2 write shop", "token.rm shop-gateway write shop")
	s.runPageSteps(leakPage, 1, 3)
	if s.acceptsToken(leaked) {
		s.t.Error("the leaked token still works")
	}

	check := stepCommands(s.t, erasePage, 3)[0]
	if s.erasureCheckPasses(check) {
		s.t.Fatal("the restore has not brought back the responses")
	}
	s.runCommandBlocks("rm records.txt",
		manual.ReplaceExample(s.t, commandBlocks(s.t, erasePage, "After a restore")[0], "2026-12-17T13:00:00.000Z", restored))
	s.runPageSteps(erasePage, 2, 2)
	if !s.erasureCheckPasses(check) {
		s.t.Error("the responses are still there")
	}
	var body string
	nodetest.Eventually(s.t, "the gateway reaches the restored cluster", func() bool {
		body = s.pay("erased-0002", erasedCustomer)
		return !strings.HasPrefix(body, "503 ")
	})
	s.wantContains(body, "idempotency_duplicate")
}
