package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/oncedtest"
)

// clusterWithUncertainKeys makes a cluster with n uncertain keys, order-0001 and on.
func clusterWithUncertainKeys(t *testing.T, n int) *oncedtest.Cluster {
	t.Helper()
	cluster := oncedtest.New(t)
	for i := range n {
		postToCluster(t, cluster, "reserve", fmt.Sprintf(`{"key":"order-%04d","lease":"1s"}`, i+1))
	}
	cluster.Advance(time.Minute)
	return cluster
}

func postToCluster(t *testing.T, cluster *oncedtest.Cluster, verb, body string) string {
	t.Helper()
	r := httptest.NewRequest("POST", "/v1/namespaces/default/"+verb, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	cluster.ServeHTTP(w, r)
	if w.Code/100 != 2 {
		t.Fatalf("%s %s: got %d %s, want a 2xx status", verb, body, w.Code, w.Body)
	}
	return w.Body.String()
}

// A key that changes between the read and the verdict is left alone. Here one holder commits,
// and another reports a doubt.
func TestResolveAllLeavesWhatHasChanged(t *testing.T) {
	t.Parallel()
	cluster := clusterWithUncertainKeys(t, 5)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") {
			token := func(key string) string { return fencingTokenOf(t, cluster, key) }
			postToCluster(t, cluster, "commit", `{"key":"order-0002","token":"`+token("order-0002")+`","response":{"id":7}}`)
			postToCluster(t, cluster, "doubt", `{"key":"order-0004","token":"`+token("order-0004")+`","reason":"the bank says maybe"}`)
		}
		cluster.ServeHTTP(w, r)
	}))
	defer node.Close()
	got := runCommand(t, nil, "", "resolve", "--all-of", "default", "--verdict", "failed", "--reason", "r", "--actor", "alice", "--endpoints", node.URL)
	want := "5 uncertain: default 5; oldest 59 s\n" +
		"failed                                  3\n" +
		"unchanged, idempotency_already_settled  1\n" +
		"unchanged, idempotency_stale_version    1\n"
	if got.code != exitConflict || got.stdout != want {
		t.Errorf("resolve --all-of while two keys change: %+v, want exit code 5 and\n%s", got, want)
	}
	left := runCommand(t, nil, "", "uncertain", "--endpoints", node.URL)
	if !strings.Contains(left.stdout, "1 uncertain: default 1") || !strings.Contains(left.stdout, "order-0004") {
		t.Errorf("uncertain after the resolve printed\n%s\nwant only order-0004", left.stdout)
	}
}

// Two operators resolve the same keys. The audit trail has one verdict for a key, so each
// operator's report counts only the keys that their own verdict resolved.
func TestResolveAllReportsWhoWasFirst(t *testing.T) {
	t.Parallel()
	cluster := clusterWithUncertainKeys(t, 5)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") {
			for _, key := range []string{"order-0001", "order-0003"} {
				postToCluster(t, cluster, "resolve",
					`{"key":"`+key+`","token":"`+fencingTokenOf(t, cluster, key)+`","verdict":"failed","reason":"r","actor":"bob"}`)
			}
		}
		cluster.ServeHTTP(w, r)
	}))
	defer node.Close()
	got := runCommand(t, nil, "", "resolve", "--all-of", "default", "--verdict", "failed", "--reason", "r", "--actor", "alice", "--endpoints", node.URL)
	want := "5 uncertain: default 5; oldest 59 s\n" +
		"failed                     3\n" +
		"failed before you said so  2\n"
	if got.code != exitOK || got.stdout != want {
		t.Errorf("resolve --all-of after another operator resolved two keys: %+v, want exit code 0 and\n%s", got, want)
	}
}

func fencingTokenOf(t *testing.T, cluster http.Handler, key string) string {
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

// If a node loses its leader meanwhile, the same keys are sent to the next node.
func TestResolveAllAsksTheNextNode(t *testing.T) {
	t.Parallel()
	cluster := clusterWithUncertainKeys(t, 300)
	var sent []string
	leaderless := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/batch") {
			cluster.ServeHTTP(w, r)
			return
		}
		b, _ := io.ReadAll(r.Body)
		sent = append(sent, string(b))
		r.Body = io.NopCloser(bytes.NewReader(b))
		answer := httptest.NewRecorder()
		cluster.SetDown(true)
		cluster.ServeHTTP(answer, r)
		cluster.SetDown(false)
		_, _ = w.Write(answer.Body.Bytes())
	}))
	defer leaderless.Close()
	node := httptest.NewServer(cluster)
	defer node.Close()

	args := []string{"resolve", "--all-of", "default", "--verdict", "failed", "--reason", "r", "--actor", "alice", "-o", "json", "--endpoints"}
	if got := runCommand(t, nil, "", append(args, leaderless.URL)...); got.code != exitUnavailable || !strings.Contains(got.stdout, `"resolved":0`) {
		t.Errorf("resolve --all-of at a node without a leader: %+v, want exit code 3 and none resolved", got)
	}
	if got := runCommand(t, nil, "", append(args, leaderless.URL+","+node.URL)...); got.code != exitOK || !strings.Contains(got.stdout, `"resolved":300`) {
		t.Errorf("resolve --all-of with a second, working node: %+v, want exit code 0 and 300 resolved", got)
	}
	if len(sent) != 3 || strings.Count(sent[0], `"op"`) != 250 {
		t.Errorf("the node without a leader got %d batches, want 3, the first with 250 keys", len(sent))
	}
}

