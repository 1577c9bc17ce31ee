package e2e

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

var moveRecords = flag.Int("move.records", 0, "further records in TestRunbookMoveANamespace, which logs how long new keys wait")

const asSecondAdmin = ". ./second/onced-cluster/admin/env.sh\n"

// namespaceMove has the first cluster on machines 0 to 2, and the second on 3 to 5.
type namespaceMove struct {
	*systemdDeployment
	swept, paid, uncertain string // keys from before the move

	charges map[string]int // by key, counted in the service; under mu
	fresh   []string       // the new keys of the forgotten caller; under mu
}

func TestRunbookMoveANamespace(t *testing.T) {
	m := startClusterToSplit(t)
	forgotten := m.startPaymentsGateway(0, asAdmin, "first.token")
	m.runKeysBeforeTheMove(forgotten)
	m.prepareSecondCluster()
	stopCaller := m.keepSendingKeys(forgotten)

	began := time.Now()
	m.followMoveSteps(1, 2)
	m.wantResponse(forgotten, newUUIDv7(time.Now().Add(time.Second)), "idempotency_held") // beyond the short lead
	m.wantContains(m.followMoveSteps(3, 3), "the response is readable")
	waited := time.Since(began)

	m.wantWrongOrderOrClusterRefused()
	m.wantNoDeletionWithoutAMove()

	began = time.Now()
	waiting := newUUIDv7(time.Now())
	m.wantResponse(forgotten, waiting, "idempotency_held")
	if out := m.followMoveSteps(4, 4); strings.Contains(out, "warning") {
		t.Errorf("the move's diff printed a warning, want none:\n%s", out)
	}
	waited += time.Since(began)

	m.wantOnlyCopyKept()

	began = time.Now()
	m.followMoveSteps(5, 6)
	moved := m.startPaymentsGateway(3, asSecondAdmin, "payments-second.token")
	m.wantResponse(moved, waiting, "charged "+waiting)
	t.Logf("with %d further records, new keys waited %.1f s", *moveRecords, (waited + time.Since(began)).Seconds())

	m.wantOnlyCopyKept()
	m.wantBlockRefused("calling off at a first cluster that has the namespace again, as after a restore",
		strings.ReplaceAll(m.callOffBlock(), "payments", "webhooks"))
	m.wantBlockRefused("step 5 again, after the callers have come", stepCommands(t, movePage, 5)[0])
	m.wantEachNamespaceInOneCluster(forgotten, moved)
	stopCaller()
	m.restartBothAndCheckArchives()
	m.wantEachNamespaceInOneCluster(forgotten, moved)
	m.wantNoSecondCharge(moved)
}

// startClusterToSplit starts the first cluster, with encryption, an archive and two namespaces.
func startClusterToSplit(t *testing.T) *namespaceMove {
	nodetest.NeedPrograms(t, "jq")
	t.Parallel()
	m := &namespaceMove{systemdDeployment: &systemdDeployment{fakeMachines: newFakeMachines(t)}, charges: map[string]int{}}
	m.binary = nodetest.BuildOnced(t)
	service := httptest.NewServer(http.HandlerFunc(m.serveCharge))
	t.Cleanup(service.Close)
	m.service = service.URL

	page := commandBlocks(t, byHandPage, "Start a cluster")
	m.runOnAdminMachine(manual.ReplaceExample(t, page[0], "onced init", "onced init --encrypt"))
	m.runCommandBlocks(page[1])
	m.bootstrapAndAwaitReady()
	m.switchFromBackupsToArchive(filepath.Join(m.dir, "archive", "first"))
	m.runCommandBlocks(`onced ns set payments --caller header:X-User-Id --birth-lead 1s --retention 1h
		onced ns set webhooks --birth-lead 1s
		onced token create gateway --role write -n '*' -o json | jq -r .secret >first.token`)

	if *moveRecords > 0 {
		m.runCommandBlocks(fmt.Sprintf(`onced ns hold payments --reason filling
			{ echo key,verdict,response; seq -f 'order-%%034.0f,committed,"""%s"""' %d; } | onced import -n payments --stored --from -
			onced ns open payments --reason filled`, strings.Repeat("x", 62), *moveRecords))
	}
	return m
}

// serveCharge counts a charge, and loses the response to the uncertain key.
func (m *namespaceMove) serveCharge(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := r.Header.Get("Idempotency-Key")
	m.charges[key]++
	if key == m.uncertain {
		panic(http.ErrAbortHandler)
	}
	fmt.Fprint(w, "charged ", key)
}

func newUUIDv7(born time.Time) string {
	ms := born.UnixMilli()
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", ms>>16, ms&0xffff, rand.Int64N(1<<48))
}

