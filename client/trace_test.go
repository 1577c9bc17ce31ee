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

// faultySpan panics in one method. It is the span of each call whose context has it, and all
// other calls of this package get a span that records nothing.
type faultySpan struct {
	noop.Span
	panicsIn string
	names    []string
}

type (
	faultyProvider struct{ noop.TracerProvider }
	faultyTracer   struct{ noop.Tracer }
)

func (faultyProvider) Tracer(string, ...trace.TracerOption) trace.Tracer { return faultyTracer{} }

func (f faultyTracer) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	span, ok := trace.SpanFromContext(ctx).(*faultySpan)
	if !ok {
		return f.Tracer.Start(ctx, name)
	}
	span.names = append(span.names, name)
	span.called("Start")
	return ctx, span
}

func (s *faultySpan) called(method string) {
	if method == s.panicsIn {
		panic("the tracer broke in " + method)
	}
}

func (s *faultySpan) IsRecording() bool                   { s.called("IsRecording"); return true }
func (s *faultySpan) SetAttributes(...attribute.KeyValue) { s.called("SetAttributes") }
func (s *faultySpan) SetStatus(codes.Code, string)        { s.called("SetStatus") }
func (s *faultySpan) AddLink(trace.Link)                  { s.called("AddLink") }
func (s *faultySpan) End(...trace.SpanEndOption)          { s.called("End") }

func (s *faultySpan) SpanContext() trace.SpanContext {
	s.called("SpanContext")
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}})
}

var installFaultyProvider = sync.OnceFunc(func() { otel.SetTracerProvider(faultyProvider{}) })

func TestATracerChangesNoResult(t *testing.T) {
	t.Parallel()
	installFaultyProvider()
	for _, method := range []string{"Start", "IsRecording", "SetAttributes", "SetStatus", "AddLink", "SpanContext", "End"} {
		t.Run(method, func(t *testing.T) {
			_, w := newWire()
			c := dial(t, w)
			ctx := trace.ContextWithSpan(t.Context(), &faultySpan{panicsIn: method})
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
			is(t, err, broke)

			defer func() {
				if got := recover(); got != broke {
					t.Errorf("recovered %v from Do, want the work's own panic", got)
				}
			}()
			_, _ = client.Do(ctx, c, client.Call{Key: "order-7003"}, func(context.Context, client.Attempt) (int, error) { panic(broke) })
		})
	}
}

func TestASpanNameHasNoPath(t *testing.T) {
	t.Parallel()
	installFaultyProvider()
	for operation, want := range map[string]string{
		"":                      "onced",
		"charge":                "onced charge",
		"send mail":             "onced send mail",
		"billing/charge":        "onced billing/charge",
		"POST /orders/7001/pay": "onced POST",
		"M-SEARCH 4f2a09c1":     "onced M-SEARCH", // the digest of a long path
	} {
		_, w := newWire()
		span := &faultySpan{}
		_, err := client.Do(trace.ContextWithSpan(t.Context(), span), dial(t, w), client.Call{Key: "order-7001", Operation: operation},
			func(context.Context, client.Attempt) (int, error) { return 1, nil })
		if err != nil || len(span.names) != 1 || span.names[0] != want {
			t.Errorf("%q has the spans %q, want %q: %v", operation, span.names, want, err)
		}
	}
}
