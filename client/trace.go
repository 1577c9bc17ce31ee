package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/onced/onced/idem"
)

// tracer does nothing unless the program sets a provider for OpenTelemetry.
var tracer = otel.Tracer("github.com/onced/onced/client")

var spanOptions = []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindInternal)}

// traceContext is the format in which a node gets the span, which it keeps in the
// record.
var traceContext propagation.TraceContext

// ignoreTracerPanic is deferred by each function that calls the program's tracer, so that a
// faulty tracer changes no result. Such a function must not call the work.
func ignoreTracerPanic() { _ = recover() }

// spanNameWithoutURLPath leaves out the path of an operation such as "POST /orders/7001/pay": a name stands
// for a class of calls, and a path may have ids.
func spanNameWithoutURLPath(operation string) string {
	method, _, _ := strings.Cut(operation, " ")
	if method != "" && strings.TrimLeft(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-") == "" {
		operation = method
	}
	if operation == "" {
		return "onced"
	}
	return "onced " + operation
}

// startSpan starts the span of a guarded call. If the tracer panics, the span records nothing.
func (c *Client) startSpan(parent context.Context, call *Call) (ctx context.Context, span trace.Span) {
	ctx, span = parent, noop.Span{}
	defer ignoreTracerPanic()
	ctx, span = tracer.Start(parent, spanNameWithoutURLPath(call.Operation), spanOptions...)
	if span.IsRecording() {
		span.SetAttributes(attribute.String("onced.namespace", c.namespace), attribute.String("onced.operation", call.Operation))
		if call.Key != "" {
			sum := sha256.Sum256([]byte(call.Key)) // keys may identify customers' orders
			span.SetAttributes(attribute.String("onced.key_hash", hex.EncodeToString(sum[:8])))
		}
	}
	return ctx, span
}

func endSpan(span trace.Span) {
	defer ignoreTracerPanic()
	span.End()
}

// setSpanOutcome adds the outcome of the call. The span of a replay links to the span that
// did the work.
func setSpanOutcome(span trace.Span, rec *idem.Record, replayed bool, err error) {
	defer ignoreTracerPanic()
	if !span.IsRecording() {
		return
	}
	outcome := "ran"
	if problem, ok := errors.AsType[*idem.Error](err); ok {
		outcome = string(problem.Code)
	}
	if rec != nil {
		outcome = rec.Status
		span.SetAttributes(attribute.Int64("onced.attempt", int64(rec.Attempt)))
	}
	span.SetAttributes(attribute.String("onced.outcome", outcome), attribute.Bool("onced.replayed", replayed))
	if replayed && rec != nil && rec.Traceparent != "" {
		carrier := propagation.MapCarrier{"traceparent": rec.Traceparent}
		work := trace.SpanContextFromContext(traceContext.Extract(context.Background(), carrier))
		span.AddLink(trace.Link{SpanContext: work})
	}
	if err != nil {
		span.SetStatus(codes.Error, outcome) // the error text may contain a customer's name
	}
}

// traceparent returns the current span as a node gets it, or "".
func traceparent(ctx context.Context) string {
	defer ignoreTracerPanic()
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ""
	}
	carrier := propagation.MapCarrier{}
	traceContext.Inject(ctx, carrier)
	return carrier["traceparent"]
}

// injectTraceHeaders adds the current span to the headers of a call.
func injectTraceHeaders(ctx context.Context, h http.Header) {
	defer ignoreTracerPanic()
	traceContext.Inject(ctx, propagation.HeaderCarrier(h))
}
