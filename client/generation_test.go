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
		now, before := newMemoryCluster(), newMemoryCluster()
		now.machine.FenceRestore(now.now().Time, "c2", false)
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
