// Package monitoring_test tests the alerts, the dashboard and the Prometheus settings
// with real nodes.
package monitoring_test

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// testCluster is a cluster of three processes, set up with onced init: TLS, tokens and
// backups.
type testCluster struct {
	*nodetest.Cluster
	t *testing.T
}

func startCluster(t *testing.T, flags ...string) *testCluster {
	return &testCluster{nodetest.StartCluster(t, flags...), t}
}

func (c *testCluster) address(i int) string { return c.Nodes[i].HTTP }

// callNode sends a call to a node. Status 0 means that there was no response.
func (c *testCluster) callNode(i int, method, path, body string) (status int, response string) {
	c.t.Helper()
	req, err := http.NewRequest(method, "https://"+c.address(i)+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+c.Token)
	req.Header.Set("Content-Type", "application/json")
	res, err := c.Client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(b)
}

// mustCall is like callNode for the first node, and fails the test unless the status is want.
func (c *testCluster) mustCall(want int, method, path, body string) string {
	c.t.Helper()
	status, response := c.callNode(0, method, path, body)
	if status != want {
		c.t.Fatalf("%s %s = %d %s, want status %d", method, path, status, response, want)
	}
	return response
}

// makeCallsOfEveryKind makes calls of each kind that the metrics distinguish: a key that is granted and
// settled, a duplicate, a conflict, and one beyond the quota of its namespace. Two keys
// become uncertain, a person resolves one of them, and the other is retried.
func (c *testCluster) makeCallsOfEveryKind() {
	c.t.Helper()
	const space = "/v1/namespaces/payments"
	c.mustCall(http.StatusCreated, "PUT", space, `{"maxRecords":3,"maxBytes":100000}`)
	granted := c.mustCall(http.StatusCreated, "POST", space+"/reserve", `{"key":"charge-0001","request":1}`)
	c.mustCall(http.StatusOK, "POST", space+"/commit", `{"key":"charge-0001","token":`+fencingTokenIn(granted)+`}`)
	c.mustCall(http.StatusOK, "POST", space+"/reserve", `{"key":"charge-0001","request":1}`)
	c.mustCall(http.StatusUnprocessableEntity, "POST", space+"/reserve", `{"key":"charge-0001","request":2}`)

	c.mustCall(http.StatusCreated, "POST", space+"/reserve", `{"key":"charge-0002","lease":"10ms"}`)
	token := fencingTokenIn(c.mustCall(http.StatusCreated, "POST", space+"/reserve", `{"key":"charge-0003","lease":"10ms"}`))
	c.mustCall(http.StatusTooManyRequests, "POST", space+"/reserve", `{"key":"charge-0004"}`)
	nodetest.Eventually(c.t, "the uncertain key can be resolved", func() bool {
		status, _ := c.callNode(0, "POST", space+"/resolve",
			`{"key":"charge-0003","token":`+token+`,"verdict":"committed","reason":"in the statement","actor":"ann"}`)
		return status == http.StatusOK
	})
	nodetest.Eventually(c.t, "the metrics count the unresolved key as uncertain", func() bool {
		c.callNode(0, "GET", space, "") // makes a log entry, with which nodes check for ended leases
		_, text := c.callNode(0, "GET", "/metrics", "")
		return strings.Contains(text, `onced_uncertain_total{namespace="payments"}`)
	})
	c.mustCall(http.StatusConflict, "POST", space+"/reserve", `{"key":"charge-0002"}`)
	c.mustCall(http.StatusOK, "PUT", space, `{"maxRecords":1000000,"maxBytes":1000000000}`)
}

// fencingTokenIn returns the token of a claim, in JSON.
func fencingTokenIn(response string) string {
	return regexp.MustCompile(`"token":("[^"]*"|\d+)`).FindStringSubmatch(response + `"token":"none"`)[1]
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
