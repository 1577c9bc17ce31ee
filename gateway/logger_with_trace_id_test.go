package gateway_test

import (
	"net/http"
	"testing"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/onced/onced/gateway"
)

func TestTrace_WarningsHaveTheTraceID(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		const traceID = "5cf92f3577b34da6a3ce929d0e0e4737"
		gw, log := guard(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/ttl" {
				w.Header().Set("Onced-TTL", "soon")
				return
			}
			w.WriteHeader(http.StatusInternalServerError)
		}, gateway.Rule{})
		gw.assertStatus(gw.post("/pay", "order-0001", "{}", "Traceparent", "00-"+traceID+"-00f067aa0ba902b7-01"), 500, "")
		log.assertCount(t, 1, "trace="+traceID)
		gw.assertStatus(gw.post("/ttl", "order-0002", "{}", "Traceparent", "00-"+traceID+"-00f067aa0ba902b7-01"), 200, "")
		log.assertCount(t, 2, "trace="+traceID)
		gw.assertStatus(gw.post("/pay", "order-0003", "{}", "Traceparent", "not one"), 500, "")
		log.assertCount(t, 2, "a key is uncertain")
		log.assertCount(t, 0, "not one")
		log.assertCount(t, 0, "trace=0000000000")
	})
}

type panickingSpan struct{ noop.Span }

func (panickingSpan) SpanContext() trace.SpanContext { panic("the tracer broke") }
func (panickingSpan) IsRecording() bool              { panic("the tracer broke") }

func TestTrace_ATracerChangesNoResponse(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{})
	guarded := gw.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Onced-TTL", "soon") // causes a warning, which has the trace id
		w.WriteHeader(http.StatusCreated)
	}))
	gw.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		guarded.ServeHTTP(w, r.WithContext(trace.ContextWithSpan(r.Context(), panickingSpan{})))
	}))
	for range 2 {
		gw.assertStatus(gw.post("/pay", "order-0001", "{}", "Traceparent", "00-5cf92f3577b34da6a3ce929d0e0e4738-00f067aa0ba902b7-01"), 201, "")
	}
}
