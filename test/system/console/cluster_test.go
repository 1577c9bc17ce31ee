package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// testCluster is a cluster of three processes with TLS and credentials, set up with onced
// init.
type testCluster struct {
	*nodetest.Cluster
	t testing.TB // the current subtest
}

func startCluster(t testing.TB) *testCluster { return &testCluster{nodetest.StartCluster(t), t} }

func (c *testCluster) url(i int) string { return c.URLs()[i] }

// callAsAdmin sends a call to node i as the admin. With a nil body it is a GET.
func (c *testCluster) callAsAdmin(i int, path string, body, into any) int {
	c.t.Helper()
	method, sent := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		sent, _ = json.Marshal(body)
	}
	r, err := http.NewRequest(method, c.url(i)+path, bytes.NewReader(sent))
	if err != nil {
		c.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+c.Token)
	response, err := c.Client.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if err == nil && into != nil {
		err = json.Unmarshal(got, into)
	}
	if err != nil {
		c.t.Fatalf("reading the response of %s: %v\n%s", path, err, got)
	}
	return response.StatusCode
}

// awaitLeaderAndFollower returns the numbers of the leader and of a follower.
func (c *testCluster) awaitLeaderAndFollower(ask int) (leads, follows int) {
	c.t.Helper()
	nodetest.Eventually(c.t, "a node leads", func() bool {
		var s idem.ClusterStatus
		c.callAsAdmin(ask, "/v1/cluster", nil, &s)
		if s.Leader == nil {
			return false
		}
		leads = int((*s.Leader)[1] - '1')
		return true
	})
	return leads, (leads + 1) % len(c.Procs)
}

// makeUncertainKeys claims keys with such a short lease that they are uncertain at once.
func (c *testCluster) makeUncertainKeys(namespace, operation, holder string, keys ...string) {
	c.t.Helper()
	for from := 0; from < len(keys); from += 1000 {
		var operations []map[string]any
		for _, key := range keys[from:min(len(keys), from+1000)] {
			reserve := map[string]any{"op": "reserve", "key": key, "operation": operation, "holder": holder, "lease": "100ms"}
			maps.DeleteFunc(reserve, func(_ string, value any) bool { return value == "" })
			operations = append(operations, reserve)
		}
		var response idem.BatchAnswer
		code := c.callAsAdmin(0, "/v1/namespaces/"+namespace+"/batch", map[string]any{"operations": operations}, &response)
		if code != http.StatusOK || response.Results[0].Status != http.StatusCreated {
			c.t.Fatalf("batch of reserves: status = %d, want 200 with 201 for its first key: %v", code, response)
		}
	}
}

func (c *testCluster) awaitUncertainCount(namespace string, n int64) {
	c.t.Helper()
	nodetest.Eventually(c.t, fmt.Sprintf("%d keys are uncertain in %s", n, namespace), func() bool {
		var list idem.UncertainList
		c.callAsAdmin(0, "/v1/uncertain?limit=1&namespace="+namespace, nil, &list)
		return list.Total == n
	})
}

func (c *testCluster) createNamespace(name string) { c.createNamespaceWithPolicy(name, "{}") }

func (c *testCluster) createNamespaceWithPolicy(name, policy string) {
	c.t.Helper()
	r, _ := http.NewRequest(http.MethodPut, c.url(0)+"/v1/namespaces/"+name, strings.NewReader(policy))
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+c.Token)
	response, err := c.Client.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusCreated {
		c.t.Fatalf("creating namespace %s: status = %s, want 201", name, response.Status)
	}
}

// createTokenForMailNamespace returns a new token for the namespace mail, which node 0 knows.
func (c *testCluster) createTokenForMailNamespace(name, role string) string {
	c.t.Helper()
	var made idem.Credential
	c.callAsAdmin(0, "/v1/tokens", map[string]any{"name": name, "role": role, "namespaces": []string{"mail"}}, &made)
	c.callAsAdmin(0, "/v1/uncertain?limit=1", nil, nil) // a strong read waits until a follower has applied it
	return made.Secret
}

func numberedKeys(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s-%05d", prefix, i)
	}
	return keys
}

