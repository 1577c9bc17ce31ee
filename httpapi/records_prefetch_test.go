package httpapi

import "testing"

func TestRecordQueriesPrefetchFromDisk(t *testing.T) {
	t.Parallel()
	node := &fakeDiskBackedNode{}
	ts := startTestServer(t, func(o *Options) { node.Node, o.Node = o.Node, node })
	ts.reserveKey("order-0001", attemptA)
	for _, path := range []string{
		"/v1/namespaces/default/records/order-0001", "/v1/namespaces/default/records/order-0001/events", "/v1/find?key=order-0001", "/v1/stats",
	} {
		ts.request("GET", path, "").wantStatus(200)
		if node.readsAhead.Swap(0) == 0 {
			t.Errorf("GET %s did not read ahead, so it would wait for the disk while it holds the lock", path)
		}
	}
}
