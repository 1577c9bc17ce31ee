package compat

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const gatewayTOML = `namespace = "web"
[[routes]]
path = "/trades"
key = ["body:/id", "fingerprint:trade"]
key-mode = "/mode"
[[routes]]
path = "/callers"
namespace = "callers"
caller = "header:X-User"
trusted-proxies = ["127.0.0.1"]
ignore = ["/sentAt"]
[[routes]]
path = "/hook"
preset = "github-webhook"
ignore-query = ["nonce"]
[[routes]]
path = "/*"
status = ["402=fail"]
`

// gatewayRequests has one of each kind of stored key, digest and response. Add to it, but change
// none: the fixtures have their records.
var gatewayRequests = map[string]struct {
	path, key, body string
	headers         []string
	conflicts       bool // e7d9c7e compared less, so a retry across versions gets 422
}{
	"json":     {path: "/orders?b=2&a=%C3%A9", key: "key-json", body: `{"b": 1.50, "a": ["é", null]}`},
	"empty":    {path: "/orders/a%20b", key: `"key-empty"`},
	"form":     {path: "/orders", key: "key-form", body: "b=2&a=1", headers: []string{"Content-Type", "application/x-www-form-urlencoded"}},
	"binary":   {path: "/binary", key: "key-binary", body: "\xff\x00", headers: []string{"Content-Type", "application/octet-stream"}},
	"declined": {path: "/declined", key: "key-declined", body: `{}`},
	"trade:":   {path: "/orders", key: "trade:000001", body: `{}`},
	"sent:":    {path: "/orders", key: "sent:000001", body: `{}`},
	"caller:":  {path: "/orders", key: "caller:000001", body: `{}`},
	"mode":     {path: "/trades", body: `{"id":"key-of-a-trade","mode":"test"}`},
	"keyless":  {path: "/trades", body: `{"exchange":"binance","symbol":"BTCUSDT","action":"buy","quantity":0.50}`},
	"bearer":   {path: "/orders", key: "key-bearer", body: `{}`, headers: []string{"Authorization", "Bearer customer-1"}, conflicts: true},
	"account":  {path: "/orders", key: "key-account", body: `{}`, headers: []string{"Stripe-Account", "acct_1"}, conflicts: true},
	"multipart": {
		path: "/orders", key: "key-multipart", body: "--b\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n--b--\r\n",
		headers: []string{"Content-Type", "multipart/form-data; boundary=b"}, conflicts: true,
	},
	"short key": {path: "/orders", key: "{7}", body: `{}`},
	"caller":    {path: "/callers", key: "key-caller", body: `{"a":1,"sentAt":5}`, headers: []string{"X-User", "u1"}},
	"signed": {
		path: "/orders", key: "key-signed", body: `{}`,
		headers: []string{"Signature-Input", `sig1=("@path");keyid="north"`, "Signature", "sig1=:AAAA:"},
	},
	"webhook": {
		path: "/hook?b=2&a=%C3%A9&nonce=1", body: `{}`,
		headers: []string{"X-GitHub-Delivery", "delivery-0001", "X-Hub-Signature-256", gitHubSignature(`{}`)},
	},
}

// gitHubSignature takes the admin's token as the signing secret, since a deployment has its file.
func gitHubSignature(body string) string {
	mac := hmac.New(sha256.New, []byte(adminToken))
	mac.Write([]byte(body))
	return fmt.Sprintf("sha256=%x", mac.Sum(nil))
}

// startGateway starts a gateway in front of a service that counts its effects.
func (d *deployment) startGateway(program string) (p *nodetest.Process, url, admin string, effects *atomic.Int64) {
	effects = new(atomic.Int64)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := effects.Add(1)
		switch r.URL.Path {
		case "/binary":
			w.Header().Set("Content-Type", "application/octet-stream")
			fmt.Fprint(w, "\x00\xfe", n)
		case "/declined":
			http.Error(w, fmt.Sprint("declined ", n), http.StatusPaymentRequired)
		default:
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Location", fmt.Sprint("/orders/", n))
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, `{"order":%d}`, n)
		}
	}))
	d.t.Cleanup(service.Close)

	port := nodetest.FreePortBlock(d.t)
	url, admin = nodetest.Address(port), nodetest.Address(port+1)
	args := []string{
		"gateway", "--config", d.path("gateway.toml"), "--token-file", d.path("token"),
		"--listen", url, "--admin-listen", admin, "--upstream", service.URL, "--endpoints", d.url(d.calledNode),
	}
	if d.release.isAtLeast("0.2.0") {
		args = append(args, "--secret-file", d.path("token"))
	}

	p = nodetest.StartProgram(d.t, program, args...)
	awaitStatusOK(d.t, p, "http://"+admin+"/readyz")
	return p, "http://" + url, "http://" + admin, effects
}

