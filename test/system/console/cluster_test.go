package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// cluster is a cluster of three processes with TLS and credentials, set up with onced
// init.
type cluster struct {
	*nodetest.Cluster
	t testing.TB // the current subtest
}

func startCluster(t testing.TB) *cluster { return &cluster{nodetest.StartCluster(t), t} }

func (c *cluster) url(i int) string { return c.URLs()[i] }

// call sends a call to node i as the admin. With a nil body it is a GET.
func (c *cluster) call(i int, path string, body, into any) int {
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
	answer, err := c.Client.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer answer.Body.Close()
	got, err := io.ReadAll(answer.Body)
	if err == nil && into != nil {
		err = json.Unmarshal(got, into)
	}
	if err != nil {
		c.t.Fatalf("reading the response of %s: %v\n%s", path, err, got)
	}
	return answer.StatusCode
}

// leader returns the numbers of the leader and of a follower.
func (c *cluster) leader(ask int) (leads, follows int) {
	c.t.Helper()
	nodetest.Eventually(c.t, "a node leads", func() bool {
		var s idem.ClusterStatus
		c.call(ask, "/v1/cluster", nil, &s)
		if s.Leader == nil {
			return false
		}
		leads = int((*s.Leader)[1] - '1')
		return true
	})
	return leads, (leads + 1) % len(c.Procs)
}

// leave claims keys with such a short lease that they are uncertain at once.
func (c *cluster) leave(namespace, operation, holder string, keys ...string) {
	c.t.Helper()
	for from := 0; from < len(keys); from += 1000 {
		var operations []map[string]any
		for _, key := range keys[from:min(len(keys), from+1000)] {
			operations = append(operations, map[string]any{"op": "reserve", "key": key, "operation": operation, "holder": holder, "lease": "100ms"})
		}
		var answer idem.BatchAnswer
		code := c.call(0, "/v1/namespaces/"+namespace+"/batch", map[string]any{"operations": operations}, &answer)
		if code != http.StatusOK || answer.Results[0].Status != http.StatusCreated {
			c.t.Fatalf("batch of reserves: status = %d, want 200 with 201 for its first key: %v", code, answer)
		}
	}
}

func (c *cluster) namespace(name string) { c.namespaceWith(name, "{}") }

func (c *cluster) namespaceWith(name, policy string) {
	c.t.Helper()
	r, _ := http.NewRequest(http.MethodPut, c.url(0)+"/v1/namespaces/"+name, strings.NewReader(policy))
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+c.Token)
	answer, err := c.Client.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	answer.Body.Close()
	if answer.StatusCode != http.StatusCreated {
		c.t.Fatalf("creating namespace %s: status = %s, want 201", name, answer.Status)
	}
}

// mailToken returns a new token for the namespace mail, which node 0 knows.
func (c *cluster) mailToken(name, role string) string {
	c.t.Helper()
	var made idem.Credential
	c.call(0, "/v1/tokens", map[string]any{"name": name, "role": role, "namespaces": []string{"mail"}}, &made)
	c.call(0, "/v1/uncertain?limit=1", nil, nil) // a strong read waits until a follower has applied it
	return made.Secret
}

func numbered(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s-%05d", prefix, i)
	}
	return keys
}

// TestConsoleOfACluster plays through an outage on a real cluster. The parts that need
// all nodes come first.
func TestConsoleOfACluster(t *testing.T) {
	c := startCluster(t)
	for _, name := range []string{"payments", "mail"} {
		c.namespace(name)
	}
	t.Run("a stuck key is settled by the keyboard alone", c.settleOne)
	t.Run("another namespace is not seen", c.seeNothing)
	t.Run("a held namespace is in the headline", c.hold)
	t.Run("a key that waits for a retry is freed for all attempts", c.redrive)
	t.Run("a key is found by what was sent and who sent it", c.findSent)
	t.Run("an order is found by its number, and its response is readable", c.findOrder)
	t.Run("keys are grouped, searched and exported as on the command line", c.export)
	t.Run("a kept key says so", c.keep)
	t.Run("a key is unbound, with the verdict or after it", c.unbind)
	t.Run("thousands are settled together", c.settleMany)
	t.Run("events come as they happen", c.follow)
	t.Run("onced console signs in for the browser", c.door)
	t.Run("a new leader shows, and a node that is killed", c.lead)
	t.Run("the page outlives its node", c.outlive)
	t.Run("without a majority it shows what the node knows", c.alone)
}

// outcome contains numbers that JavaScript would format differently.
const outcome = `{"amount":10.10,"chargeId":12345678901234567890}`