// TestConsoleWorksThroughAClusterOutage plays through an outage on a real cluster. The parts that need
// all nodes come first.
func TestConsoleWorksThroughAClusterOutage(t *testing.T) {
	c := startCluster(t)
	for _, name := range []string{"payments", "mail"} {
		c.createNamespace(name)
	}
	t.Run("the commands of the empty console give a key with a response", c.testEmptyConsoleCommands)
	t.Run("a stuck key is settled by the keyboard alone", c.testResolveByKeyboard)
	t.Run("another namespace is not seen", c.testOtherNamespaceIsHidden)
	t.Run("a held namespace is in the headline", c.testHeldNamespaceIsShown)
	t.Run("a key that waits for a retry is freed for all attempts", c.testReleaseOfRedrivableKey)
	t.Run("a key is found by what was sent and who sent it", c.testFindBySentKey)
	t.Run("an order is found by its number, and its response is readable", c.testFindByOrderNumber)
	t.Run("keys are grouped, searched and exported as on the command line", c.testExportMatchesCLI)
	t.Run("an export has exactly the chosen keys", c.testExportHasExactlyTheChosenKeys)
	t.Run("a search shows all matches, and keys as they were sent", c.testSearchShowsAllMatches)
	t.Run("a verdict whose response was lost is reported as recorded", c.testRepeatedVerdictIsReportedAsRecorded)
	t.Run("a response that cannot be replayed is refused", c.testUnreplayableResponseIsRefused)
	t.Run("a namespace that rejects duplicates promises no replay", c.testRejectingNamespacePromisesNoReplay)
	t.Run("keys that the next caller takes over need no operator", c.testRerunKeysNeedNoOperator)
	t.Run("a kept key says so", c.testKeptForeverIsShown)
	t.Run("a key is unbound, with the verdict or after it", c.testUnbindKey)
	t.Run("retries get what the form and the page say", c.testRetriesGetWhatThePageSays)
	t.Run("thousands are settled together", c.testBulkResolve)
	t.Run("events come as they happen", c.testLiveEvents)
	t.Run("onced console signs in for the browser", c.testConsoleCommandSignsIn)
	t.Run("a new leader shows, and a node that is killed", c.testLeaderChangeIsShown)
	t.Run("the page outlives its node", c.testPageOutlivesItsNode)
	t.Run("without a majority it shows what the node knows", c.testPagesWithoutMajority)
}

// preciseResponse contains numbers that JavaScript would format differently.
const preciseResponse = `{"amount":10.10,"chargeId":12345678901234567890}`

func (c *testCluster) testResolveByKeyboard(t *testing.T) {
	c.t = t
	c.makeUncertainKeys("payments", "charges.create", "gw-1", "charge-7001")
	b := openTab(t, c.url(0), "#/")
	b.signIn(c.Token)
	b.waitForText("main h2", "Needs an operator")
	b.waitForText("nav", "Uncertain1")

	b.press("/")
	b.typeText("charge-7001")
	b.press("\r")
	b.waitForPage("#/key/payments/charge-7001")
	b.waitForText("main", "The lease ended before the holder reported an outcome")

	tabTo := func(name string) {
		t.Helper()
		for range 40 {
			if evalJS[string](b, `document.activeElement.name || document.activeElement.innerText`) == name {
				return
			}
			b.press("\t")
		}
		t.Fatalf("the tab key does not lead to %s within 40 presses", name)
	}

	tabTo("verdict")
	b.press(" ")
	tabTo("response")
	b.typeText(preciseResponse)
	tabTo("reason")
	b.typeText(hostileHTML)
	tabTo("actor")
	b.typeText("alice")
	b.press("\r")
	b.waitForText("main .title", "committed")

	b.do(click("main [aria-expanded]"))
	b.waitForText("main pre", `"amount": 10.10`)
	b.waitForText("main", hostileHTML)
	if evalJS[bool](b, `document.title === 'run' || Boolean(document.querySelector('img'))`) {
		t.Error("a reason was taken for HTML")
	}

	b.press("g", "a")
	b.waitForPage("#/audit")
	b.waitForText("main", hostileHTML)

	var next idem.Answer
	reserve := map[string]string{"key": "charge-7001", "operation": "charges.create"}
	code := c.callAsAdmin(1, "/v1/namespaces/payments/reserve", reserve, &next)
	if code != http.StatusOK || string(next.Record.Response) != preciseResponse {
		t.Errorf("reserve after the verdict: got %d with %s, want 200 with %s", code, next.Record.Response, preciseResponse)
	}
}

func (c *testCluster) testOtherNamespaceIsHidden(t *testing.T) {
	c.t = t
	token := c.createTokenForMailNamespace("mail-team", "operator")
	c.makeUncertainKeys("payments", "charges.create", "gw-1", "charge-7002")
	b := openTab(t, c.url(0), "#/")
	b.signIn(token)
	for _, page := range []string{"#/", "#/uncertain", "#/keys", "#/live", "#/find/charge-7002", "#/key/payments/charge-7002", "#/keys/payments"} {
		evalJS[string](b, fmt.Sprintf("location.hash = %q", page))
		b.waitForPage(page)
		b.waitUntil("document.querySelector('main h1')")
		text := evalJS[string](b, `document.querySelector('main').innerText + document.querySelector('nav').innerText`)
		showsNamespace := strings.Contains(strings.ReplaceAll(text, "charge-7002", ""), "payments")
		if showsNamespace && !strings.Contains(page, "payments") || strings.Contains(text, "charges.create") {
			t.Errorf("%s shows data of payments to an API token that is only for mail:\n%s", page, text)
		}
	}
}