// callThroughGatewayAndExec sends the wanted requests through a gateway of program, and runs two commands
// with its exec. It returns the responses, and how many of the calls took effect.
func (d *deployment) callThroughGatewayAndExec(program string, wanted func(name string) bool) (map[string]httpResponse, int) {
	responses := map[string]httpResponse{}
	gateway, url, _, effects := d.startGateway(program)
	defer gateway.Kill()

	for name, r := range gatewayRequests {
		if !wanted(name) {
			continue
		}
		if r.key != "" {
			r.headers = append([]string{"Idempotency-Key", r.key}, r.headers...)
		}
		nodetest.Eventually(d.t, name+" is decided", func() bool {
			responses[name] = sendRequest("POST", url+r.path, r.body, r.headers...)
			return responses[name].Status != http.StatusServiceUnavailable
		})
	}

	nodetest.Eventually(d.t, "the gateway has recorded all responses", func() bool {
		pending := func(ns string) int {
			return len(d.mustCall("GET", "namespaces/"+ns+"/records?status=pending", "")["records"].([]any))
		}
		return pending("web")+pending("callers") == 0
	})

	d.writeFile("runs", "")
	for _, code := range []string{"0", "3"} {
		p := nodetest.StartProgram(d.t, "env", "RUNS="+d.path("runs"), "ONCED_TOKEN="+adminToken, program,
			"exec", "--endpoints", d.url(d.calledNode), "--key", "key-exec-"+code, "--", "sh", "-c", `echo >>"$RUNS"; printf 'report %s \377' $$; exit `+code)
		exit := p.WaitForExit()
		responses["exec "+code] = httpResponse{Status: exit, Body: []byte(p.Stdout.String())}
	}
	return responses, int(effects.Load()) + strings.Count(string(must(os.ReadFile(d.path("runs")))(d.t)), "\n")
}

func (d *deployment) sendFirstCalls(program string) map[string]httpResponse {
	responses, effects := d.callThroughGatewayAndExec(program, func(string) bool { return true })
	if effects != len(responses) {
		d.t.Fatalf("%d effects for %d first calls, want one each: %v", effects, len(responses), responses)
	}
	return responses
}

func (d *deployment) assertRetriesReplay(program string, first map[string]httpResponse) {
	responses, effects := d.callThroughGatewayAndExec(program, func(name string) bool { _, sent := first[name]; return sent })
	if effects != 0 {
		d.t.Errorf("%d retries ran again, want all replayed", effects)
	}
	for name, want := range first {
		got := responses[name]
		if d.release.migrate && gatewayRequests[name].conflicts && got.Status == http.StatusUnprocessableEntity {
			continue
		}
		if got.String() != want.String() {
			d.t.Errorf("%s: the retry got %v, want the first call's response %v", name, got, want)
		}
	}
}

// The gateway and exec, and with them the Go client, work with the other version's
// server, and each version replays what the other recorded.
func TestMixedVersionsReplayEachOthersRecords(t *testing.T) {
	mixed := func(t *testing.T, server, callers string) {
		d := newDeployment(t, newestRelease(), nodetest.FreePortBlock(t)).writeConfigs()
		d.startAndAwaitNodes(server, 1, 2, 3)
		d.makeNamespaces()
		first := d.sendFirstCalls(callers)
		d.assertRetriesReplay(callers, first)
		d.assertRetriesReplay(server, first)
	}
	released, today := newestRelease().buildOnced(t), nodetest.BuildOnced(t)
	t.Run("new server", func(t *testing.T) { mixed(t, today, released) })
	t.Run("released server", func(t *testing.T) { mixed(t, released, today) })
}
