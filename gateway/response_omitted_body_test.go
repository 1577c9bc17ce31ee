package gateway_test

import (
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestOmitted(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		replays, log := guard(newCluster(t), shop.echo, gateway.Rule{})
		refuses, _ := guard(replays.cluster, shop.echo, gateway.Rule{OnOmitted: gateway.RefuseOmitted})

		for _, c := range []struct{ key, body, status, verdict string }{
			{"order-0001", "small", "201", ""},
			{"order-0002", "", "201", ""},
			{"order-0003", strings.Repeat("x", 70_000), "201", "committed"},
			{"order-0004", strings.Repeat(`"`, 40_000), "402", "failed"}, // too large only once it is escaped
		} {
			send := func(f *front) got { return f.post("/pay", c.key, c.body, "Status", c.status) }
			first := send(replays)
			if ev := nodetest.Receive(t, replays.events); ev.Omitted != (c.verdict != "") {
				t.Errorf("%s: event = %+v, want Omitted only for a body that is too large to store", c.key, ev)
			}

			if c.verdict == "" {
				refuses.same(first, send(refuses))
				continue
			}
			if g := replays.is(send(replays), first.status, ""); len(g.body) > 0 || nodetest.Receive(t, replays.events).Omitted {
				t.Errorf("%s: the replay of an omitted body has %d bytes, want 0 and an event without Omitted",
					c.key, len(g.body))
			}
			if g := refuses.is(send(refuses), 409, "idempotency_duplicate"); !strings.Contains(string(g.body), `"verdict":"`+c.verdict) {
				t.Errorf("refusal for an omitted body = %s, want the verdict %s", g.body, c.verdict)
			}
		}

		shop.ran(t, 4)
		log.has(t, 1, "maxResponseBytes")
	})
}
