// Package raftlogger writes the log lines of raft, which uses hclog, to slog. It has no goroutine and no lock.
package raftlogger

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// New returns one logger for raft, its transport and its snapshot store, which
// writes to slog. Without it, each of them writes DEBUG lines to standard error.
func New(l *slog.Logger) hclog.Logger {
	h := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	h.RegisterSink(slogSink{l})
	return h
}

// slogSink receives all levels; slog filters them.
type slogSink struct{ log *slog.Logger }

// Accept implements hclog.SinkAdapter.
func (s slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	ctx, to := context.Background(), slogLevel(level)
	if slices.ContainsFunc(args, isOwnCloseError) {
		to = slog.LevelDebug
	}
	if !s.log.Enabled(ctx, to) {
		return
	}
	if name == "" {
		name = "raft"
	}
	attrs := append(make([]slog.Attr, 0, len(args)/2+2), slog.String("component", name))
	for ; len(args) >= 2; args = args[2:] {
		key := fmt.Sprint(args[0])
		if key == "node" { // the slog logger already names this node
			key = "raft"
		}
		attrs = append(attrs, slog.Any(key, formatHclogValue(args[1])))
	}
	if len(args) == 1 { // a value without a key
		attrs = append(attrs, slog.Any("extra", formatHclogValue(args[0])))
	}
	s.log.LogAttrs(ctx, to, msg, attrs...)
}

// isOwnCloseError reports whether v is the error of a connection that this node has closed itself. raft logs
// one for each connection at a stop.
func isOwnCloseError(v any) bool {
	err, ok := v.(error)
	return ok && errors.Is(err, net.ErrClosed)
}

// formatHclogValue formats hclog's deferred values, which slog does not know.
func formatHclogValue(v any) any {
	switch v := v.(type) {
	case hclog.Format:
		if format, ok := v[0].(string); ok {
			return fmt.Sprintf(format, v[1:]...)
		}
		return fmt.Sprint(v...)
	case error:
		return v.Error()
	case fmt.Stringer: // its fields are not exported: as JSON it would be {}
		return v.String()
	case hclog.Hex, hclog.Octal, hclog.Binary, hclog.Quote:
		return fmt.Sprint(v)
	}
	return v
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelError
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Info, hclog.NoLevel:
		return slog.LevelInfo
	case hclog.Debug:
		return slog.LevelDebug
	default:
		return slog.LevelDebug - 4
	}
}
