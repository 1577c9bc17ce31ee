package keys

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/oncedtest"
)

// clusterWithUncertainKeys makes a cluster with n uncertain keys, order-0001 and on.
func clusterWithUncertainKeys(t *testing.T, n int) *oncedtest.Cluster {
	t.Helper()
	cluster := oncedtest.New(t)
	for i := range n {
		clitest.PostToCluster(t, cluster, "reserve", fmt.Sprintf(`{"key":"order-%04d","lease":"1s"}`, i+1))
	}
	cluster.Advance(time.Minute)
	return cluster
}

func fetchFencingTokenOfKey(t *testing.T, cluster http.Handler, key string) string {
	t.Helper()
	w := httptest.NewRecorder()
	cluster.ServeHTTP(w, httptest.NewRequest("GET", "/v1/namespaces/default/records/"+key, nil))
	_, after, found := strings.Cut(w.Body.String(), `"token":"`)
	if !found {
		t.Fatalf("the record is %s, want a fencing token in it", w.Body)
	}
	token, _, _ := strings.Cut(after, `"`)
	return token
}

// resolve --probe asks the service what became of a key, and prints the response. not_applied
// frees the key only if it is final, which means that the service refuses the key from now on.
func TestResolveByProbeAppliesOnlyFinalVerdicts(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	api := httptest.NewServer(cluster)
	defer api.Close()
	says := ""
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, says) }))
	defer service.Close()

	for i, c := range []struct {
		says   string
		code   int
		status string
		told   string
	}{
		{`{"verdict":"committed","response":{"id":7}}`, cli.ExitOK, "committed", "resolved"},
		{`{"verdict":"not_applied","final":true}`, cli.ExitOK, "released", "resolved"},
		{`{"verdict":"not_applied"}`, cli.ExitUncertain, "uncertain", "--verdict"},
		{`<p>Welcome`, cli.ExitUncertain, "uncertain", "--verdict"},
	} {
		key := fmt.Sprintf("order-%04d", i)
		if _, err := cluster.Client().Reserve(t.Context(), client.ReserveRequest{Key: key}); err != nil {
			t.Fatal(err)
		}
		cluster.Advance(time.Hour)

		says = c.says
		got := program.Run(t, []string{"ONCED_ENDPOINTS=" + api.URL}, "", "resolve", key, "--probe", service.URL, "--actor", "alice")
		if got.Code != c.code || !strings.Contains(got.Stderr, "200 OK\n"+c.says) || !strings.Contains(got.Stdout+got.Stderr, c.told) {
			t.Errorf("resolve --probe with the response %s: %+v, want exit code %d, that response and %q",
				c.says, got, c.code, c.told)
		}

		rec, err := cluster.Client().Get(t.Context(), client.GetRequest{Key: key})
		if err != nil || rec.Status != c.status || c.code == cli.ExitOK && rec.Resolution.Actor != "alice" {
			t.Errorf("record after the probe's response %s: %+v, %v; want %s, and alice as the actor of a resolve",
				c.says, rec, err, c.status)
		}
	}
}

func TestResolveDuringALeaseAdvisesStoppingTheHolder(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	claim, err := cluster.Client().Reserve(t.Context(), client.ReserveRequest{Key: "order-0001"})
	if err != nil {
		t.Fatal(err)
	}
	advisesToStop := func() bool {
		got := program.Run(t, nil, "", "resolve", "order-0001", "--token", claim.Claim.Token, "--verdict", "not_applied",
			"--reason", "r", "--actor", "a", "--endpoints", node.URL)
		if !strings.Contains(got.Stderr, "see when its lease expires") {
			t.Fatalf("resolve during a lease: %+v, want the hint to see when the lease expires", got)
		}
		return strings.Contains(got.Stderr, "stop the holder, and then look for the effect")
	}
	if !advisesToStop() {
		t.Error("resolve advises only to wait for a lease that may never end, want the advice to stop the holder")
	}
	clitest.PostToCluster(t, cluster, "doubt", `{"key":"order-0001","token":"`+claim.Claim.Token+`","reason":"timeout"}`)
	if advisesToStop() {
		t.Error("resolve advises to stop a holder that has already reported a doubt")
	}
}
