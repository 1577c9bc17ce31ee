package client_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

// A node that was left behind when its cluster was restored still responds, and grants
// keys that the cluster grants, too. Once the client has got a response of the restored
// cluster, it ignores that node.
func TestLeftBehindNodesDoNotCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		now, before := newCluster(), newCluster()
		now.machine.FenceRestore(now.now().Time, "c2", false)
		w := &wire{nodes: map[string]http.Handler{"restored": now.handler("n1"), "left": before.handler("n2")}}
		c, err := client.New(client.WithTransport(w), client.WithEndpoints("http://left", "http://restored"),
			client.WithoutDiscovery(), client.WithBudget(300*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		mustReserve(t, c, "order-0001") // a client without such a response cannot know
		if before.status(t, "order-0001") != "pending" {
			t.Error("the first endpoint was not asked first")
		}
		w.fate = func(s sent, _ int) fate {
			return map[string]fate{"left": {status: http.StatusServiceUnavailable}}[s.host]
		}
		mustReserve(t, c, "order-0002")
		w.fate = func(s sent, _ int) fate { return fate{refused: s.host == "restored"} }
		_, err = c.Reserve(t.Context(), client.ReserveRequest{Key: "order-0003"})
		if !errors.Is(err, client.ErrUnavailable) ||
			!strings.Contains(err.Error(), "http://left was left behind when the cluster was restored (generation 0, the cluster is at 1)") {
			t.Errorf("reserve at a node from before the restore: error = %v, want ErrUnavailable naming both generations",
				err)
		}
	})
}
