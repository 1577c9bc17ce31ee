package gateway

import (
	"context"
	"log/slog"
	"net/http"

	"go.opentelemetry.io/otel/trace"

	"github.com/onced/onced/idem"
)

// ignoreTracerPanic is deferred by each function that calls the program's tracer, so that a
// faulty tracer changes no response.
func ignoreTracerPanic() { _ = recover() }

func spanContextOf(ctx context.Context) trace.SpanContext {
	defer ignoreTracerPanic()
	return trace.SpanContextFromContext(ctx)
}

// loggerWithTraceID returns the logger for a warning about the work of ctx. It adds the trace id, if
// there is one.
func (g *Guard) loggerWithTraceID(ctx context.Context) *slog.Logger {
	span := spanContextOf(ctx)
	if !span.HasTraceID() {
		return g.log
	}
	return g.log.With("trace", span.TraceID().String())
}

// loggerForRequest is loggerWithTraceID for a request.
func (g *Guard) loggerForRequest(r *http.Request) *slog.Logger {
	return g.loggerWithTraceID(contextWithTraceSpan(r))
}

// loggerForRecord is loggerWithTraceID for the attempt that claimed a record, which may be nil.
func (g *Guard) loggerForRecord(rec *idem.Record) *slog.Logger {
	if rec == nil || idem.TraceID(rec.Traceparent) == "" {
		return g.log
	}
	return g.log.With("trace", idem.TraceID(rec.Traceparent))
}

// logger is loggerWithTraceID for a guarded request. Once it runs, its span is that of the record, which
// may have begun a trace of its own.
func (run *guardedRequestRun) logger() *slog.Logger {
	if run.span != nil {
		return run.g.loggerWithTraceID(run.span)
	}
	return run.g.loggerForRequest(run.in.HTTP)
}
