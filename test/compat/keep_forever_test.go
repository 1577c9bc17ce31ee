package compat

import (
	"net/http"
	"os/exec"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The commands and the gateway of 0.4.0, and with them its Go client, work with namespaces that
// keep their keys for ever, and none of their requests turns that off.
func TestReleasedProgramsWorkWithKeepForever(t *testing.T) {
	forEachRelease(t, func(r release) bool { return r.commit == "cb519185" }, func(t *testing.T, r release) {
		released := r.buildOnced(t)
		d := newDeployment(t, r, nodetest.FreePortBlock(t)).writeConfigs()
		d.startAndAwaitNodes(nodetest.BuildOnced(t), 1, 2, 3)
		d.makeNamespaces()
		asAdmin := func(args ...string) []string {
			return append(args, "--endpoints", d.url(d.calledNode), "--token-file", d.path("token"))
		}

		d.writeFile("saved.json", mustRun(t, released, asAdmin("ns", "get", "web", "-o", "json")...))
		namespaces := []string{"web", "callers", "default"}
		for _, ns := range namespaces {
			d.mustCall("PUT", "namespaces/"+ns, `{"keepForever":true}`)
		}

		for _, change := range [][]string{{"--preset", "strict"}, {"--retention", "744h"}, {"--policy", "@" + d.path("saved.json")}} {
			mustRun(t, released, asAdmin(append([]string{"ns", "set", "web"}, change...)...)...)
		}
		if out, err := exec.Command(released, asAdmin("ns", "set", "web", "--preset", "gateway")...).CombinedOutput(); err == nil {
			t.Errorf("the policy preset gateway was accepted for a namespace that keeps its keys for ever:\n%s", out)
		}

		d.assertRetriesReplay(released, d.sendFirstCalls(released)) // the gateway also stores a caller rule
		for _, ns := range namespaces {
			if policy := d.mustCall("GET", "namespaces/"+ns, "")["policy"].(jsonObject); policy["keepForever"] != true {
				t.Errorf("after the release's commands, %s has the policy %v, want keepForever still on", ns, policy)
			}
		}

		gateway, url, _, effects := d.startGateway(released)
		defer gateway.Kill()
		d.mustCall("PUT", "namespaces/web", `{"ttl":"1ms","retention":"0s"}`)
		pay := func() (res httpResponse) {
			nodetest.Eventually(t, "the payment is decided", func() bool {
				res = sendRequest("POST", url+"/orders", `{}`, "Idempotency-Key", "order-7001")
				return res.Status != http.StatusServiceUnavailable
			})
			return res
		}

		first := pay()
		nodetest.Eventually(t, "a sweep has kept the key", func() bool {
			record := d.mustCall("GET", "namespaces/web/records/order-7001", "")
			return record["status"] == "expired" && record["retainedUntil"] == nil
		})
		if again := pay(); first.Status != http.StatusCreated || again.Status != http.StatusGone || effects.Load() != 1 {
			t.Errorf("kept key: %d effects, first call %v, repeat %v, want 1 effect, 201 and 410",
				effects.Load(), first, again)
		}

		for _, read := range [][]string{{"key", "get", "order-7001", "-n", "web"}, {"key", "ls", "-n", "web"}, {"ns", "ls"}, {"sweep"}} {
			mustRun(t, released, asAdmin(read...)...)
		}
	})
}
