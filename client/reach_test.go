package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

func TestNoCallWaitsForAnAddressThatWasNeverReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		mc.members = []idem.NodeStatus{{ID: "n1", HTTPAddress: "http://n1"}, {ID: "n2", HTTPAddress: "http://n2"}, {ID: "n3", HTTPAddress: "http://n3"}}
		nw.nodes["balancer"] = nw.nodes["n1"]
		start := time.Now()
		between := func(s sentRequest, from, to time.Duration) bool {
			return s.at.Sub(start) >= from && s.at.Sub(start) < to
		}
		nw.faultFor = func(s sentRequest, _ int) netFault {
			if s.host == "balancer" {
				return netFault{refused: between(s, time.Minute, time.Minute+300*time.Millisecond) || between(s, time.Hour, 2*time.Hour)}
			}
			return netFault{silent: between(s, 0, time.Hour)}
		}

		c, err := client.New(client.WithTransport(nw), client.WithEndpoints("http://balancer"),
			client.WithBackOff(50*time.Millisecond, 100*time.Millisecond))
		assertNoError(t, err)
		defer c.Close()
		mustReserve(t, c, "order-0001")
		time.Sleep(time.Minute)

		mustReserve(t, c, "order-0002")
		// The outage, and at most one pause after it.
		if took := time.Since(start) - time.Minute; took > 400*time.Millisecond || len(c.Endpoints()) != 4 {
			t.Errorf("reserve in a short outage took %s with the endpoints %v, want at most 400ms with 4 endpoints",
				took, c.Endpoints())
		}
		time.Sleep(time.Hour) // the firewall is gone, and so is the balancer
		mustReserve(t, c, "order-0003")
	})
}

func TestALateRenewalGetsARealTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault { return netFault{requestDelay: 20 * time.Millisecond} }
		c := newClient(t, nw)
		claim := mustReserve(t, c, "order-0001")
		time.Sleep(claim.Lease.Length() + time.Second) // the process stands still
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assertNoError(t, client.KeepLeaseRenewed(ctx, c, claim))
		mc.assertStatus(t, "order-0001", "pending")
	})
}
