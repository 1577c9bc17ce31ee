package gateway_test

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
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
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", "Traceparent", "00-"+traceID+"-00f067aa0ba902b7-01"), 500, "")
		log.assertTimesLogged(t, 1, "trace="+traceID)
		gw.assertStatusAndCode(gw.post("/ttl", "order-0002", "{}", "Traceparent", "00-"+traceID+"-00f067aa0ba902b7-01"), 200, "")
		log.assertTimesLogged(t, 2, "trace="+traceID)
		gw.assertStatusAndCode(gw.post("/pay", "order-0003", "{}", "Traceparent", "not one"), 500, "")
		log.assertTimesLogged(t, 2, "a key is uncertain")
		log.assertTimesLogged(t, 0, "not one")
		log.assertTimesLogged(t, 0, "trace=0000000000")
	})
}

type panickingSpan struct{ noop.Span }

func (panickingSpan) SpanContext() trace.SpanContext { panic("the tracer broke") }

func (panickingSpan) IsRecording() bool { panic("the tracer broke") }

func TestTrace_PanickingTracerChangesNoResponse(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{})
	guarded := gw.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Onced-TTL", "soon") // causes a warning, which has the trace id
		w.WriteHeader(http.StatusCreated)
	}))
	gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		guarded.ServeHTTP(w, r.WithContext(trace.ContextWithSpan(r.Context(), panickingSpan{})))
	}))
	for range 2 {
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}",
			"Traceparent", "00-5cf92f3577b34da6a3ce929d0e0e4738-00f067aa0ba902b7-01"), 201, "")
	}
}

// sharedSpanRecorder records the spans of all tests in this package. It is created when a test first
// needs it.
var sharedSpanRecorder = sync.OnceValue(func() *tracetest.SpanRecorder {
	kept := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(kept)))
	return kept
})

// A request is one span of its sender's trace, and the service sees that span. The span
// of a replay links to the one that did the work: "where is the charge that this response
// came from?"
func TestTrace_ReplaySpanLinksToTheOriginalSpan(t *testing.T) {
	t.Parallel()
	kept := sharedSpanRecorder()
	const first, second = "4bf92f3577b34da6a3ce929d0e0e4736", "0af7651916cd43dd8448eb211c80319c"
	var seen string
	gw := startMiddleware(t, func(_ http.ResponseWriter, r *http.Request) { seen = r.Header.Get("Traceparent") }, gateway.Rule{Name: "pay"})
	sent := func(trace string) []string { return []string{"Traceparent", "00-" + trace + "-00f067aa0ba902b7-01"} }
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", sent(first)...), 200, "")
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", sent(second)...), 200, "")
	of := map[string]sdktrace.ReadOnlySpan{}
	for _, s := range kept.Ended() {
		of[s.SpanContext().TraceID().String()] = s
	}
	work, replay := of[first], of[second]
	if work == nil || replay == nil {
		t.Fatalf("the traces of the requests have no spans: %v", of)
	}
	if id := work.SpanContext().SpanID().String(); !strings.Contains(seen, first+"-"+id) {
		t.Errorf("the service got the Traceparent %q, want the guard's span %s in it", seen, id)
	}
	if links := replay.Links(); len(links) != 1 || links[0].SpanContext.SpanID() != work.SpanContext().SpanID() {
		t.Errorf("the replay's span links to %v, want one link to the span of the first request", links)
	}
	for _, a := range append(work.Attributes(), replay.Attributes()...) {
		if strings.Contains(a.Value.String(), "order-0001") {
			t.Errorf("a span names the key: %v", a)
		}
	}
}
