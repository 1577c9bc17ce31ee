package oncedtest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// What the tests of a program typically check: one run, the end of the replays, a
// caller that died, and a cluster that does not respond.
func TestClusterSimulatesReplayExpiryLapseAndOutage(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	c := cluster.Client()
	pay := func(key string, result error) (int, bool, error) {
		out, err := client.Do(t.Context(), c, client.Call{Key: key, Request: 10}, func(context.Context, client.Attempt) (int, error) { return 7, result })
		return out.Value, out.Replayed, err
	}

	for _, replayed := range []bool{false, true} {
		if v, again, err := pay("order-0001", nil); v != 7 || again != replayed || err != nil {
			t.Errorf("Do = %d, replayed %t, %v; want 7, replayed %t", v, again, err, replayed)
		}
	}

	cluster.Advance(25 * time.Hour)
	if _, _, err := pay("order-0001", nil); !errors.Is(err, client.ErrExpired) {
		t.Errorf("Do a day later: error = %v, want ErrExpired", err)
	}

	if _, err := c.Reserve(t.Context(), client.ReserveRequest{Key: "order-0002", Request: 10}); err != nil {
		t.Fatal(err)
	}
	waits := make(chan error)
	go func() {
		_, err := client.Do(t.Context(), c, client.Call{Key: "order-0002", Request: 10, Wait: time.Minute},
			func(context.Context, client.Attempt) (int, error) { return 0, nil })
		waits <- err
	}()
	cluster.Advance(time.Minute)
	if err := nodetest.Receive(t, waits); !errors.Is(err, client.ErrUncertain) {
		t.Errorf("Do of a key whose holder died: error = %v, want ErrUncertain", err)
	}

	cluster.SetDown(true)
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := client.Do(short, c, client.Call{Key: "order-0003"},
		func(context.Context, client.Attempt) (int, error) { return 0, nil }); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("Do without a quorum: error = %v, want ErrUnavailable", err)
	}
}
