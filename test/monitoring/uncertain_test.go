//go:build prometheus

package monitoring_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// Here a key is old after 2 s in place of 15 minutes. day_test.yaml has the real times,
// and the end of the first day.
func TestRetryOfAnUncertainKeyFiresATicketAlert(t *testing.T) {
	t.Parallel()
	const space = "/v1/namespaces/default"
	c := startCluster(t)
	alerts := strings.ReplaceAll(readFile(t, "../../deploy/monitoring/alerts.yaml"), ") > 900", ") > 2")
	p := startPrometheusWithAlerts(t, alerts, c, startFakePager(t).URL)
	var token string
	for _, key := range []string{"error-0001", "error-0002", "webhook-0001"} {
		token = fencingTokenIn(c.mustCall(http.StatusCreated, "POST", space+"/reserve", `{"key":"`+key+`","lease":"10ms"}`))
	}

	const (
		old    = `ALERTS{alertname="OncedUncertainOld",alertstate="firing",severity="info"}`
		ticket = `ALERTS{alertname="OncedUncertainBlocking",severity="ticket",namespace="default"`
	)
	hasResult := func(expr string) func() bool { return func() bool { return len(p.query(expr)) > 0 } }
	nodetest.Eventually(t, "OncedUncertainOld fires", hasResult(old))
	if tickets := p.query(`max_over_time(ALERTS{severity=~"ticket|page",alertname=~"OncedUncertain.*"}[1h])`); len(tickets) > 0 {
		t.Errorf("before any retry of an uncertain key: tickets and pages = %v, want none", tickets)
	}

	follower := (c.leaderIndex() + 1) % 3
	if status, response := c.callNode(follower, "POST", space+"/reserve", `{"key":"webhook-0001"}`); status != http.StatusConflict {
		t.Fatalf("retry of an uncertain key on a follower = %d %s, want 409", status, response)
	}
	nodetest.Eventually(t, "OncedUncertainBlocking opens a ticket", hasResult(ticket+`,alertstate="firing"}`))

	c.mustCall(http.StatusOK, "POST", space+"/resolve", `{"key":"webhook-0001","token":`+token+`,"verdict":"committed","reason":"in the ledger","actor":"ann"}`)
	nodetest.Eventually(t, "the ticket closes, although all nodes are scraped and other keys stay",
		hasResult(old+` and on () sum(up{job="payments"}) == 3 unless on () `+ticket+`}`))
}