func (c *testCluster) testBulkResolve(t *testing.T) {
	c.t = t
	c.makeUncertainKeys("mail", "mail.send", "gw-1", numberedKeys("receipt", 3000)...)
	c.makeUncertainKeys("mail", "mail.remind", "gw-2", numberedKeys("reminder", 600)...)
	c.awaitUncertainCount("mail", 3600)

	b := openTab(t, c.url(1), "#/uncertain?namespace=mail")
	b.signIn(c.Token)
	b.waitForText("main h1", "3,600 uncertain keys")
	b.do(click(".groups tbody tr:nth-child(1) input"))
	b.waitForText(".tray", "3,000 keys selected")
	b.do(click(".groups tbody tr:nth-child(2) input"))
	b.waitForText(".tray", "3,600 keys selected")

	b.do(click(".tray button"), click(".sheet .risk"))
	b.waitForText(".sheet", "Type the number of keys to confirm: 3600")
	b.do(click(".sheet .choice:nth-of-type(2)"))
	b.press("\t") // from the verdict to the fields that depend on it
	b.press("\t")
	b.typeText("the mail server had lost its queue")
	b.press("\t")
	b.typeText("alice")
	b.press("\r")
	b.waitForText(".sheet h2", "3,600 keys resolved")

	var list idem.UncertainList
	if c.callAsAdmin(2, "/v1/uncertain?namespace=mail", nil, &list); list.Total != 0 {
		t.Errorf("%d keys are uncertain after the console settled all, want 0", list.Total)
	}
	var next idem.Answer
	reserve := map[string]string{"key": "reminder-00599", "operation": "mail.remind"}
	c.callAsAdmin(2, "/v1/namespaces/mail/reserve", reserve, &next)
	if next.Record == nil || next.Record.Status != "failed" {
		t.Errorf("reserve after the verdict = %+v, want a failed record", next)
	}
}

func (c *testCluster) testHeldNamespaceIsShown(t *testing.T) {
	c.t = t
	b := openTab(t, c.url(0), "#/")
	b.signIn(c.Token)
	c.callAsAdmin(0, "/v1/namespaces/payments/hold", map[string]string{"reason": hostileHTML}, nil)
	b.waitForText("#health", "payments is held")
	b.waitForText("main", hostileHTML)

	token := c.createTokenForMailNamespace("mail-reader", "read")
	b.do(click("#who button"))
	b.signIn(token)
	b.waitForText("#health", "Healthy")
	c.callAsAdmin(0, "/v1/namespaces/payments/open", map[string]string{"reason": "nothing ran"}, nil)
}

func (c *testCluster) testReleaseOfRedrivableKey(t *testing.T) {
	c.t = t
	var grant idem.Answer
	c.callAsAdmin(0, "/v1/namespaces/mail/reserve", map[string]string{"key": "letter-0001", "lease": "100ms", "redriveFor": "1h"}, &grant)
	b := openTab(t, c.url(0), "#/")
	b.signIn(c.Token)
	b.waitForText("main", "key can be settled by a retry")
	b.press("g", "u")
	b.waitForText("main", "a retry, until ")
	b.do(click(`a[href$="letter-0001"]`))
	b.waitForText("main", ", a retry can settle this key.")
	b.waitForText(".ids", "Effect id\n"+grant.EffectID)
	b.do(click(".risk"), typeInto("#sure", "letter-0001"), typeInto("#reason", "not at the printer"), typeInto("#actor", "alice"), click("form .danger"))
	b.waitUntil(`document.activeElement.id === 'allAttempts'`) // the form insists on it
	b.press(" ")
	b.waitUntil(`document.querySelector('form code').textContent.includes('--all-attempts')`)
	b.do(click("form .danger"))
	b.waitForText("main .title", "released")
}

func (c *testCluster) testFindBySentKey(t *testing.T) {
	c.t = t
	const sent = "q+/Z?w=="
	c.makeUncertainKeys("payments", "charges.create", "gw-1", idem.StoredKey("17", ""), idem.StoredKey(sent, "alice"), idem.StoredKey(sent, "bob"))
	b := openTab(t, c.url(0), "#/find/17")
	b.signIn(c.Token)
	b.do(click(`.search tbody tr:first-child a[title$="` + idem.StoredKey("17", "") + `"]`)) // other digests contain 17
	b.waitForPage("#/key/payments/" + idem.StoredKey("17", ""))
	b.press("/")
	b.typeText(sent + "\r")
	b.waitForText("main h1", "No such key")
	b.do(typeInto("[name=caller]", "bob"), click("main form button"))
	b.waitForPage("#/key/payments/" + idem.StoredKey(sent, "bob"))
}

