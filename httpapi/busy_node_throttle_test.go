package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// slowScanningNode makes each piece of a scan take a millisecond, by spending it when it is asked for its load.
type slowScanningNode struct {
	Node
	busy   bool
	worked time.Duration
}

func (n *slowScanningNode) Busy() bool {
	time.Sleep(time.Millisecond)
	n.worked += time.Millisecond
	return n.busy
}

func TestScansAreThrottledOnlyOnABusyNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		records := newFakeNode()
		for i := range 4000 {
			claim := &fsm.Command{
				Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: fmt.Sprintf("order-%04d", i), AttemptId: attemptA, RequestDigest: emptyRequestDigest(),
			}
			if _, err := records.Propose(t.Context(), []*fsm.Command{claim}, 0); err != nil {
				t.Fatal(err)
			}
		}
		records.advanceClock(time.Hour)

		for _, path := range []string{"/v1/namespaces/default/records?limit=1000", "/v1/search?text=none", "/v1/uncertain"} {
			for busy, stretch := range map[bool]time.Duration{false: 1, true: 4} {
				node, rec, began := &slowScanningNode{Node: records, busy: busy}, httptest.NewRecorder(), time.Now()
				New(Options{Node: node}).ServeHTTP(rec, httptest.NewRequest(http.MethodGet, path, nil))
				if took := time.Since(began); rec.Code != http.StatusOK || node.worked == 0 || took != stretch*node.worked {
					t.Errorf("%s, busy %t: status %d after %v for %v of work, want %d times that", path, busy, rec.Code, took, node.worked, stretch)
				}
			}
		}
	})
}
