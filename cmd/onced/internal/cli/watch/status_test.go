package watch

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
)

// startFakeStatusNode serves what status asks for.
func startFakeStatusNode(t *testing.T, cluster string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, map[string]string{
			"/v1/cluster":   cluster,
			"/v1/uncertain": `{"total":0,"namespaces":[],"groups":[],"grouped":0,"records":[]}`,
			"/v1/stats":     `{"namespaces":{"default":{}}}`,
		}[r.URL.Path])
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// A node that is cut off reports all others as lost. An operator must not get that report
// about a cluster that works.
func TestStatusPrefersANodeThatKnowsTheLeader(t *testing.T) {
	t.Parallel()
	const nodes = `"nodes":[{"id":"n1","role":"ROLE1","voter":true},{"id":"n2","role":"ROLE2","voter":true},{"id":"n3","role":"ROLE2","voter":true}]}`
	cutOff := startFakeStatusNode(t, `{"leader":null,"quorum":{"voters":3,"reachable":1,"needed":2,"canLose":0},`+
		strings.NewReplacer("ROLE1", "candidate", "ROLE2", "unreachable").Replace(nodes))
	healthy := startFakeStatusNode(t, `{"leader":"n2","quorum":{"voters":3,"reachable":2,"needed":2,"canLose":0},`+
		strings.NewReplacer("ROLE1", "unreachable", "ROLE2", "follower").Replace(nodes))
	stalled := startFakeStatusNode(t, `{"leader":"n2","writesStalled":"no write has been decided for 9s",`+
		`"quorum":{"voters":3,"reachable":2,"needed":2,"canLose":0},`+
		strings.NewReplacer("ROLE1", "unreachable", "ROLE2", "follower").Replace(nodes))
	dead := clitest.DeadEndpoint(t)
	for endpoints, want := range map[string]string{
		stalled + "," + healthy:             "Working, ",
		cutOff + "," + stalled:              "NO WRITES: n2 leads, but no write has been decided for 9s.",
		cutOff + "," + dead + "," + healthy: "Working, but the next loss stops all writes: bring back n1. n2 leads.\n",
		cutOff + "," + dead:                 "NO MAJORITY: 1 of 3 nodes answer, 2 are needed.",
	} {
		if got := program.Run(t, nil, "", "status", "--endpoints", endpoints); got.Code != cli.ExitOK || !strings.HasPrefix(got.Stdout, want) {
			t.Errorf("status from nodes that disagree: %+v, want exit code 0 and %q first", got, want)
		}
	}
	if got := program.Run(t, nil, "", "status", "--endpoints", dead); got.Code != cli.ExitUnavailable {
		t.Errorf("status while no node responds: %+v, want exit code 3", got)
	}
}

func TestStatusShowsTheNodesWhenNoKeysCanBeListed(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/cluster":
			_, _ = io.WriteString(w, `{"leader":"n2","quorum":{"voters":3,"reachable":1,"needed":2},"nodes":[`+
				`{"id":"n1","role":"diskFull","voter":true},{"id":"n2","role":"leader","voter":true},{"id":"n3","role":"unreachable","voter":true}]}`)
		case "/v1/stats":
			_, _ = io.WriteString(w, `{"namespaces":{"default":{}}}`)
		default:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, `{"status":503,"code":"idempotency_unavailable","detail":"the disk is full on n1","applied":"no"}`)
		}
	}))
	t.Cleanup(node.Close)
	got := program.Run(t, nil, "", "status", "--endpoints", node.URL)
	for _, want := range []string{"NO WRITES: 1 of 3", "bring back n3", "cannot be listed, and the counts below may be old: the disk is full on n1"} {
		if got.Code != cli.ExitOK || !strings.Contains(got.Stdout, want) {
			t.Errorf("status while keys cannot be listed: %+v, want exit code 0 and %q", got, want)
		}
	}
	if got := program.Run(t, nil, "", "status", "-o", "json", "--endpoints", node.URL); got.Code != cli.ExitUnavailable {
		t.Errorf("status as JSON while keys cannot be listed: %+v, want exit code 3, not an empty list", got)
	}
}

func TestStatusBeginsWithTheWaitForNTPAndAsksForNoKeys(t *testing.T) {
	t.Parallel()
	node := startFakeStatusNode(t, `{"leader":"n2","quorum":{"voters":3,"reachable":3,"needed":2},`+
		`"nodes":[],"writesStalled":"the cluster waits 4m","clockWait":"the cluster waits 4m"}`)
	got := program.Run(t, nil, "", "status", "--endpoints", node)
	got.AssertExitAndOutput(t, cli.ExitOK, "To do: compare the machines' clocks", "cannot be listed")
	if !strings.HasPrefix(got.Stdout, "NO WRITES: the cluster waits 4m.") {
		t.Errorf("status = %q, want it to begin with the wait", got.Stdout)
	}
}

