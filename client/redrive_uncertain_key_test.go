package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// A caller who is told that nothing was started may try again with a new key.
func TestNotStartedIsUncertainOnceARedriveHasRun(t *testing.T) {
	t.Parallel()
	const lease = 2 * time.Second
	for name, faults := range map[string]map[int]netFault{
		"the release is late":  {2: {requestDelay: 2 * lease}},
		"the release is lost":  {2: {silent: true}},
		"the claim comes late": {1: {responseDelay: 2 * lease}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				mc.machine.Apply(1, &fsm.Entry{Commands: []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}})
				nw.faultFor = func(_ sentRequest, nth int) netFault { return faults[nth] }
				call := client.Call{Key: key, Lease: lease, RedriveFor: time.Hour}
				slow := newClient(t, nw, client.WithTryTimeout(3*lease), client.WithBudget(time.Minute))
				other := newClient(t, &fakeNetwork{nodes: nw.nodes})

				redriven := make(chan error, 1)
				time.AfterFunc(lease+time.Second, func() {
					_, err := client.Do(t.Context(), other, call, func(context.Context, client.Attempt) (string, error) { return "charged", nil })
					redriven <- err
				})
				_, err := client.Do(t.Context(), slow, call, func(context.Context, client.Attempt) (string, error) {
					return "", client.NotStarted(nil)
				})
				if err := <-redriven; err != nil {
					t.Fatal(err)
				}

				if _, ok := errors.AsType[*client.UncertainError](err); !ok {
					t.Errorf("Do that did not start, after a redrive has run: error %T: %v, want an UncertainError",
						err, err)
				}
				mc.assertStatus(t, key, "committed")
			})
		})
	}
}
