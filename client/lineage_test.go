package client_test

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/onced/onced/client"
	"github.com/onced/onced/httpapi"
)

// found puts a new, empty cluster of the given lineage at some of w's addresses.
func found(w *wire, lineage string, hosts ...string) *cluster {
	n := newCluster()
	for _, id := range hosts {
		w.nodes[id] = httpapi.New(httpapi.Options{Node: clusterNode{n, id}, Lineage: func() string { return lineage }})
	}
	return n
}

func countedCharge(c *client.Client, runs *int) error {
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
				_, w := newWire()
				found(w, "first", "n1", "n2", "n3")
				var logged strings.Builder
				c, runs := dial(t, w, client.WithLogger(slog.New(slog.NewTextHandler(&logged, nil)))), 0

				replace := func(hosts ...string) *cluster {
					other := found(w, "second", hosts...)
					for _, id := range hosts {
						if node := w.nodes[id]; stripped {
							w.nodes[id] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
								r.Header.Del("Onced-Lineage")
								node.ServeHTTP(w, r)
							})
						}
					}
					return other
				}

				succeeds(t, countedCharge(c, &runs))
				replace("n1")
				succeeds(t, countedCharge(c, &runs)) // n2 replays
				if !strings.Contains(logged.String(), "another cluster") {
					t.Errorf("no warning about another cluster at n1's address; log: %s", &logged)
				}

				other := replace("n1", "n2")
				w.fate = func(s sent, _ int) fate { return fate{refused: s.host == "n3"} }
				err := countedCharge(c, &runs)
				is(t, err, client.ErrUnavailable, client.ErrWrongCluster)
				if runs != 1 || !strings.Contains(err.Error(), "second, not first") {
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

func TestAGivenLineage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, w := newWire()
		found(w, "second", "n1", "n2", "n3")
		runs := 0
		t.Setenv("ONCED_LINEAGE", "first")
		is(t, countedCharge(dial(t, w, client.WithEnvironment()), &runs), client.ErrWrongCluster)
		is(t, countedCharge(dial(t, w, client.WithLineage("third")), &runs), client.ErrWrongCluster)
		succeeds(t, countedCharge(dial(t, w, client.WithEnvironment(), client.WithLineage("second")), &runs))
		anywhere := dial(t, w, client.WithLineage("any"))
		succeeds(t, countedCharge(anywhere, &runs))
		found(w, "fourth", "n1", "n2", "n3")
		succeeds(t, countedCharge(anywhere, &runs))
		if runs != 2 {
			t.Errorf("%d runs, want one in each of two clusters", runs)
		}
		_, err := client.New(client.WithLineage("two words"))
		is(t, err, client.ErrInvalid)
	})
}

func TestAnEmptyListOfEndpointsIsRefused(t *testing.T) {
	t.Setenv("ONCED_ENDPOINTS", " , ")
	for _, option := range []client.Option{client.WithEndpoints(), client.WithEnvironment()} {
		_, err := client.New(option)
		is(t, err, client.ErrInvalid)
	}
	t.Setenv("ONCED_ENDPOINTS", "http://n1")
	c, err := client.New(client.WithEndpoints(), client.WithEnvironment())
	succeeds(t, err)
	c.Close()
}