func (c *cluster) settleOne(t *testing.T) {
	c.t = t
	c.leave("payments", "charges.create", "gw-1", "charge-7001")
	b := open(t, c.url(0), "#/")
	b.tokenIs(c.Token)
	b.shows("main h2", "Needs an operator")
	b.shows("nav", "Uncertain1")

	b.press("/")
	b.write("charge-7001")
	b.press("\r")
	b.at("#/key/payments/charge-7001")
	b.shows("main", "Its lease expired without an outcome")

	tabTo := func(name string) {
		t.Helper()
		for range 40 {
			if get[string](b, `document.activeElement.name || document.activeElement.innerText`) == name {
				return
			}
			b.press("\t")
		}
		t.Fatalf("the tab key does not lead to %s within 40 presses", name)
	}

	tabTo("verdict")
	b.press(" ")
	tabTo("response")
	b.write(outcome)
	tabTo("reason")
	b.write(hostile)
	tabTo("actor")
	b.write("alice")
	b.press("\r")
	b.shows("main .title", "committed")

	b.do(click("main [aria-expanded]"))
	b.shows("main pre", `"amount": 10.10`)
	b.shows("main", hostile)
	if get[bool](b, `document.title === 'run' || Boolean(document.querySelector('img'))`) {
		t.Error("a reason was taken for HTML")
	}

	b.press("g", "a")
	b.at("#/audit")
	b.shows("main", hostile)

	var next idem.Answer
	reserve := map[string]string{"key": "charge-7001", "operation": "charges.create"}
	code := c.call(1, "/v1/namespaces/payments/reserve", reserve, &next)
	if code != http.StatusOK || string(next.Record.Response) != outcome {
		t.Errorf("reserve after the verdict: got %d with %s, want 200 with %s", code, next.Record.Response, outcome)
	}
}

func (c *cluster) seeNothing(t *testing.T) {
	c.t = t
	token := c.mailToken("mail-team", "operator")
	c.leave("payments", "charges.create", "gw-1", "charge-7002")
	b := open(t, c.url(0), "#/")
	b.tokenIs(token)
	for _, page := range []string{"#/", "#/uncertain", "#/keys", "#/live", "#/find/charge-7002", "#/key/payments/charge-7002", "#/keys/payments"} {
		get[string](b, fmt.Sprintf("location.hash = %q", page))
		b.at(page)
		b.until("document.querySelector('main h1')")
		text := get[string](b, `document.querySelector('main').innerText + document.querySelector('nav').innerText`)
		showsNamespace := strings.Contains(strings.ReplaceAll(text, "charge-7002", ""), "payments")
		if showsNamespace && !strings.Contains(page, "payments") || strings.Contains(text, "charges.create") {
			t.Errorf("%s shows data of payments to an API token that is only for mail:\n%s", page, text)
		}
	}
}

func (c *cluster) settleMany(t *testing.T) {
	c.t = t
	c.leave("mail", "mail.send", "gw-1", numbered("receipt", 3000)...)
	c.leave("mail", "mail.remind", "gw-2", numbered("reminder", 600)...)
	nodetest.Eventually(t, "all 3,600 keys are uncertain", func() bool {
		var list idem.UncertainList
		c.call(0, "/v1/uncertain?namespace=mail&limit=1", nil, &list)
		return list.Total == 3600
	})

	b := open(t, c.url(1), "#/uncertain?namespace=mail")
	b.tokenIs(c.Token)
	b.shows("main h1", "3,600 uncertain keys")
	b.do(click(".groups tbody tr:nth-child(1) input"))
	b.shows(".tray", "3,000 keys selected")
	b.do(click(".groups tbody tr:nth-child(2) input"))
	b.shows(".tray", "3,600 keys selected")

	b.do(click(".tray button"), click(".sheet .risk"))
	b.shows(".sheet", "Type the number of keys to confirm: 3600")
	b.do(click(".sheet .choice:nth-of-type(2)"))
	b.press("\t") // from the verdict to the fields that depend on it
	b.press("\t")
	b.write("the mail server had lost its queue")
	b.press("\t")
	b.write("alice")
	b.press("\r")
	b.shows(".sheet h2", "3,600 keys settled")

	var list idem.UncertainList
	if c.call(2, "/v1/uncertain?namespace=mail", nil, &list); list.Total != 0 {
		t.Errorf("%d keys are uncertain after the console settled all, want 0", list.Total)
	}
	var next idem.Answer
	reserve := map[string]string{"key": "reminder-00599", "operation": "mail.remind"}
	c.call(2, "/v1/namespaces/mail/reserve", reserve, &next)
	if next.Record == nil || next.Record.Status != "failed" {
		t.Errorf("reserve after the verdict = %+v, want a failed record", next)
	}
}

func (c *cluster) hold(t *testing.T) {
	c.t = t
	b := open(t, c.url(0), "#/")
	b.tokenIs(c.Token)
	c.call(0, "/v1/namespaces/payments/hold", map[string]string{"reason": hostile}, nil)
	b.shows("#health", "payments is held")
	b.shows("main", hostile)

	token := c.mailToken("mail-reader", "read")
	b.do(click("#who button"))
	b.tokenIs(token)
	b.shows("#health", "Healthy")
	c.call(0, "/v1/namespaces/payments/open", map[string]string{"reason": "nothing ran"}, nil)
}

