package keys

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

// A key that changes between the read and the verdict is left alone. Here one holder commits,
// and another reports a doubt.
func TestResolveAllSkipsKeysThatChangedMeanwhile(t *testing.T) {
	t.Parallel()
	cluster := clusterWithUncertainKeys(t, 5)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") {
			token := func(key string) string { return fetchFencingTokenOfKey(t, cluster, key) }
			clitest.PostToCluster(t, cluster, "commit", `{"key":"order-0002","token":"`+token("order-0002")+`","response":{"id":7}}`)
			clitest.PostToCluster(t, cluster, "doubt", `{"key":"order-0004","token":"`+token("order-0004")+`","reason":"the bank says maybe"}`)
		}
		cluster.ServeHTTP(w, r)
	}))
	defer node.Close()
	got := program.Run(t, nil, "", "resolve", "--all-of", "default", "--verdict", "failed", "--reason", "r", "--actor", "alice", "--endpoints", node.URL)
	want := "5 uncertain: default 5; oldest 59 s\n" +
		"failed                                  3\n" +
		"unchanged, idempotency_already_settled  1\n" +
		"unchanged, idempotency_stale_version    1\n"
	if got.Code != cli.ExitConflict || got.Stdout != want {
		t.Errorf("resolve --all-of while two keys change: %+v, want exit code 5 and\n%s", got, want)
	}
	left := program.Run(t, nil, "", "uncertain", "--endpoints", node.URL)
	if !strings.Contains(left.Stdout, "1 uncertain: default 1") || !strings.Contains(left.Stdout, "order-0004") {
		t.Errorf("uncertain after the resolve printed\n%s\nwant only order-0004", left.Stdout)
	}
}

// Two operators resolve the same keys. The audit trail has one verdict for a key, so each
// operator's report counts only the keys that their own verdict resolved.
func TestResolveAllReportsKeysThatOthersResolvedFirst(t *testing.T) {
	t.Parallel()
	cluster := clusterWithUncertainKeys(t, 5)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") {
			for _, key := range []string{"order-0001", "order-0003"} {
				clitest.PostToCluster(t, cluster, "resolve",
					`{"key":"`+key+`","token":"`+fetchFencingTokenOfKey(t, cluster, key)+`","verdict":"failed","reason":"r","actor":"bob"}`)
			}
		}
		cluster.ServeHTTP(w, r)
	}))
	defer node.Close()
	got := program.Run(t, nil, "", "resolve", "--all-of", "default", "--verdict", "failed", "--reason", "r", "--actor", "alice", "--endpoints", node.URL)
	want := "5 uncertain: default 5; oldest 59 s\n" +
		"failed                     3\n" +
		"failed before you said so  2\n"
	if got.Code != cli.ExitOK || got.Stdout != want {
		t.Errorf("resolve --all-of after another operator resolved two keys: %+v, want exit code 0 and\n%s", got, want)
	}
}

// If a node loses its leader meanwhile, the same keys are sent to the next node.
func TestResolveAllFailsOverToTheNextNode(t *testing.T) {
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
	if got := program.Run(t, nil, "", append(args, leaderless.URL)...); got.Code != cli.ExitUnavailable || !strings.Contains(got.Stdout, `"resolved":0`) {
		t.Errorf("resolve --all-of at a node without a leader: %+v, want exit code 3 and none resolved", got)
	}
	if got := program.Run(t, nil, "", append(args, leaderless.URL+","+node.URL)...); got.Code != cli.ExitOK || !strings.Contains(got.Stdout, `"resolved":300`) {
		t.Errorf("resolve --all-of with a second, working node: %+v, want exit code 0 and 300 resolved", got)
	}
	if len(sent) != 3 || strings.Count(sent[0], `"op"`) != 250 {
		t.Errorf("the node without a leader got %d batches, want 3, the first with 250 keys", len(sent))
	}
}

// The keys are freed only if the operator types their exact number.
func TestBulkNotAppliedNeedsTheKeyCountConfirmed(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(clusterWithUncertainKeys(t, 3))
	defer node.Close()
	args := []string{"resolve", "--all-of", "default", "--verdict", "not_applied", "--reason", "r", "--actor", "alice", "--endpoints", node.URL}
	for _, typed := range []string{"", "y\n", "2\n", "-3\n"} {
		if got := program.Run(t, nil, typed, args...); got.Code != cli.ExitUsage || !strings.Contains(got.Stderr, "nothing has changed") {
			t.Errorf("not_applied for 3 keys, confirmed with %q: %+v, want exit code 2 and no change", typed, got)
		}
	}
	if got := program.Run(t, nil, "3\n", args...); got.Code != cli.ExitOK || !strings.Contains(got.Stdout, "not_applied  3\n") {
		t.Errorf("not_applied for 3 keys, confirmed with 3: %+v, want exit code 0 and 3 keys freed", got)
	}
}
