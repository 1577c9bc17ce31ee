package gateway_test

import (
	"net/http"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestTrace_WarningsHaveTheTraceID(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		const trace = "5cf92f3577b34da6a3ce929d0e0e4737"
		f, log := guard(newCluster(t), func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/ttl" {
				w.Header().Set("Onced-TTL", "soon")
				return
			}
			w.WriteHeader(http.StatusInternalServerError)
		}, gateway.Rule{})
		f.is(f.post("/pay", "order-0001", "{}", "Traceparent", "00-"+trace+"-00f067aa0ba902b7-01"), 500, "")
		log.has(t, 1, "trace="+trace)
		f.is(f.post("/ttl", "order-0002", "{}", "Traceparent", "00-"+trace+"-00f067aa0ba902b7-01"), 200, "")
		log.has(t, 2, "trace="+trace)
		f.is(f.post("/pay", "order-0003", "{}", "Traceparent", "not one"), 500, "")
		log.has(t, 2, "a key is uncertain")
		log.has(t, 0, "not one")
		log.has(t, 0, "trace=0000000000")
	})
}