func (c *cluster) redrive(t *testing.T) {
	c.t = t
	var grant idem.Answer
	c.call(0, "/v1/namespaces/mail/reserve", map[string]string{"key": "letter-0001", "lease": "100ms", "redriveFor": "1h"}, &grant)
	b := open(t, c.url(0), "#/")
	b.tokenIs(c.Token)
	b.shows("main", "key will be settled by a retry")
	b.press("g", "u")
	b.shows("main", "a retry, until ")
	b.do(click(`a[href$="letter-0001"]`))
	b.shows("main", "A retry will settle this until ")
	b.shows(".ids", "Effect id\n"+grant.EffectID)
	b.do(click(".risk"), write("#sure", "letter-0001"), write("#reason", "not at the printer"), write("#actor", "alice"), click("form .danger"))
	b.until(`document.activeElement.id === 'allAttempts'`) // the form insists on it
	b.press(" ")
	b.until(`document.querySelector('form code').textContent.includes('--all-attempts')`)
	b.do(click("form .danger"))
	b.shows("main .title", "released")
}

func (c *cluster) findSent(t *testing.T) {
	c.t = t
	const sent = "q+/Z?w=="
	c.leave("payments", "charges.create", "gw-1", idem.StoredKey("17", ""), idem.StoredKey(sent, "alice"), idem.StoredKey(sent, "bob"))
	b := open(t, c.url(0), "#/find/17")
	b.tokenIs(c.Token)
	b.at("#/key/payments/" + idem.StoredKey("17", ""))
	b.press("/")
	b.write(sent + "\r")
	b.shows("main h1", "No such key")
	b.do(write("[name=caller]", "bob"), click("main form button"))
	b.at("#/key/payments/" + idem.StoredKey(sent, "bob"))
}

func (c *cluster) follow(t *testing.T) {
	c.t = t
	b := open(t, c.url(2), "#/live")
	b.tokenIs(c.Token)
	b.shows("main", "Connected")
	c.leave("payments", "charges.create", "gw-1", "charge-7003")
	b.shows(".live li", "charge-7003")
}

func (c *cluster) door(t *testing.T) {
	c.t = t
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(c.Token), 0o600); err != nil {
		t.Fatal(err)
	}
	door := nodetest.Start(t, "console", "--no-open", "-o", "json", "--endpoints", c.url(0)+","+c.url(1),
		"--ca-file", filepath.Join(c.Dir, "admin", "ca.crt"), "--token-file", token)
	var made struct{ Address string }
	if err := json.Unmarshal([]byte(door.Says("address")), &made); err != nil {
		t.Fatal(err)
	}
	origin, secret, _ := strings.Cut(made.Address, "/open/")
	b := open(t, origin, "open/"+secret)
	b.shows("#health", "Healthy.")
	b.shows("#who", "admin")
	if get[bool](b, `Boolean(document.querySelector('#who button'))`) {
		t.Error("the page offers to forget an API token, although it has none")
	}
	b.press("g", "l")
	b.shows("main", "Connected")
}

func (c *cluster) lead(t *testing.T) {
	c.t = t
	first, stays := c.leader(0)
	b := open(t, c.url(stays), "#/")
	b.tokenIs(c.Token)
	b.shows("#health", fmt.Sprintf("n%d leads", first+1))
	c.Procs[first].Kill()
	killed := time.Now()
	b.shows("#health", "Working, but the next loss stops all writes: bring back")
	var second int
	nodetest.Eventually(t, "another node leads", func() bool {
		second, _ = c.leader(stays)
		return second != first
	})
	elected := time.Now()
	b.shows("#health", fmt.Sprintf("n%d leads", second+1))
	t.Logf("killed, %.1f s later elected, %.1f s later on the page", elected.Sub(killed).Seconds(), time.Since(elected).Seconds())
	b.shows("main", "unreachable")
	c.Start(first)
	c.Procs[first].Says("ready, leader")
	b.shows("#health", "3 of 3 nodes answer")
}

func (c *cluster) outlive(t *testing.T) {
	c.t = t
	b := open(t, c.url(0), "#/nodes")
	b.tokenIs(c.Token)
	b.shows("#health", "Healthy")
	c.Procs[0].Kill()
	b.shows("#health", nodetest.Address(c.Port)+" does not answer. This is the last known state")
	b.shows("main", "follower") // from the last update
	b.until(fmt.Sprintf("document.querySelector('#health a').href === %q", c.url(1)+"/"))
	c.Start(0)
	b.shows("#health", "Healthy")
}

func (c *cluster) alone(t *testing.T) {
	c.t = t
	c.leave("payments", "charges.create", "gw-1", "charge-7004")
	nodetest.Eventually(t, "the key is uncertain", func() bool { // the page reads its list only once
		var record idem.Record
		c.call(0, "/v1/namespaces/payments/records/charge-7004", nil, &record)
		return record.Status == "uncertain"
	})
	b := open(t, c.url(0), "#/uncertain?namespace=payments")
	b.tokenIs(c.Token)
	b.shows("main", "charge-7004")
	c.Procs[1].Kill()
	c.Procs[2].Kill()
	b.shows("#health", "No majority: 1 of 3 nodes answer, 2 are needed.")
	b.do(click(`a[href$="charge-7004"]`))
	b.shows("form", "Nothing can be recorded now")
	b.press("g", "a")
	b.shows("main", "reminder-00599 and 999 more in mail")
	b.press("g", "o")
	b.shows("main", "Needs an operator")
}
