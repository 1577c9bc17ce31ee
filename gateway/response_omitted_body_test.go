package gateway_test

import (
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestOmittedBodyIsReplayedEmptyOrRefused(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		replays, log := guard(startCluster(t), shop.echoBody, gateway.Rule{})
		refuses, _ := guard(replays.testCluster, shop.echoBody, gateway.Rule{OnOmitted: gateway.RefuseOmitted})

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
				refuses.assertReplayed(first, send(refuses))
				continue
			}
			if resp := replays.assertStatusAndCode(send(replays), first.status, ""); len(resp.body) > 0 ||
				nodetest.Receive(t, replays.events).Omitted {
				t.Errorf("%s: the replay of an omitted body has %d bytes, want 0 and an event without Omitted",
					c.key, len(resp.body))
			}
			resp := refuses.assertStatusAndCode(send(refuses), 409, "idempotency_duplicate")
			if !strings.Contains(string(resp.body), `"verdict":"`+c.verdict) {
				t.Errorf("refusal for an omitted body = %s, want the verdict %s", resp.body, c.verdict)
			}
		}

		shop.assertRuns(t, 4)
		log.assertTimesLogged(t, 1, "maxResponseBytes")
	})
}