// The keys are freed only if the operator types their exact number.
func TestNotAppliedWantsTheNumberTyped(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(clusterWithUncertainKeys(t, 3))
	defer node.Close()
	args := []string{"resolve", "--all-of", "default", "--verdict", "not_applied", "--reason", "r", "--actor", "alice", "--endpoints", node.URL}
	for _, typed := range []string{"", "y\n", "2\n", "-3\n"} {
		if got := runCommand(t, nil, typed, args...); got.code != exitUsage || !strings.Contains(got.stderr, "nothing has changed") {
			t.Errorf("not_applied for 3 keys, confirmed with %q: %+v, want exit code 2 and no change", typed, got)
		}
	}
	if got := runCommand(t, nil, "3\n", args...); got.code != exitOK || !strings.Contains(got.stdout, "not_applied  3\n") {
		t.Errorf("not_applied for 3 keys, confirmed with 3: %+v, want exit code 0 and 3 keys freed", got)
	}
}

// resolve --probe asks the service what became of a key, and prints the response. not_applied
// frees the key only if it is final, which means that the service refuses the key from now on.
func TestResolveByProbe(t *testing.T) {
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
		{`{"verdict":"committed","response":{"id":7}}`, exitOK, "committed", "resolved"},
		{`{"verdict":"not_applied","final":true}`, exitOK, "released", "resolved"},
		{`{"verdict":"not_applied"}`, exitUncertain, "uncertain", "--verdict"},
		{`<p>Welcome`, exitUncertain, "uncertain", "--verdict"},
	} {
		key := fmt.Sprintf("order-%04d", i)
		if _, err := cluster.Client().Reserve(t.Context(), client.ReserveRequest{Key: key}); err != nil {
			t.Fatal(err)
		}
		cluster.Advance(time.Hour)

		says = c.says
		got := runCommand(t, []string{"ONCED_ENDPOINTS=" + api.URL}, "", "resolve", key, "--probe", service.URL, "--actor", "alice")
		if got.code != c.code || !strings.Contains(got.stderr, "200 OK\n"+c.says) || !strings.Contains(got.stdout+got.stderr, c.told) {
			t.Errorf("resolve --probe with the response %s: %+v, want exit code %d, that response and %q",
				c.says, got, c.code, c.told)
		}

		rec, err := cluster.Client().Get(t.Context(), client.GetRequest{Key: key})
		if err != nil || rec.Status != c.status || c.code == exitOK && rec.Resolution.Actor != "alice" {
			t.Errorf("record after the probe's response %s: %+v, %v; want %s, and alice as the actor of a resolve",
				c.says, rec, err, c.status)
		}
	}
}

// A node that could not decide about one key has settled the others.
func TestPartOfABatchIsCounted(t *testing.T) {
	t.Parallel()
	done := &bulkResolveResult{}
	r := &apicall.Response{Body: []byte(`{"results":[{"status":200,"body":{}},{"status":503,"body":{"code":"idempotency_unavailable","status":503}}]}`)}
	err := done.addBatchResponse(r, []keyWithVerdict{{verdict: &idem.SettleRequest{}}, {verdict: &idem.SettleRequest{}}})
	if exitCodeForError(err) != exitUnavailable || done.Resolved != 1 || done.decidedCount() != 1 {
		t.Errorf("a batch with one success and one 503: error %v, result %+v; want unavailable, and one key resolved",
			err, done)
	}
}

func TestResolveSaysWhatToDoAboutAHolderThatHangs(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	claim, err := cluster.Client().Reserve(t.Context(), client.ReserveRequest{Key: "order-0001"})
	if err != nil {
		t.Fatal(err)
	}
	advisesToStop := func() bool {
		got := runCommand(t, nil, "", "resolve", "order-0001", "--token", claim.Claim.Token, "--verdict", "not_applied",
			"--reason", "r", "--actor", "a", "--endpoints", node.URL)
		if !strings.Contains(got.stderr, "see when its lease expires") {
			t.Fatalf("resolve during a lease: %+v, want the hint to see when the lease expires", got)
		}
		return strings.Contains(got.stderr, "stop the holder, and then look for the effect")
	}
	if !advisesToStop() {
		t.Error("resolve advises only to wait for a lease that may never end, want the advice to stop the holder")
	}
	postToCluster(t, cluster, "doubt", `{"key":"order-0001","token":"`+claim.Claim.Token+`","reason":"timeout"}`)
	if advisesToStop() {
		t.Error("resolve advises to stop a holder that has already reported a doubt")
	}
}
