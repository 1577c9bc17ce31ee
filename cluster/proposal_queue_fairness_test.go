package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// All nodes hang in an entry while claims fill the queue of every node. Outcomes and renewals are
// admitted at each, also at the beginning of a list with a claim, and are decided before the flood.
func TestOutcomesOvertakeAFloodOfClaimsAtEveryNode(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		leader := fc.nodes[fc.leader]
		var calls sync.WaitGroup
		var mu sync.Mutex
		var floodAt []uint64
		outcomeAt := map[string]uint64{}
		tokens := map[string]uint64{}
		for _, n := range fc.nodes {
			for _, kind := range []string{"commit", "extend", "list"} {
				r, _ := mustPropose(t, leader, reserveCmd(kind+"-at-"+n.ID()))
				tokens[r.Record.Key] = r.Record.Token
			}
		}
		fc.awaitSameState()

		for i := range fc.faults {
			fc.faults[i].applyGate.shut()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, n := range fc.nodes {
			for i, refused := 0, false; !refused; i++ {
				var cmds []*fsm.Command
				for k := range 128 {
					cmds = append(cmds, reserveCmd(fmt.Sprintf("flood-%s-%d-%d", n.ID(), i, k)))
				}
				calls.Go(func() {
					d, err := n.Propose(ctx, cmds, 0)
					mu.Lock()
					defer mu.Unlock()
					if e, ok := errors.AsType[*idem.Error](err); ok && e.Code == idem.CodeOverloaded {
						refused = true
					} else if err == nil {
						floodAt = append(floodAt, d.Index)
					}
				})
				synctest.Wait()
			}
		}

		for _, n := range fc.nodes {
			of := func(kind string) *fsm.Command { return commitCmd(kind+"-at-"+n.ID(), tokens[kind+"-at-"+n.ID()]) }
			extend := &fsm.Command{
				Op: fsmpb.Op_OP_EXTEND, Namespace: "default", Key: of("extend").Key, Token: of("extend").Token,
				LeaseUs: fsm.Micros(time.Minute),
			}
			for _, cmds := range [][]*fsm.Command{{of("commit")}, {extend}, {of("list"), reserveCmd("late-at-" + n.ID())}} {
				calls.Go(func() {
					d, err := n.Propose(ctx, cmds, 0)
					if err != nil || d.Results[0].Code != "" || len(d.Results) != len(cmds) {
						t.Errorf("%s during a flood of claims: %+v, %v, want it accepted", cmds[0].Key, d, err)
						return
					}
					if len(cmds) == 1 {
						mu.Lock()
						defer mu.Unlock()
						outcomeAt[cmds[0].Key] = d.Index
					}
				})
			}
		}

		synctest.Wait()
		for i := range fc.faults {
			fc.faults[i].applyGate.open()
		}
		calls.Wait()

		slices.Sort(floodAt)
		for key, index := range outcomeAt {
			if before, _ := slices.BinarySearch(floodAt, index); before > len(floodAt)/3 {
				t.Errorf("%s was decided after %d of the flood's %d lists, want it in the first third",
					key, before, len(floodAt))
			}
		}
	})
}