func TestStatusSaysOnceThatANodeIsDrained(t *testing.T) {
	t.Parallel()
	for detail, want := range map[string]string{
		"drained: onced node drain n1 --undo": "follower, drained: onced node drain n1 --undo ",
		"is being removed":                    "follower, drained, is being removed ",
		"":                                    "follower, drained ",
	} {
		node := startFakeStatusNode(t, `{"leader":"n2","quorum":{"voters":3,"reachable":3,"needed":2},"nodes":[`+
			`{"id":"n1","role":"follower","voter":true,"drained":true,"detail":"`+detail+`"}]}`)
		if got := program.Run(t, nil, "", "status", "--endpoints", node); !strings.Contains(got.Stdout, want) {
			t.Errorf("status of a drained node: %+v, want %q", got, want)
		}
	}
}

func TestHealthLineNamesBothAFullDiskAndTwoDeadNodes(t *testing.T) {
	t.Parallel()
	got := clusterHealthLine(&idem.ClusterStatus{Quorum: idem.Quorum{Voters: 3, Needed: 2}, Nodes: []idem.NodeStatus{
		{ID: "n1", Voter: true, Role: "diskFull"}, {ID: "n2", Voter: true, Role: "unreachable"}, {ID: "n3", Voter: true, Role: "unreachable"},
	}})
	for _, want := range []string{"0 of 3 nodes can store a write", "bring back n2 or n3, and free space on the full disk of n1."} {
		if !strings.Contains(got, want) {
			t.Errorf("health line = %q, want %q in it", got, want)
		}
	}
}

func TestHealthLineSummarisesEachClusterState(t *testing.T) {
	t.Parallel()
	leader := "n2"
	for want, s := range map[string]idem.ClusterStatus{
		"Healthy. n2 leads, 3 of 3": {Leader: &leader, Quorum: idem.Quorum{Voters: 3, Reachable: 3, Needed: 2, CanLose: 1}},
		"NO WRITES: n2 leads, but no write has been decided for 9s.": {
			Leader: &leader, Quorum: idem.Quorum{Voters: 3, Reachable: 3, Needed: 2, CanLose: 1}, WritesStalled: "no write has been decided for 9s",
		},
		"NO WRITES: 1 of 3 nodes can store a write": {Leader: &leader, Quorum: idem.Quorum{Voters: 3, Reachable: 1, Needed: 2}},
		"NO NEW KEYS: the disk is nearly full on n2.": {
			Leader: &leader, Quorum: idem.Quorum{Voters: 3, Reachable: 3, Needed: 2, CanLose: 1}, NewKeysRefused: "the disk is nearly full on n2",
		},
		"NO NEW KEYS: the disk is nearly full on n1, n2. Commits and replays go on. n2 leads.\nTo do: free space on each disk that is nearly full; bring back n3.": {
			Leader: &leader, Quorum: idem.Quorum{Voters: 3, Reachable: 2, Needed: 2}, NewKeysRefused: "the disk is nearly full on n1, n2",
			Nodes: []idem.NodeStatus{{ID: "n3", Voter: true, Role: "unreachable"}},
		},
		"Electing a leader.": {Quorum: idem.Quorum{Voters: 3, Reachable: 2, Needed: 2}},
		"NOT STARTED: this node has no data.": {
			Quorum: idem.Quorum{Voters: 1, Reachable: 1, Needed: 1},
			Nodes:  []idem.NodeStatus{{ID: "n1", Role: "starting", Voter: true}},
		},
		"Working. n2 leads, 4 of 5 nodes answer, 1 more may be lost: bring back n5.": {
			Leader: &leader, Quorum: idem.Quorum{Voters: 5, Reachable: 4, Needed: 3, CanLose: 1},
			Nodes: []idem.NodeStatus{{ID: "n5", Voter: true, Role: "unreachable"}, {ID: "paris", Role: "unreachable"}},
		},
	} {
		if got := clusterHealthLine(&s); !strings.HasPrefix(got, want) {
			t.Errorf("health line = %q, want it to begin with %q", got, want)
		}
	}
}

// brokenPipeWriter makes a new error for each write, as a file does.
type brokenPipeWriter struct{}

func (brokenPipeWriter) Write([]byte) (int, error) {
	return 0, &os.PathError{Op: "write", Err: syscall.EPIPE}
}

func TestStatusPrintsNoErrorOnABrokenPipe(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	a := &cli.App{Stdout: brokenPipeWriter{}, Stderr: &stderr}
	node := startFakeStatusNode(t, `{"leader":"n1","quorum":{"voters":1,"reachable":1,"needed":1},"nodes":[]}`)
	if code := a.Run(t.Context(), program, "status", "--endpoints", node); code != cli.ExitOutput || stderr.Len() > 0 {
		t.Errorf("status into a closed pipe: exit code %d with %q, want %d and no message", code, &stderr, cli.ExitOutput)
	}
}
