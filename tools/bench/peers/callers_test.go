package peers

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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

func TestAWrongAnswerEndsTheRun(t *testing.T) {
	right := func(context.Context, string) error { return nil }
	wrong := func(context.Context, string) error { return errWrongResponse }
	for name, c := range map[string]systemClient{
		"under load":     {guard: wrong, replay: right},
		"when read back": {guard: right, replay: wrong},
	} {
		s := fakeSystem{client: c}
		if _, err := measureBriefly(t, s, s, twoCallers); !errors.Is(err, errWrongResponse) {
			t.Errorf("a wrong response %s: error = %v, want %q", name, err, errWrongResponse)
		}
	}
}

// In virtual time, the machine gets four times slower within the round. One long turn for each would give 0.5.
func TestShortTurnsFindASlowdownOnAMachineThatDrifts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		withRate := func(rate float64) *rowMeter {
			s := fakeSystem{client: systemClient{
				guard: func(context.Context, string) error {
					time.Sleep(time.Duration(float64(time.Millisecond) * (1 + time.Since(began).Seconds()) / rate))
					return nil
				},
				replay: func(context.Context, string) error { return nil },
			}}
			return &rowMeter{row: twoCallers, system: s, store: s}
		}
		figures, err := measureRows(t.Context(), []*rowMeter{withRate(1), withRate(0.85)}, roundTiming{100 * time.Millisecond, 1500 * time.Millisecond}, 1)
		if err != nil {
			t.Fatal(err)
		}
		if got := figures[1].OpsPerSecond / figures[0].OpsPerSecond; got < 0.83 || got > 0.87 {
			t.Errorf("measured ratio of the rates = %v, want 0.83 to 0.87", got)
		}
	})
}

// freezingSystem fails a call that reaches it while it is frozen.
type freezingSystem struct {
	fakeSystem
	running *bool
}

func (f freezingSystem) thaw()   { *f.running = true }
func (f freezingSystem) freeze() { *f.running = false }

func TestASystemThatIsBusyWhenIdleRunsOnlyInItsTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running := false
		onlyIf := func(want bool) fakeSystem {
			call := func(context.Context, string) error {
				time.Sleep(time.Millisecond)
				return checkResponse(nil, running == want)
			}
			return fakeSystem{client: systemClient{guard: call, replay: call}}
		}
		busy, other := freezingSystem{onlyIf(true), &running}, onlyIf(false)
		meters := []*rowMeter{{row: twoCallers, system: busy, store: busy}, {row: twoCallers, system: other, store: other}}
		if _, err := measureRows(t.Context(), meters, roundTiming{shortestTurn, 4 * shortestTurn}, 1); err != nil {
			t.Error(err)
		}
	})
}

func TestAProxyThatRunsTheServiceTwiceEndsTheRun(t *testing.T) {
	var p proxy
	if err := p.startService(); err != nil {
		t.Fatal(err)
	}
	defer p.stop()
	twice := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.service.Config.Handler.ServeHTTP(w, r)
		p.service.Config.Handler.ServeHTTP(httptest.NewRecorder(), r)
	}))
	defer twice.Close()
	p.address = twice.Listener.Addr().String()

	connected, err := p.connect(t.Context(), callerJob{guard, 2})
	if err != nil {
		t.Fatal(err)
	}
	defer connected.disconnect()

	if _, err := connected.callFor(t.Context(), shortestTurn); err != nil {
		t.Fatal(err)
	}
	if err := connected.verify(t.Context()); err == nil || !strings.Contains(err.Error(), "the service ran") {
		t.Errorf("verify after each request ran twice: error = %v, want one that counts the runs of the service", err)
	}
}

func TestJoinedCallersShareASendAndItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent, proceed := make(chan []int, 100), make(chan struct{})
		const pipelines = 2
		send := batchConcurrentCalls(pipelines, func(_ context.Context, items ...int) error {
			sent <- items
			<-proceed
			return fmt.Errorf("%d items", len(items))
		})

		errs := make([]error, pipelines+5)
		for i := range errs {
			go func() { errs[i] = send(t.Context(), i) }()
			synctest.Wait()
		}
		if len(sent) != pipelines {
			t.Errorf("%d sends are under way, want one for each of the %d pipelines", len(sent), pipelines)
		}

		close(proceed)
		synctest.Wait()
		for i, err := range errs {
			if want := map[bool]string{true: "1 items", false: "5 items"}[i < pipelines]; fmt.Sprint(err) != want {
				t.Errorf("caller %d: error of its batch = %v, want %s", i, err, want)
			}
		}
	})
}
