//go:build prometheus

package monitoring_test

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

// keepCommittingNewKeys makes clients settle new keys through all nodes until the test ends.
func (c *testCluster) keepCommittingNewKeys() {
	over := make(chan struct{})
	var callers sync.WaitGroup
	c.t.Cleanup(func() { close(over); callers.Wait() })
	for i := range c.Procs {
		callers.Add(1)
		go func() {
			defer callers.Done()
			pace := time.NewTicker(50 * time.Millisecond)
			defer pace.Stop()
			for n := 0; ; n++ {
				select {
				case <-over:
					return
				case <-pace.C:
				}
				key := fmt.Sprintf(`{"key":"call-%d-%06d"`, i, n)
				if status, response := c.callNode(i, "POST", "/v1/namespaces/payments/reserve", key+`}`); status == http.StatusCreated {
					c.callNode(i, "POST", "/v1/namespaces/payments/commit", key+`,"token":`+fencingTokenIn(response)+`}`)
				}
			}
		}()
	}
}

func (c *testCluster) leaderIndex() int {
	var status idem.ClusterStatus
	if err := json.Unmarshal([]byte(c.mustCall(http.StatusOK, "GET", "/v1/cluster", "")), &status); err != nil || status.Leader == nil {
		c.t.Fatal("GET /v1/cluster names no leader: ", err)
	}
	return int((*status.Leader)[1] - '1') // in n1 to n3
}

// The person on call is paged once for each event: for the first lost node, because
// losing another one would stop all writes, and for the second. The consequences cause
// no further page. The settings are those that users copy, with TLS and a token.
func TestEachOutagePagesTheOperatorOnce(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "--archive", t.TempDir())
	c.makeCallsOfEveryKind()
	pager := startFakePager(t)
	g := c.startGateway("shop", startUpstream(t), "127.0.0.1")
	p := startPrometheus(t, c, pager.URL, g)
	c.keepCommittingNewKeys()
	g.keepSendingOrders(t)
	p.waitForStableAlerts()

	for _, panel := range readDashboardPanels(t) {
		for _, target := range panel.Targets {
			expr := strings.NewReplacer("$job", "payments", "$gateways", "gateways", "$__rate_interval", "10s").Replace(target.Expr)
			if !strings.HasSuffix(expr, "> 0") && len(p.query(expr)) == 0 {
				t.Errorf("the panel %s is empty: %s", panel.Title, expr)
			}
		}
	}
	p.assertAlertTextsRender()

	leader := c.leaderIndex()
	c.Procs[(leader+1)%3].Kill()
	p.waitForStableAlerts("OncedCanLoseNone of payments")
	if paged := pager.pagedAlerts(); !slices.Equal(paged, []string{"OncedCanLoseNone"}) {
		t.Errorf("one node lost: the pager got %q, want only OncedCanLoseNone", paged)
	}

	c.Procs[leader].Kill()
	p.waitForStableAlerts("OncedNoMajority of payments")
	if paged := pager.pagedAlerts(); !slices.Equal(paged, []string{"OncedCanLoseNone", "OncedNoMajority"}) {
		t.Errorf("two nodes lost: the pager got %q, want only OncedCanLoseNone and OncedNoMajority", paged)
	}
}
