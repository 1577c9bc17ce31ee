package gateway_test

import (
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// assertRefusedAsDuplicate checks that a response is the 409 for a settled key with this verdict.
func (gw *testGateway) assertRefusedAsDuplicate(resp testResponse, verdict string) {
	gw.t.Helper()
	body := string(gw.assertStatusAndCode(resp, 409, "idempotency_duplicate").body)
	saysEffect := strings.Contains(body, "The request has taken effect: do not repeat it with a new key.")
	if !strings.Contains(body, `"verdict":"`+verdict) || saysEffect != (verdict == "committed") {
		gw.t.Errorf("%s: refusal = %s, want the verdict %s, and a mention of its effect only for a commit", resp.request, body, verdict)
	}
}

func TestOmittedBodyIsReplayedEmptyOrRefused(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		tc := startCluster(t)
		tc.setPolicy(t, "default", `{"maxResponseBytes":65536}`)
		replays, log := guard(tc, shop.echoBody, gateway.Rule{OnOmitted: gateway.ReplayOmitted})
		byDefault, _ := guard(tc, shop.echoBody, gateway.Rule{})
		refuses, _ := guard(tc, shop.echoBody, gateway.Rule{OnOmitted: gateway.RefuseOmitted, StatusOnly: true})

		for _, c := range []struct{ key, body, status, verdict string }{
			{"order-0001", "small", "201", ""},
			{"order-0002", "", "201", ""},
			{"order-0003", strings.Repeat("x", 70_000), "201", "committed"},
			{"order-0004", strings.Repeat(`"`, 40_000), "402", "failed"}, // too large only once it is escaped
		} {
			send := func(gw *testGateway) testResponse { return gw.post("/pay", c.key, c.body, "Status", c.status) }
			first := send(replays)
			if ev := nodetest.Receive(t, replays.events); ev.Omitted != (c.verdict != "") {
				t.Errorf("%s: event = %+v, want Omitted only for a body that is too large to store", c.key, ev)
			}

			if c.verdict == "" {
				byDefault.assertReplayed(first, send(byDefault))
				continue
			}
			if resp := replays.assertStatusAndCode(send(replays), first.status, ""); len(resp.body) > 0 ||
				nodetest.Receive(t, replays.events).Omitted {
				t.Errorf("%s: the replay of an omitted body has %d bytes, want 0 and an event without Omitted",
					c.key, len(resp.body))
			}
			byDefault.assertRefusedAsDuplicate(send(byDefault), c.verdict)
			refuses.assertRefusedAsDuplicate(send(refuses), c.verdict)
		}

		shop.assertRuns(t, 4)
		log.assertTimesLogged(t, 1, "at most 1048576 (1 MiB); maxResponseBytes counts the encoded bytes")
	})
}

func TestOmitted_BeginsOneByteAboveTheLargestLimit(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		tc := startCluster(t)
		gw, _ := guard(tc, new(countingService).echoBody, gateway.Rule{Headers: []string{}})
		tc.setPolicy(t, "default", `{"maxResponseBytes":1048576}`)

		largest := strings.Repeat("x", 1<<20-len(`{"status":202,"headers":[],"body":""}`))
		gw.assertReplayed(gw.post("/pay", "order-0001", largest), gw.post("/pay", "order-0001", largest))
		gw.assertStatusAndCode(gw.post("/pay", "order-0002", largest+"x"), 202, "")
		gw.assertRefusedAsDuplicate(gw.post("/pay", "order-0002", largest+"x"), "committed")
	})
}

func TestOmitted_EveryReasonGetsARefusalByDefault(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for name, c := range map[string]struct {
			policy string
			rule   gateway.Rule
		}{
			"max-body":                      {`{}`, gateway.Rule{MaxBody: 3}},
			"a limit of 0":                  {`{"maxResponseBytes":0}`, gateway.Rule{}},
			"the route rejects duplicates":  {`{}`, gateway.Rule{OnDuplicate: gateway.Reject}},
			"the namespace rejects them":    {`{"onDuplicate":"reject"}`, gateway.Rule{OnDuplicate: gateway.Reject}},
			"a limit of 0, with its replay": {`{"maxResponseBytes":0}`, gateway.Rule{OnOmitted: gateway.ReplayOmitted}},
		} {
			var shop countingService
			tc := startCluster(t)
			tc.setPolicy(t, "default", c.policy)
			gw, _ := guard(tc, shop.echoBody, c.rule)
			for status, verdict := range map[string]string{"201": "committed", "402": "failed"} {
				if first := gw.post("/pay", "order-"+verdict, "receipt", "Status", status); string(first.body) != "receipt" {
					t.Errorf("%s: the first caller got %q, want the whole body", name, first.body)
				}
				gw.assertRefusedAsDuplicate(gw.post("/pay", "order-"+verdict, "receipt"), verdict)
			}
			shop.assertRuns(t, 2)
		}
	})
}

