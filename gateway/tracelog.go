package gateway

import (
	"context"
	"log/slog"
	"net/http"

	"go.opentelemetry.io/otel/trace"

	"github.com/onced/onced/idem"
)

// traced returns the logger for a warning about the work of ctx. It adds the trace id, if
// there is one.
func (g *Guard) traced(ctx context.Context) *slog.Logger {
	span := trace.SpanContextFromContext(ctx)
	if !span.HasTraceID() {
		return g.log
	}
	return g.log.With("trace", span.TraceID().String())
}

// logOf is traced for a request.
func (g *Guard) logOf(r *http.Request) *slog.Logger { return g.traced(spanOf(r)) }

// logOfRecord is traced for the attempt that claimed a record, which may be nil.
func (g *Guard) logOfRecord(rec *idem.Record) *slog.Logger {
	if rec == nil || idem.TraceID(rec.Traceparent) == "" {
		return g.log
	}
	return g.log.With("trace", idem.TraceID(rec.Traceparent))
}

// log is traced for a guarded request. Once it runs, its span is that of the record, which
// may have begun a trace of its own.
func (u *run) log() *slog.Logger {
	if u.span != nil {
		return u.g.traced(u.span)
	}
	return u.g.logOf(u.in.r)
}
