package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/onced/onced/idem"
)

// tracer does nothing unless the program sets a provider for OpenTelemetry.
var tracer = otel.Tracer("github.com/onced/onced/client")

// traceContext is the format in which a node gets the span, which it keeps in the
// record.
var traceContext propagation.TraceContext

// startSpan starts the span of a guarded call.
func (c *Client) startSpan(ctx context.Context, call *Call) (context.Context, trace.Span) {
	name := "onced"
	if call.Operation != "" {
		name += " " + call.Operation
	}
	ctx, span := tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindInternal))
	if span.IsRecording() {
		span.SetAttributes(attribute.String("onced.namespace", c.namespace), attribute.String("onced.operation", call.Operation))
		if call.Key != "" {
			sum := sha256.Sum256([]byte(call.Key)) // keys may identify customers' orders
			span.SetAttributes(attribute.String("onced.key_hash", hex.EncodeToString(sum[:8])))
		}
	}
	return ctx, span
}

// tellSpan adds the outcome of the call. The span of a replay links to the span that
// did the work.
func tellSpan(span trace.Span, rec *idem.Record, replayed bool, err error) {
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
		work := trace.SpanContextFromContext(traceContext.Extract(context.Background(), propagation.MapCarrier{"traceparent": rec.Traceparent}))
		span.AddLink(trace.Link{SpanContext: work})
	}
	if err != nil {
		span.SetStatus(codes.Error, outcome) // the error text may contain a customer's name
	}
}

// traceparent returns the current span as a node gets it, or "".
func traceparent(ctx context.Context) string {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ""
	}
	carrier := propagation.MapCarrier{}
	traceContext.Inject(ctx, carrier)
	return carrier["traceparent"]
}

// showSpan adds the current span to the headers of a call.
func showSpan(ctx context.Context, h http.Header) {
	traceContext.Inject(ctx, propagation.HeaderCarrier(h))
}