// A node would drop the response too, but only after the body has crossed the network.
func TestOmitted_ALimitOfZeroSendsNoBodyToTheCluster(t *testing.T) {
	t.Parallel()
	var shop countingService
	tc := startCluster(t)
	tc.setPolicy(t, "default", `{"maxResponseBytes":0}`)
	gw, _ := middlewareStarter(t)(tc, shop.echoBody, gateway.Rule{})
	gw.post("/pay", "order-0001", "receipt")

	tc.setPolicy(t, "default", `{"maxResponseBytes":1000}`) // the guard still has the former limit
	gw.post("/pay", "order-0002", "receipt")
	if stored := gw.getRecord(t, "order-0002").Response; string(stored) != `{"status":202,"headers":[]}` {
		t.Errorf("under a limit of 0 the guard sent %s, want only the status", stored)
	}
}

func TestOmitted_AStatusWithoutABodyIsReplayedOnlyWithItsHeaders(t *testing.T) {
	t.Parallel()
	tc := startCluster(t)
	tc.setPolicy(t, "default", `{"maxResponseBytes":200}`)
	gw, _ := middlewareStarter(t)(tc, func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Location"] = r.Header["Target"]
		w.WriteHeader(http.StatusNoContent)
	}, gateway.Rule{})

	gw.assertReplayed(gw.post("/pay", "order-0001", ""), gw.post("/pay", "order-0001", ""))
	gw.assertReplayed(gw.post("/pay", "order-0002", "", "Target", "/orders/2"), gw.post("/pay", "order-0002", ""))
	gw.assertStatusAndCode(gw.post("/pay", "order-0003", "", "Target", strings.Repeat("/x", 100)), 204, "")
	gw.assertRefusedAsDuplicate(gw.post("/pay", "order-0003", ""), "committed")
}

// writtenResponses are responses of an operator or a probe, with the status that callers get.
var writtenResponses = map[string]int{
	`{"status":201}`: 409,
	`{"status":200,"headers":{"Content-Type":"application/pdf"}}`: 409,
	`{"status":201,"body":"` + strings.Repeat("x", 300) + `"}`:    409,
	`{"status":201,"body":""}`:                                    201,
	`{"status":204}`:                                              204,
	`{"status":303,"headers":{"Location":"/orders/7"}}`:           303,
}

func TestOmitted_AnOperatorsResponseIsReplayedWholeOrRefused(t *testing.T) {
	t.Parallel()
	gw := startProxy(t, startQuietServer(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }), gateway.Rule{})
	gw.setPolicy(t, "default", `{"maxResponseBytes":200}`)
	keys := 0
	resolveAndRetry := func(response string) testResponse {
		keys++
		key := fmt.Sprintf("order-%04d", keys)
		gw.post("/pay", key, "{}")
		if _, err := gw.newClient(t).Resolve(t.Context(), client.ResolveRequest{
			Key: key, Token: gw.fencingToken(key), Verdict: "committed", Response: jsontext.Value(response), Reason: "looked", Actor: "alice",
		}); err != nil {
			t.Fatal(err)
		}
		return gw.post("/pay", key, "{}")
	}

	for response, status := range writtenResponses {
		if resp := resolveAndRetry(response); status == 409 {
			gw.assertRefusedAsDuplicate(resp, "committed")
		} else {
			gw.assertStatusAndCode(resp, status, "")
		}
	}
	gw.assertRefusedAsDuplicate(resolveAndRetry(`{"id":"pi_1","client_secret":"pi_1_secret_2"}`), "committed")
	replays, _ := middlewareStarter(t)(gw.testCluster, new(countingService).serveReceipt, gateway.Rule{OnOmitted: gateway.ReplayOmitted})
	replays.assertStatusAndCode(replays.post("/pay", fmt.Sprintf("order-%04d", keys), "{}"), 200, "")
}

func TestOmitted_AProbesResponseIsReplayedWholeOrRefused(t *testing.T) {
	t.Parallel()
	for response, status := range writtenResponses {
		s, url := startProbedService(t)
		s.unblockOrders()
		s.respondToProbe = func(w http.ResponseWriter, times int) {
			if times == 0 {
				writeProbeVerdict(w, times)
				return
			}
			fmt.Fprintf(w, `{"verdict":"committed","response":%s}`, response)
		}
		gw := startProxy(t, url, newRuleWithProbe("/orders/by-key/{key}"))
		gw.setPolicy(t, "default", `{"maxResponseBytes":200}`)
		gw.startProber()

		for range 2 { // the caller whose request broke off, and its retry
			if resp := gw.post("/orders", "order-0001", "{}"); status == 409 {
				gw.assertRefusedAsDuplicate(resp, "committed")
			} else {
				gw.assertStatusAndCode(resp, status, "")
			}
		}
		s.assertTimesOrderPlaced(t, "order-0001", 1)
	}
}

func TestOmitted_TheErrorPageSaysThatTheRequestHasTakenEffect(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw := startMiddleware(t, shop.serveReceipt, gateway.Rule{MaxBody: 1})
	gw.submitForm("/pay", "order-0001")
	if page := gw.submitForm("/pay", "order-0001"); page.status != 409 || !strings.Contains(string(page.body), "has taken effect") {
		t.Errorf("the retry got %d %s, want 409 and a page that says that the request has taken effect", page.status, page.body)
	}
}