// startPaymentsGateway starts a gateway on machine i for the cluster of env, and returns its URL.
func (m *namespaceMove) startPaymentsGateway(i int, env, tokenFile string) string {
	m.runOnAdminMachine(env + `for node in ${ONCED_ENDPOINTS//,/ }; do onced token ls --endpoints $node; done`) // each has applied the token
	nodetest.StartProgram(m.t, "bash", "-c", `cd "$0"; `+env+`unset ONCED_TOKEN; exec "$@"`, m.dir, m.binary, "gateway",
		"--namespace", "payments", "--token-file", tokenFile, "--upstream", m.service, "--trusted-proxies", "127.0.0.0/8",
		"--listen", m.host(i)+":4780", "--admin-listen", m.host(i)+":4781").WaitForLine("gateway on")
	return "http://" + m.host(i) + ":4780"
}

func (m *namespaceMove) runKeysBeforeTheMove(gateway string) {
	m.runCommandBlocks("onced ns set payments --ttl 1s --retention 1s")
	m.swept = newUUIDv7(time.Now())
	m.wantResponse(gateway, m.swept, "charged")
	nodetest.Eventually(m.t, "the sweep has removed the first key", func() bool {
		return m.runCommandBlocks("onced status -o json | jq '.stats.namespaces.payments | .pending + .committed + .expired'") ==
			fmt.Sprintln(*moveRecords)
	})
	m.runCommandBlocks("onced ns set payments --ttl 24h --retention 1h; onced backup save early.onced")

	m.mu.Lock()
	m.paid, m.uncertain = newUUIDv7(time.Now()), newUUIDv7(time.Now())
	m.mu.Unlock()
	m.wantResponse(gateway, m.paid, "charged")
	m.postChargeUntilFinal(gateway, keyWithCaller{m.uncertain, "alice"})
	m.wantResponse(gateway, m.uncertain, "idempotency_uncertain")
}

func (m *namespaceMove) prepareSecondCluster() {
	page := commandBlocks(m.t, movePage, "Prepare the machines")
	page[0] = manual.ReplaceExample(m.t, page[0], "s3://acme-onced", filepath.Join(m.dir, "archive"))
	page[0] = manual.ReplaceExample(m.t, page[0], "?region=eu-west-1", "")
	m.runCommandBlocks(page...)
}

// keepSendingKeys is the forgotten caller. It sends old, uncertain and new keys, whatever the responses are.
func (m *namespaceMove) keepSendingKeys(gateway string) (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var caller sync.WaitGroup
	caller.Go(func() {
		for pace := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-pace {
			fresh := newUUIDv7(time.Now())
			m.mu.Lock()
			m.fresh = append(m.fresh, fresh)
			m.mu.Unlock()

			for _, key := range []string{m.swept, m.paid, m.uncertain, fresh} {
				sendChargeOnce(ctx, gateway, key)
			}
		}
	})
	return func() { cancel(); caller.Wait() }
}

// sendChargeOnce returns the status of the response, or 0 if there is none.
func sendChargeOnce(ctx context.Context, gateway, key string) int {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, gateway+"/charges", strings.NewReader("{}"))
	r.Header = http.Header{"Idempotency-Key": {key}, "X-User-Id": {"alice"}}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

// followMoveSteps returns what the last block has printed.
func (m *namespaceMove) followMoveSteps(first, last int) (printed string) {
	m.t.Helper()
	for number := first; number <= last; number++ {
		printed = m.runCommandBlocks(stepCommands(m.t, movePage, number)...)
	}
	return printed
}

// wantWrongOrderOrClusterRefused pastes blocks when they would do harm.
func (m *namespaceMove) wantWrongOrderOrClusterRefused() {
	block := func(number int) string { return stepCommands(m.t, movePage, number)[0] }
	for mistake, pasted := range map[string]string{
		"step 1 again, with the raised lead":         block(1),
		"step 2 again, after the restore":            block(2),
		"step 4 with keys that ran after the backup": manual.ReplaceExample(m.t, block(4), "move.onced", "early.onced"),
		"step 4 at the second cluster":               manual.ReplaceExample(m.t, block(4), "./onced-cluster", "./second/onced-cluster"),
		"step 5 at the first cluster":                manual.ReplaceExample(m.t, block(5), "./second/onced-cluster", "./onced-cluster"),
		"step 6 before the deletion":                 block(6),
	} {
		m.wantBlockRefused(mistake, pasted)
	}
}

func (m *namespaceMove) callOffBlock() string {
	return commandBlocks(m.t, movePage, "Call the move off")[0]
}

// wantNoDeletionWithoutAMove pastes step 4 for namespaces that only the first cluster can serve.
func (m *namespaceMove) wantNoDeletionWithoutAMove() {
	deletion := stepCommands(m.t, movePage, 4)[0]
	m.runCommandBlocks("onced ns hold webhooks --reason moving")
	m.wantContains(m.runCommandBlocks(strings.ReplaceAll(m.callOffBlock(), "payments", "webhooks")), "The move is off.")
	m.wantBlockRefused("step 4 after the move was called off", strings.ReplaceAll(deletion, "payments", "webhooks"))

	m.runCommandBlocks("onced ns set late; onced ns hold late --reason moving; onced backup save late.onced")
	m.wantBlockRefused("step 4 for a namespace that the second cluster lacks",
		strings.NewReplacer("payments", "late", "move.onced", "late.onced").Replace(deletion))
}

