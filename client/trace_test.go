package client_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/onced/onced/client"
)

// panickingSpan panics in one method. It is the span of each call whose context has it, and all
// other calls of this package get a span that records nothing.
type panickingSpan struct {
	noop.Span
	panicsIn string
	names    []string
}

type (
	panickingTracerProvider struct{ noop.TracerProvider }
	panickingTracer         struct{ noop.Tracer }
)

func (panickingTracerProvider) Tracer(string, ...trace.TracerOption) trace.Tracer {
	return panickingTracer{}
}

func (p panickingTracer) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	span, ok := trace.SpanFromContext(ctx).(*panickingSpan)
	if !ok {
		return p.Tracer.Start(ctx, name)
	}
	span.names = append(span.names, name)
	span.panicIfSelected("Start")
	return ctx, span
}

func (s *panickingSpan) panicIfSelected(method string) {
	if method == s.panicsIn {
		panic("the tracer broke in " + method)
	}
}

func (s *panickingSpan) IsRecording() bool                   { s.panicIfSelected("IsRecording"); return true }
func (s *panickingSpan) SetAttributes(...attribute.KeyValue) { s.panicIfSelected("SetAttributes") }
func (s *panickingSpan) SetStatus(codes.Code, string)        { s.panicIfSelected("SetStatus") }
func (s *panickingSpan) AddLink(trace.Link)                  { s.panicIfSelected("AddLink") }
func (s *panickingSpan) End(...trace.SpanEndOption)          { s.panicIfSelected("End") }

func (s *panickingSpan) SpanContext() trace.SpanContext {
	s.panicIfSelected("SpanContext")
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}})
}

var installPanickingTracer = sync.OnceFunc(func() { otel.SetTracerProvider(panickingTracerProvider{}) })

func TestPanickingTracerDoesNotChangeResults(t *testing.T) {
	t.Parallel()
	installPanickingTracer()
	for _, method := range []string{"Start", "IsRecording", "SetAttributes", "SetStatus", "AddLink", "SpanContext", "End"} {
		t.Run(method, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			c := newClient(t, nw)
			ctx := trace.ContextWithSpan(t.Context(), &panickingSpan{panicsIn: method})
			charges := 0
			for range 2 {
				out, err := client.Do(ctx, c, client.Call{Key: "order-7001"}, func(context.Context, client.Attempt) (int, error) {
					charges++
					return charges, nil
				})
				if out.Value != 1 || err != nil {
					t.Errorf("Do with a tracer that panics = %d, %v; want the first run's value 1", out.Value, err)
				}
			}

			broke := errors.New("the work broke")
			_, err := client.Do(ctx, c, client.Call{Key: "order-7002"}, func(context.Context, client.Attempt) (int, error) { return 0, broke })
			assertErrorIs(t, err, broke)

			defer func() {
				if got := recover(); got != broke {
					t.Errorf("recovered %v from Do, want the work's own panic", got)
				}
			}()
			_, _ = client.Do(ctx, c, client.Call{Key: "order-7003"}, func(context.Context, client.Attempt) (int, error) { panic(broke) })
		})
	}
}

func TestSpanNameHasTheOperationWithoutItsURLPath(t *testing.T) {
	t.Parallel()
	installPanickingTracer()
	for operation, want := range map[string]string{
		"":                      "onced",
		"charge":                "onced charge",
		"send mail":             "onced send mail",
		"billing/charge":        "onced billing/charge",
		"POST /orders/7001/pay": "onced POST",
		"M-SEARCH 4f2a09c1":     "onced M-SEARCH", // the digest of a long path
	} {
		_, nw := newClusterAndNetwork()
		span := &panickingSpan{}
		_, err := client.Do(trace.ContextWithSpan(t.Context(), span), newClient(t, nw), client.Call{Key: "order-7001", Operation: operation},
			func(context.Context, client.Attempt) (int, error) { return 1, nil })
		if err != nil || len(span.names) != 1 || span.names[0] != want {
			t.Errorf("%q has the spans %q, want %q: %v", operation, span.names, want, err)
		}
	}
}
