package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func (d *deployment) activeFeatureLevel() float64 {
	return d.mustCall("GET", "cluster", "")["upgrade"].(jsonObject)["active"].(float64)
}

// finishUpgrade raises the feature level to the highest. It is refused until the leader knows the version of every node.
// The rise marks a redacted record, so that record gets its next version in shown.
func (d *deployment) finishUpgrade(shown jsonObject) {
	if redacted, ok := shown[payPath+"records/key-redacted"].(jsonObject); ok && d.activeFeatureLevel() < fsm.KeepByDefaultLevel {
		redacted["version"] = redacted["version"].(float64) + 1
	}
	nodetest.Eventually(d.t, "the upgrade is finished", func() bool {
		d.callUntilDecided("POST", "cluster/upgrade", `{"action":"finish"}`)
		return d.activeFeatureLevel() == fsm.Level
	})
}

// assertSameStateOnAllNodes compares the state hashes of the nodes at one index.
func (d *deployment) assertSameStateOnAllNodes() {
	var states [3]struct {
		AppliedIndex uint64
		StateHash    string
	}
	nodetest.Eventually(d.t, "all nodes have applied the same entries", func() bool {
		for i := range states {
			res := sendRequest("GET", d.url(i+1)+"/v1/stats", "", "Authorization", "Bearer "+adminToken)
			if res.Status != http.StatusOK || json.Unmarshal(res.Body, &states[i]) != nil || states[i].AppliedIndex != states[0].AppliedIndex {
				return false
			}
		}
		return true
	})
	if states[0].StateHash == "" || states[1] != states[0] || states[2] != states[0] {
		d.t.Errorf("the nodes have the states %+v, want one state hash", states)
	}
}

// Old data opens at its own level. Finishing the upgrade raises it over all later levels at once, while callers go on.
func TestLowFeatureLevelOfAFixtureRisesUnderLoad(t *testing.T) {
	forEachRelease(t, func(r release) bool { return r.commit == "946f7a5" }, func(t *testing.T, r release) {
		program := buildOncedWithClockFile(t)
		d, seen := r.unpackFixture(t)
		d.startAndAwaitNodes(program, 1, 2, 3)
		d.mustCall("PUT", "namespaces/load", `{}`)
		reserveWithRedrive := func() jsonObject {
			return d.callUntilDecided("POST", "namespaces/load/reserve", `{"key":"key-redriven","attemptId":"attempt-1-of-the-test"`+redriveField+`}`)
		}

		load := d.startOrderLoad("load")
		load.awaitMoreOrders()
		if got := reserveWithRedrive(); got["code"] != string(idem.CodeUpgradeNeeded) {
			t.Fatalf("reserve with redriveFor at level %v = %v, want %s", d.activeFeatureLevel(), got, idem.CodeUpgradeNeeded)
		}
		d.finishUpgrade(seen.Shown)
		if got := reserveWithRedrive(); got["outcome"] != "reserved" {
			t.Errorf("reserve with redriveFor after the upgrade = %v, want a grant", got)
		}
		load.awaitMoreOrders()
		load.stop()
		d.assertSameStateOnAllNodes()

		d.killNodes() // so that the nodes apply the rise again, from their disks
		d.startAndAwaitNodes(program, 1, 2, 3)
		load.assertEachOrderReplays()
		d.assertSameStateOnAllNodes()
		d.callUntilDecided("DELETE", "namespaces/load?force=true", "")
		d.assertDataUnchanged(seen.Shown)
		d.assertRecordsUsable(seen)
	})
}

// orderLoad is callers who pay one new order after the other.
type orderLoad struct {
	t            *testing.T
	client       *client.Client
	orders, runs atomic.Int64
	stopped      atomic.Bool
	callers      sync.WaitGroup
}

func (d *deployment) startOrderLoad(namespace string) *orderLoad {
	c := must(client.New(client.WithEndpoints(nodetest.Endpoints(d.port)...), client.WithToken(adminToken), client.WithNamespace(namespace)))(d.t)
	l := &orderLoad{t: d.t, client: c}
	d.t.Cleanup(func() { l.stop(); c.Close() })
	for range 4 {
		l.callers.Go(func() {
			for !l.stopped.Load() && !l.t.Failed() {
				l.pay(l.orders.Add(1))
			}
		})
	}
	return l
}

func (l *orderLoad) pay(order int64) {
	call := client.Call{Key: fmt.Sprintf("order-%06d", order), Operation: "charge", Request: order}
	out, err := client.Do(l.t.Context(), l.client, call, func(context.Context, client.Attempt) (int64, error) {
		l.runs.Add(1)
		return order, nil
	})
	if err != nil || out.Value != order {
		l.t.Errorf("paying order %d = %d, %v, want its number", order, out.Value, err)
	}
}

func (l *orderLoad) awaitMoreOrders() {
	want := l.runs.Load() + 50
	nodetest.Eventually(l.t, "more orders are paid", func() bool { return l.t.Failed() || l.runs.Load() >= want })
}

func (l *orderLoad) stop() {
	l.stopped.Store(true)
	l.callers.Wait()
}

func (l *orderLoad) assertEachOrderReplays() {
	for order := range l.orders.Load() {
		l.pay(order + 1)
	}
	if l.runs.Load() != l.orders.Load() {
		l.t.Errorf("%d orders and their retries ran %d times, want once each", l.orders.Load(), l.runs.Load())
	}
}
