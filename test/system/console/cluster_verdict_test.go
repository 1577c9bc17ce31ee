package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// runAsAdmin runs a program with the admin's variables, and returns its standard output and exit code.
func (c *testCluster) runAsAdmin(program string, args ...string) (stdout string, code int) {
	c.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "ONCED_ENDPOINTS="+c.url(0), "ONCED_CA_FILE="+c.CAFile, "ONCED_TOKEN="+c.Token)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		c.t.Logf("%q: %s", args, exit.Stderr)
	} else if err != nil {
		c.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func (c *testCluster) runOnced(args ...string) (stdout string, code int) {
	c.t.Helper()
	return c.runAsAdmin(nodetest.BuildOnced(c.t), args...)
}

func (c *testCluster) getRecord(namespace, key string) (r idem.Record) {
	c.t.Helper()
	c.callAsAdmin(0, "/v1/namespaces/"+namespace+"/records/"+key, nil, &r)
	return r
}

// fill replaces the text of a field, as pasting does.
func (b *browserTab) fill(css, text string) {
	b.t.Helper()
	b.do(chromedp.WaitVisible(chromedp.CSS(css)))
	evalJS[bool](b, fmt.Sprintf(
		`((e) => { e.value = %q; return e.dispatchEvent(new Event('input', { bubbles: true })) })(document.querySelector(%q))`, text, css))
}

// loseNextResponse lets the page's next POST reach the node, and then fail.
func (b *browserTab) loseNextResponse() {
	evalJS[bool](b, `((real) => Boolean(window.fetch = async (url, options) => {
		const answer = await real(url, options);
		if (options.method !== 'POST') return answer;
		window.fetch = real;
		throw new TypeError('the connection was cut');
	}))(window.fetch.bind(window))`)
}

func (c *testCluster) testRepeatedVerdictIsReportedAsRecorded(t *testing.T) {
	c.t = t
	c.createNamespace("lost")
	keys := numberedKeys("charge", 4)
	c.makeUncertainKeys("lost", "charge", "gw-1", keys...)
	c.awaitUncertainCount("lost", 4)
	retry := func(key string) {
		t.Helper()
		var grant idem.Answer
		if code := c.callAsAdmin(0, "/v1/namespaces/lost/reserve", map[string]string{"key": key, "operation": "charge"}, &grant); code != http.StatusCreated {
			t.Fatalf("the retry of the freed key %s: status = %d, want 201", key, code)
		}
		c.callAsAdmin(0, "/v1/namespaces/lost/commit", map[string]string{"key": key, "token": grant.Token}, nil)
	}

	b := openTab(t, c.url(0), "#/key/lost/"+keys[0])
	b.signIn(c.Token)
	b.do(click(".risk"), typeInto("#sure", keys[0]), typeInto("#reason", "not charged"), typeInto("#actor", "alice"))
	b.loseNextResponse()
	b.do(click("form .danger"))
	b.waitForText("form", "The verdict may have been recorded")
	retry(keys[0])
	b.do(click("form .danger"))
	b.waitForText("form", "Your earlier verdict was recorded")
	b.waitForText("form", "is now committed")

	b.open("#/uncertain?namespace=lost")
	b.do(click("button.all"), click(".tray button"), click(".sheet .risk"), typeInto("#sure", "3"), typeInto("#reason", "not charged"))
	b.loseNextResponse()
	b.do(click(".sheet .danger"))
	b.waitForText(".sheet", "The verdict may have been recorded")
	retry(keys[1])
	retry(keys[2])
	b.do(click(".sheet .danger"))
	b.waitForText(".sheet h2", "3 keys resolved")
	b.waitForText(".sheet", "Your earlier verdict was recorded for 2 of these keys")
}

func (c *testCluster) testUnreplayableResponseIsRefused(t *testing.T) {
	c.t = t
	c.createNamespaceWithPolicy("jobs", `{"maxResponseBytes":100}`)
	job := []string{"exec", "-n", "jobs", "--key", "nightly-0001", "--operation", "nightly", "--lease", "1s", "--", "sh", "-c", "kill -KILL $PPID"}
	c.runOnced(job...)
	c.makeUncertainKeys("jobs", "POST /pay", "gw-1", "charge-0001")
	c.awaitUncertainCount("jobs", 2)

	b := openTab(t, c.url(0), "#/")
	b.signIn(c.Token)
	for _, v := range []struct{ key, response, why string }{
		{"charge-0001", `null`, "cannot replay null"},
		{"charge-0001", `"` + strings.Repeat("é", 49) + `x"`, "This has 101 bytes, and the namespace jobs keeps only 100"},
		{"charge-0001", `{"client_secret":"pi_1_secret_2"}`, "response has what looks like a secret"},
		{"nightly-0001", `done`, "onced exec cannot replay this"},
		{"nightly-0001", `"done"`, "onced exec cannot replay this"},
		{"nightly-0001", `{"exitCode":"0"}`, "onced exec cannot replay this"},
	} {
		b.open("#/key/jobs/" + v.key)
		b.do(click(".choice"))
		for css, text := range map[string]string{"#response": v.response, "#reason": "seen", "#actor": "alice"} {
			b.fill(css, text)
		}
		b.do(click("form [type=submit]"))
		b.waitForText("form", v.why)
		b.waitUntil(`!document.querySelector('form [type=submit]').disabled`)
		if status := c.getRecord("jobs", v.key).Status; status != "uncertain" {
			t.Fatalf("after the response %s, %s is %s, want uncertain", v.response, v.key, status)
		}
	}

	b.fill("#response", `{"exitCode":3,"stdout":"done"}`)
	b.waitForText("form dl", "exit code 3, and the stored output")
	b.do(click("form [type=submit]"))
	b.waitForText("main .title", "committed")
	if out, code := c.runOnced(job...); out != "done" || code != 3 {
		t.Errorf("the job prints %q and exits with %d, want what the form has promised", out, code)
	}

	// In bulk the node's refusal leaves the form open, and a response at the limit is kept.
	b.open("#/uncertain?namespace=jobs")
	b.do(click("button.all"), click(".tray button"), click(".sheet .choice"))
	b.fill("#response", `{"password":"x"}`)
	b.do(click(".sheet .main"))
	b.waitForText(".sheet", "response has what looks like a secret")
	atLimit := `"` + strings.Repeat("é", 49) + `"`
	b.fill("#response", atLimit)
	b.do(click(".sheet .main"))
	b.waitForText(".sheet h2", "1 key resolved")
	if got := string(c.getRecord("jobs", "charge-0001").Response); got != atLimit {
		t.Errorf("the stored response is %s, want %s", got, atLimit)
	}
}

func (c *testCluster) testRejectingNamespacePromisesNoReplay(t *testing.T) {
	c.t = t
	c.createNamespaceWithPolicy("rejects", `{"onDuplicate":"reject"}`)
	c.makeUncertainKeys("rejects", "charge", "gw-1", "charge-0001", "charge-0002")
	c.awaitUncertainCount("rejects", 2)
	b := openTab(t, c.url(0), "#/key/rejects/charge-0001")
	b.signIn(c.Token)
	assertPromises := func(css string) {
		t.Helper()
		b.assertRetryGets(css, "HTTP API", http.StatusConflict, idem.CodeDuplicate)
		b.waitForText(css, "exit code 125")
		if text := evalJS[string](b, fmt.Sprintf(`document.querySelector(%q).innerText`, css+" .retry")); strings.Contains(text, "stored") {
			t.Errorf("%s promises a stored response:\n%s", css, text)
		}
	}
	b.do(click(".choice"), typeInto("#response", `{"id":1}`))
	assertPromises("form")

	b.open("#/uncertain?namespace=rejects")
	b.do(click("button.all"), click(".tray button"), click(".sheet .choice"), typeInto("#response", `{"id":1}`))
	assertPromises(".sheet")
	b.do(typeInto("#reason", "seen"), typeInto("#actor", "alice"), click(".sheet .main"))
	b.waitForText(".sheet h2", "2 keys resolved")
	assertPromises(".sheet")

	var problem idem.Problem
	c.callAsAdmin(0, "/v1/namespaces/rejects/reserve", map[string]string{"key": "charge-0001", "operation": "charge"}, &problem)
	if problem.Code != idem.CodeDuplicate {
		t.Errorf("a retry gets %+v, want %s", problem, idem.CodeDuplicate)
	}
}

func (c *testCluster) testSearchShowsAllMatches(t *testing.T) {
	c.t = t
	c.createNamespace("sent")
	const space, sent = "/v1/namespaces/sent/", "Zoë’s basket 42"
	var grant idem.Answer
	c.callAsAdmin(0, space+"reserve", map[string]string{"key": "charge:order-5550123"}, &grant)
	c.callAsAdmin(0, space+"fail", map[string]string{"key": "charge:order-5550123", "token": grant.Token, "errorCode": "declined"}, nil)
	c.callAsAdmin(0, space+"reserve", map[string]string{"key": idem.StoredKey("5550123", "")}, &grant)
	c.callAsAdmin(0, space+"commit", map[string]string{"key": idem.StoredKey("5550123", ""), "token": grant.Token}, nil)
	c.callAsAdmin(0, space+"reserve", map[string]string{"key": idem.StoredKey(sent, "zoe"), "sentKey": sent, "lease": "1ms"}, nil)
	c.awaitUncertainCount("sent", 1)

	b := openTab(t, c.url(0), "#/find/5550123")
	b.signIn(c.Token)
	b.waitForText("main h1", "2 keys")
	b.waitForText(".search tbody tr:first-child", "5550123\tsent")
	b.waitForText(".search tbody tr:last-child", "failed")

	b.open("#/find/ë’s Basket")
	b.waitForText(".search td", sent)
	b.do(click(".search td a"))
	b.waitForText("main h1", sent)
	b.do(click(".risk"))
	b.fill("#sure", sent)
	b.do(typeInto("#reason", "not charged"), typeInto("#actor", "alice"), click("form .danger"))
	b.waitForText("main .title", "released")
}

func (c *testCluster) testRerunKeysNeedNoOperator(t *testing.T) {
	c.t = t
	c.createNamespaceWithPolicy("thumbnails", `{"onLeaseExpiry":"rerun"}`)
	c.makeUncertainKeys("thumbnails", "resize", "worker", numberedKeys("resize", 150)...)
	c.awaitUncertainCount("thumbnails", 150)
	var token idem.Credential
	c.callAsAdmin(0, "/v1/tokens", map[string]any{"name": "thumbnails", "role": "operator", "namespaces": []string{"thumbnails"}}, &token)
	c.callAsAdmin(0, "/v1/uncertain?limit=1", nil, nil) // a strong read waits until a follower has applied it

	b := openTab(t, c.url(0), "#/")
	b.signIn(token.Secret)
	b.waitForText("main", "No key needs an operator.")
	b.waitForText("main", "150 uncertain keys will be taken over by the next caller")
	b.open("#/uncertain")
	b.waitForText("main", "These keys need no operator")
}

// testEmptyConsoleCommands pastes them behind onced console, whose own address refuses curl.
func (c *testCluster) testEmptyConsoleCommands(t *testing.T) {
	c.t = t
	b := c.openThroughConsoleCommand(c.Token)
	b.waitForText("main", "No key yet")
	out, _ := c.runAsAdmin("sh", "-c", evalJS[string](b, `document.querySelector('.command code').textContent`))
	if r := c.getRecord("default", "order-0001"); r.Status != "committed" || string(r.Response) != `{"charged":10}` {
		t.Fatalf("after the commands the key is %+v, want it committed with a response. They printed: %s", r, out)
	}
	b.waitForText("main td", "default")
}