func (c *testCluster) testLiveEvents(t *testing.T) {
	c.t = t
	b := openTab(t, c.url(2), "#/live")
	b.signIn(c.Token)
	b.waitForText("main", "Connected")
	c.makeUncertainKeys("payments", "charges.create", "gw-1", "charge-7003")
	b.waitForText(".live li", "charge-7003")
}

// openThroughConsoleCommand starts onced console with an API token, and opens its address.
func (c *testCluster) openThroughConsoleCommand(secret string) *browserTab {
	t := c.t
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	command := nodetest.Start(t, "console", "--no-open", "-o", "json", "--endpoints", c.url(0)+","+c.url(1),
		"--ca-file", filepath.Join(c.Dir, "admin", "ca.crt"), "--token-file", token)
	var made struct{ Address string }
	if err := json.Unmarshal([]byte(command.WaitForLine("address")), &made); err != nil {
		t.Fatal(err)
	}
	origin, path, _ := strings.Cut(made.Address, "/open/")
	return openTab(t, origin, "open/"+path)
}

func (c *testCluster) testConsoleCommandSignsIn(t *testing.T) {
	c.t = t
	b := c.openThroughConsoleCommand(c.createTokenForMailNamespace("leaves-the-team", "admin"))
	b.waitForText("#health", "Healthy.")
	b.waitForText("#who", "admin")
	if evalJS[bool](b, `Boolean(document.querySelector('#who button'))`) {
		t.Error("the page offers to forget an API token, although it has none")
	}
	b.press("g", "l")
	b.waitForText("main", "Connected")

	c.runOnced("token", "revoke", "leaves-the-team")
	b.waitForText("main", "Restart onced console")
	if evalJS[bool](b, `Boolean(document.getElementById('token'))`) {
		t.Error("the page asks for an API token, although onced console would replace it")
	}
}

func (c *testCluster) testLeaderChangeIsShown(t *testing.T) {
	c.t = t
	first, stays := c.awaitLeaderAndFollower(0)
	b := openTab(t, c.url(stays), "#/")
	b.signIn(c.Token)
	b.waitForText("#health", fmt.Sprintf("n%d leads", first+1))
	c.Procs[first].Kill()
	killed := time.Now()
	b.waitForText("#health", "Working, but the next loss stops all writes: bring back")
	var second int
	nodetest.Eventually(t, "another node leads", func() bool {
		second, _ = c.awaitLeaderAndFollower(stays)
		return second != first
	})
	elected := time.Now()
	b.waitForText("#health", fmt.Sprintf("n%d leads", second+1))
	t.Logf("killed, %.1f s later elected, %.1f s later on the page", elected.Sub(killed).Seconds(), time.Since(elected).Seconds())
	b.waitForText("main", "unreachable")
	c.StartNode(first)
	c.Procs[first].WaitForLine("ready, leader")
	b.waitForText("#health", "3 of 3 nodes answer")
}

func (c *testCluster) testPageOutlivesItsNode(t *testing.T) {
	c.t = t
	b := openTab(t, c.url(0), "#/nodes")
	b.signIn(c.Token)
	b.waitForText("#health", "Healthy")
	c.Procs[0].Kill()
	b.waitForText("#health", nodetest.Address(c.Port)+" does not respond. This is the last known state")
	b.waitForText("main", "follower") // from the last update
	b.waitUntil(fmt.Sprintf("document.querySelector('#health a').href === %q", c.url(1)+"/"))
	c.StartNode(0)
	b.waitForText("#health", "Healthy")
}

func (c *testCluster) testPagesWithoutMajority(t *testing.T) {
	c.t = t
	c.makeUncertainKeys("payments", "charges.create", "gw-1", "charge-7004")
	nodetest.Eventually(t, "the key is uncertain", func() bool { // the page reads its list only once
		var record idem.Record
		c.callAsAdmin(0, "/v1/namespaces/payments/records/charge-7004", nil, &record)
		return record.Status == "uncertain"
	})
	b := openTab(t, c.url(0), "#/uncertain?namespace=payments")
	b.signIn(c.Token)
	b.waitForText("main", "charge-7004")
	c.Procs[1].Kill()
	c.Procs[2].Kill()
	b.waitForText("#health", "No majority: 1 of 3 nodes answer, 2 are needed.")
	b.do(click(`a[href$="charge-7004"]`))
	b.waitForText("form", "Nothing can be recorded now")
	b.press("g", "a")
	b.waitForText("main td:has(summary)", "reminder-00599 in mail")
	b.press("g", "o")
	b.waitForText("main", "Needs an operator")

	fresh := openTab(t, c.url(0), "#/")
	fresh.do(typeInto("#token", "mistyped\r"))
	fresh.waitForText("main", "check the API token")
	fresh.signIn(c.Token)
	fresh.waitForText("#health", "bring back n2 or n3")
}
