package peers

import (
	"context"
	"testing"
)

// fakeSystem has no server. Its callers use the given client.
type fakeSystem struct {
	system
	client systemClient
}

func (fakeSystem) pids() []int { return nil }

func (f fakeSystem) connect(ctx context.Context, j callerJob) (callers, error) {
	f.client.close = func() {}
	return connectGoroutines(ctx, j, false, func() (systemClient, error) { return f.client, nil })
}

// measureBriefly gives the callers of a row one turn.
func measureBriefly(t *testing.T, s, store system, r row) (measurement, error) {
	figures, err := measureRows(t.Context(), []*rowMeter{{row: r, system: s, store: store}}, roundTiming{measured: shortestTurn}, 1)
	if err != nil {
		return measurement{}, err
	}
	return figures[0], nil
}

var twoCallers = row{"fake", guard, 2}
