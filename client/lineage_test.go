package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/httpapi"
)

// replaceHostsWithNewCluster puts a new, empty cluster of the given lineage at some addresses of nw.
func replaceHostsWithNewCluster(nw *fakeNetwork, lineage string, hosts ...string) *memoryCluster {
	mc := newMemoryCluster()
	for _, id := range hosts {
		nw.nodes[id] = httpapi.New(httpapi.Options{Node: clusterNode{mc, id}, Lineage: func() string { return lineage }})
	}
	return mc
}

func doOrderAndCountRuns(c *client.Client, runs *int) error {
	_, err := client.Do(context.Background(), c, client.Call{Key: "order-0001"}, func(context.Context, client.Attempt) (int, error) {
		*runs++
		return 1, nil
	})
	return err
}

func TestAnotherClusterAtAnOldAddressRunsNothing(t *testing.T) {
	for name, stripped := range map[string]bool{"it checks the lineage": false, "a proxy strips the request's header": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, nw := newClusterAndNetwork()
				replaceHostsWithNewCluster(nw, "first", "n1", "n2", "n3")
				var logged strings.Builder
				c, runs := newClient(t, nw, client.WithLogger(slog.New(slog.NewTextHandler(&logged, nil)))), 0

				replace := func(hosts ...string) *memoryCluster {
					other := replaceHostsWithNewCluster(nw, "second", hosts...)
					for _, id := range hosts {
						if node := nw.nodes[id]; stripped {
							nw.nodes[id] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
								r.Header.Del("Onced-Lineage")
								node.ServeHTTP(w, r)
							})
						}
					}
					return other
				}

				assertNoError(t, doOrderAndCountRuns(c, &runs))
				replace("n1")
				assertNoError(t, doOrderAndCountRuns(c, &runs)) // n2 replays
				if !strings.Contains(logged.String(), "another cluster") {
					t.Errorf("no warning about another cluster at n1's address; log: %s", &logged)
				}

				other := replace("n1", "n2")
				nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{refused: s.host == "n3"} }
				err := doOrderAndCountRuns(c, &runs)
				assertErrorIs(t, err, client.ErrUnavailable, client.ErrWrongCluster)
				if runs != 1 || err == nil || !strings.Contains(err.Error(), "second, not first") {
					t.Errorf("Do at another cluster: %d runs in all, error %v; want 1 run, and both lineages named",
						runs, err)
				}
				if !stripped && other.machine.Index() != 0 {
					t.Error("the other cluster has decided something")
				}
			})
		})
	}
}

func TestConfiguredLineageRejectsOtherClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		replaceHostsWithNewCluster(nw, "second", "n1", "n2", "n3")
		runs := 0
		t.Setenv("ONCED_LINEAGE", "first")
		assertErrorIs(t, doOrderAndCountRuns(newClient(t, nw, client.WithEnvironment()), &runs), client.ErrWrongCluster)
		assertErrorIs(t, doOrderAndCountRuns(newClient(t, nw, client.WithLineage("third")), &runs), client.ErrWrongCluster)
		assertNoError(t, doOrderAndCountRuns(newClient(t, nw, client.WithEnvironment(), client.WithLineage("second")), &runs))
		anywhere := newClient(t, nw, client.WithLineage("any"))
		assertNoError(t, doOrderAndCountRuns(anywhere, &runs))
		replaceHostsWithNewCluster(nw, "fourth", "n1", "n2", "n3")
		assertNoError(t, doOrderAndCountRuns(anywhere, &runs))
		if runs != 2 {
			t.Errorf("%d runs, want one in each of two clusters", runs)
		}
		_, err := client.New(client.WithLineage("two words"))
		assertErrorIs(t, err, client.ErrInvalid)
	})
}

// A node that was left behind when its cluster was restored still responds, and grants
// keys that the cluster grants, too. Once the client has got a response of the restored
// cluster, it ignores that node.
func TestClientIgnoresNodesFromBeforeARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		now, before := newMemoryCluster(), newMemoryCluster()
		now.machine.FenceRestore(now.currentMoment().Time, "c2", false)
		nw := &fakeNetwork{nodes: map[string]http.Handler{"restored": now.nodeHandler("n1"), "left": before.nodeHandler("n2")}}
		c, err := client.New(client.WithTransport(nw), client.WithEndpoints("http://left", "http://restored"),
			client.WithoutDiscovery(), client.WithBudget(300*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		mustReserve(t, c, "order-0001") // a client without such a response cannot know
		if before.keyStatus(t, "order-0001") != "pending" {
			t.Error("the first endpoint was not asked first")
		}
		nw.faultFor = func(s sentRequest, _ int) netFault {
			return map[string]netFault{"left": {status: http.StatusServiceUnavailable}}[s.host]
		}
		mustReserve(t, c, "order-0002")
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{refused: s.host == "restored"} }
		_, err = c.Reserve(t.Context(), client.ReserveRequest{Key: "order-0003"})
		if !errors.Is(err, client.ErrUnavailable) ||
			!strings.Contains(err.Error(), "http://left was left behind when the cluster was restored (generation 0, the cluster is at 1)") {
			t.Errorf("reserve at a node from before the restore: error = %v, want ErrUnavailable naming both generations",
				err)
		}
	})
}