// wantOnlyCopyKept pastes step 4 after the deletion. No diff may run, because its warning would call the move off.
func (m *namespaceMove) wantOnlyCopyKept() {
	if out := m.followMoveSteps(4, 4); !strings.HasPrefix(out, "Step 4 is already done") {
		m.t.Errorf("step 4 again printed this, want only that it is done:\n%s", out)
	}
	m.wantBlockRefused("calling off after the deletion", m.callOffBlock())
}

func (m *namespaceMove) wantBlockRefused(mistake, pasted string) {
	m.t.Helper()
	if out := m.runOnAdminMachine("set +e\n" + pasted + "echo exit $?"); !strings.HasSuffix(out, "exit 1\n") &&
		!strings.HasSuffix(out, "exit 4\n") {
		m.t.Fatalf("%s: got this output, want exit 1, or 4 for a missing namespace:\n%s", mistake, out)
	}
}

func (m *namespaceMove) wantResponse(gateway, key, want string) {
	m.t.Helper()
	if status, body := m.postChargeUntilFinal(gateway, keyWithCaller{key, "alice"}); !strings.Contains(body, want) {
		m.t.Fatalf("key %s at %s: got %d %s, want %q", key, gateway, status, body, want)
	}
}

func (m *namespaceMove) wantEachNamespaceInOneCluster(forgotten, moved string) {
	m.t.Helper()
	fresh := newUUIDv7(time.Now())
	for key, want := range map[string]string{
		m.swept: "idempotency_key_expired", m.paid: "charged " + m.paid, m.uncertain: "idempotency_uncertain", fresh: "charged " + fresh,
	} {
		if got := sendChargeOnce(m.t.Context(), forgotten, key); got != http.StatusServiceUnavailable {
			m.t.Errorf("key %s at the forgotten gateway: status = %d, want 503", key, got)
		}
		m.wantResponse(moved, key, want)
	}

	reserve := "onced reserve " + fresh
	m.wantContains(m.runCommandBlocks(reserve+" -n webhooks"), "reserved")
	m.wantContains(m.runCommandBlocks(reserve+" -n payments || true"), "namespace_retired")
	for command, want := range map[string]string{
		reserve + " -n webhooks":                               "namespace_retired",
		"ONCED_TOKEN=$(cat payments-second.token) " + reserve:  "forbidden",
		"ONCED_TOKEN=$(cat first.token) " + reserve:            "unauthorized",
		"ONCED_TOKEN=" + m.adminToken() + " " + reserve:        "unauthorized",
		"onced ns get payments -o json | jq .policy.birthLead": `"1s"`,
		"onced encryption status":                              "Encryption is on",
	} {
		m.wantContains(m.runOnAdminMachine(asSecondAdmin+command+" || true"), want)
	}
}

// restartBothAndCheckArchives stops all six nodes once each has written to its cluster's archive, and starts them again.
func (m *namespaceMove) restartBothAndCheckArchives() {
	m.wantEachClusterInItsArchive()
	for i := range 6 {
		m.killUnit(i)
	}
	for i := range 6 {
		m.startUnit(i)
	}
	for i := range 6 {
		m.procByHost[m.host(i)].WaitForLine(" ready, leader ")
	}
	m.wantEachClusterInItsArchive()
}

func (m *namespaceMove) wantEachClusterInItsArchive() {
	const metrics = `for node in ${ONCED_ENDPOINTS//,/ }; do curl -s --cacert $ONCED_CA_FILE -H "Authorization: Bearer $ONCED_TOKEN" $node/metrics; done`
	for name, folder := range map[string]string{"first": ".", "second": "second"} {
		inFolder := "cd " + folder + "\n"
		nodetest.Eventually(m.t, "each node of the "+name+" cluster has archived every decision", func() bool {
			return strings.Count(m.runOnAdminMachine(inFolder+asAdmin+metrics), "\nonced_archive_lag_seconds 0\n") == 3
		})
		id := strings.TrimSpace(m.runOnAdminMachine("cat " + name + ".id"))
		m.wantContains(m.runOnAdminMachine(inFolder+commandBlocks(m.t, backupsPage, "Check the archive")[0]), ": whole: cluster "+id)
	}
}

// wantNoSecondCharge retries at the second cluster all that the forgotten caller has sent to the first.
func (m *namespaceMove) wantNoSecondCharge(moved string) {
	m.mu.Lock()
	keys := slices.AppendSeq(slices.Clone(m.fresh), maps.Keys(m.charges))
	m.mu.Unlock()
	for _, key := range keys {
		m.postChargeUntilFinal(moved, keyWithCaller{key, "alice"})
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	for key, count := range m.charges {
		if count != 1 {
			m.t.Errorf("key %s was charged %d times, want once", key, count)
		}
	}
	m.t.Logf("the forgotten caller sent %d new keys, and the service charged %d keys", len(m.fresh), len(m.charges))
}
