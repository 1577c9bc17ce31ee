package scenes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/table"
)

const (
	memoryCores = 0.1
	memorySpans = 5
)

// measureGatewayMemory watches one gateway under twice its capacity. It has one run by default.
func (r *runner) measureGatewayMemory(ctx context.Context) error {
	t := table.New("system", "seconds", "memory, mean MB:", "highest MB:", "offered a second:",
		"goodput against capacity:", "callers late, p99 ms:")
	var notes []string
	for range cmp.Or(r.Rounds, 1) {
		for _, b := range r.builds {
			err := r.withTestbed(ctx, b, func(tb *testbed) error {
				note, err := tb.overloadGateway(ctx, t)
				notes = append(notes, note)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", b.name, err)
			}
		}
	}
	body := fmt.Sprintf("%s\n%s Each node has %g of a core. %s\n",
		t, r.describeRun(), cmp.Or(r.Cores, memoryCores), strings.Join(notes, " "))
	return r.Publish("gateway-memory", body, true)
}

// memorySpan is the resident memory of a process in a span of time, in MB.
type memorySpan struct {
	from, to      time.Time
	mean, highest float64
}

// overloadGateway adds a row for each fifth of the overload, and returns a sentence about its end.
func (tb *testbed) overloadGateway(ctx context.Context, t *table.Table) (string, error) {
	l, err := tb.connectedLoad(ctx, gateways, 1, cmp.Or(tb.Cores, memoryCores))
	if err != nil {
		return "", err
	}
	reached, err := tb.measureCapacity(ctx, l)
	if err != nil {
		return "", err
	}

	length := cmp.Or(tb.For, usualOrQuick(tb.runner, 5*time.Minute, 3*time.Second))
	began := l.SetRate(2 * reached)
	var spans []memorySpan
	for range memorySpans {
		span, err := watchMemory(ctx, tb.gateways[0].Pid(), length/memorySpans)
		if err != nil {
			return "", errors.Join(tb.gateways[0].Ended(), err)
		}
		logf("gateway-memory, %s: %.0f MB, at most %.0f MB", tb.build.name, span.mean, span.highest)
		spans = append(spans, span)
	}

	if err := tb.drain(ctx); err != nil {
		return "", err
	}
	for _, span := range spans {
		f := l.FiguresBetween(span.from, span.to)
		seconds := fmt.Sprintf("%.0f to %.0f", span.from.Sub(began).Seconds(), span.to.Sub(began).Seconds())
		t.Add(tb.build.name, seconds, span.mean, span.highest, f.Offered, f.Goodput/reached, milliseconds(f.Late))
	}

	if err := tb.cluster.AwaitSettled(ctx); err != nil {
		return "", err
	}
	verdict, err := tb.auditKeys(ctx)
	return fmt.Sprintf("The capacity of %s was %s a second, and %d keys were left for an operator.",
		tb.build.name, table.Whole(reached), verdict.Unsettled), err
}

func watchMemory(ctx context.Context, pid int, length time.Duration) (memorySpan, error) {
	const samples = 60
	span := memorySpan{from: time.Now()}
	for i := range time.Duration(samples) {
		if err := surge.Sleep(ctx, time.Until(span.from.Add(length*(i+1)/samples))); err != nil {
			return span, err
		}
		resident, _, err := host.Memory(pid)
		if err != nil {
			return span, err
		}
		span.mean += resident / 1e6 / samples
		span.highest = max(span.highest, resident/1e6)
	}
	span.to = time.Now()
	return span, nil
}
