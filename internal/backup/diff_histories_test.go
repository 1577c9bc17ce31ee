package backup

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// undoHistory has a shop, whose operator undoes mistakes by the runbook and follows each warning.
type undoHistory struct {
	*testArchive
	rand       *rand.Rand
	production *testCluster
	drills     []string
	namespaces []string
	orders     []*order
	story      []string
	seen       map[string]int
}

type order struct {
	namespace, key string
	refusedUntil   fsm.Time // as the cluster that charged it has promised
}

func (h *undoHistory) fail(format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\nafter these events:\n%s", fmt.Sprintf(format, args...), strings.Join(h.story, "\n"))
}

func (h *undoHistory) tell(event string) {
	h.story = append(h.story, event)
	h.seen[event]++
}

func (h *undoHistory) anyNamespace() string { return h.namespaces[h.rand.IntN(len(h.namespaces))] }

func (h *undoHistory) newOrder() *order {
	o := &order{namespace: h.anyNamespace(), key: fmt.Sprint("order-", len(h.orders))}
	h.orders = append(h.orders, o)
	return o
}

// charge counts the effect, if the cluster grants the key.
func (h *undoHistory) charge(o *order, ttl time.Duration) {
	r := h.production.run(fsmpb.Op_OP_COMMIT, o.namespace, o.key, ttl)
	if r == nil {
		return
	}
	if r.ClaimedAt < o.refusedUntil {
		h.fail("%s of %s was charged twice", o.key, o.namespace)
	}
	o.refusedUntil = r.RetainedUntil
	if namespacePolicyOrDefault(h.production.machine, o.namespace).KeepForever {
		o.refusedUntil = forever
	}
}

func (h *undoHistory) retryAll() {
	for _, o := range h.orders {
		h.charge(o, 0)
	}
}

func (h *undoHistory) isRemoved(namespace string) bool {
	ns, found := h.production.machine.Namespace(namespace)
	return found && ns.Retired
}

func (h *undoHistory) keepForever() {
	namespace := h.anyNamespace()
	if h.isRemoved(namespace) {
		return
	}
	h.production.setPolicy(namespace, &fsmpb.PolicyPatch{KeepForever: new(true)})
	for _, o := range h.orders {
		if o.namespace == namespace && o.refusedUntil > h.now {
			o.refusedUntil = forever
		}
	}
}

func (h *undoHistory) anyEntry() int { return 1 + h.rand.IntN(len(h.production.log)) }

func (h *undoHistory) drill() {
	drill := h.production.restore(h.anyEntry())
	drill.open(fsm.DefaultNamespace)
	drill.run(fsmpb.Op_OP_COMMIT, fsm.DefaultNamespace, "test-"+drill.ID, 0)
	h.drills = append(h.drills, drill.ID)
}

func (h *undoHistory) undo() {
	h.production = h.production.restore(h.anyEntry())
	for h.rand.IntN(3) == 0 {
		h.tell("a second restore before the imports")
		h.production = h.production.restore(h.anyEntry())
	}
	if h.rand.IntN(3) == 0 {
		h.tell("all namespaces are opened early, and held again")
		for _, namespace := range h.namespaces {
			h.production.open(namespace)
			h.production.hold(namespace)
		}
		if h.rand.IntN(3) == 0 {
			h.tell("that cluster is lost")
			h.production = h.production.restore(len(h.production.log))
		}
	}
	for _, namespace := range h.namespaces { // those that were created later come last
		if !h.isRemoved(namespace) {
			h.importAndOpen(namespace)
		}
	}
	h.retryAll()
}

func (h *undoHistory) importAndOpen(namespace string) {
	c := h.production
	if _, found := c.machine.Namespace(namespace); !found {
		h.tell("a namespace is created again")
		c.setPolicy(namespace, nil)
	}
	named := []string{c.Ancestors[0], ""}[h.rand.IntN(2)]
	first := h.importFrom(named, namespace)
	if first.ClusterID == c.ID {
		h.tell("the choice falls on the restored cluster")
	}
	for _, id := range slices.Concat(first.Ancestors, first.Relatives) {
		if slices.Contains(h.drills, id) {
			h.tell("a warning names a drill")
		} else {
			h.tell("a warning names an ancestor")
			h.importFrom(id, namespace)
		}
	}
	c.open(namespace)
}

func (h *undoHistory) importFrom(clusterID, namespace string) comparison {
	got := h.production.compare(clusterID, namespace)
	if got.short.Keys > 0 {
		h.tell("the policy is raised")
		h.production.raisePolicy(namespace, got.short)
		got = h.production.compare(clusterID, namespace)
	}
	if got.short.Keys > 0 || got.Since == 0 {
		h.fail("the diff of %s still warns after its advice was followed: %+v, short lifetimes = %+v",
			namespace, got, got.short)
	}
	h.production.importRows(namespace, got.rows)
	return got
}

var undoEvents = []struct {
	name   string
	weight int
	happen func(*undoHistory)
}{
	{"an order runs", 6, func(h *undoHistory) { h.charge(h.newOrder(), 0) }},
	{"an order runs with its own ttl", 1, func(h *undoHistory) { h.charge(h.newOrder(), 40*oneDay) }},
	{"an order is released, and runs with its own ttl", 1, func(h *undoHistory) {
		o := h.newOrder()
		h.production.run(fsmpb.Op_OP_RELEASE, o.namespace, o.key, 0)
		h.charge(o, 40*oneDay)
	}},
	{"a namespace is created", 2, func(h *undoHistory) {
		h.namespaces = append(h.namespaces, fmt.Sprint("shop-", len(h.namespaces)))
		retention := time.Duration(7+20*h.rand.IntN(2)) * oneDay
		h.production.setPolicy(h.namespaces[len(h.namespaces)-1], &fsmpb.PolicyPatch{RetentionUs: new(fsm.Micros(retention))})
	}},
	{"a namespace keeps its keys for ever", 1, (*undoHistory).keepForever},
	{"a namespace is deleted", 1, func(h *undoHistory) { h.production.remove(h.anyNamespace()) }},
	{"nine days pass", 1, (*undoHistory).passNineDays},
	{"a drill", 1, (*undoHistory).drill},
	{"a restore", 2, (*undoHistory).undo},
}

func (h *undoHistory) passNineDays() {
	h.now = h.now.Add(9 * oneDay)
	h.production.sweep()
	h.retryAll()
}

func TestRandomUndoHistoriesChargeNothingTwice(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	var choices []int
	for i, e := range undoEvents {
		choices = append(choices, slices.Repeat([]int{i}, e.weight)...)
	}

	seen := map[string]int{}
	for seed := range uint64(100) {
		h := &undoHistory{
			rand:       rand.New(rand.NewPCG(seed, 0)),
			namespaces: []string{fsm.DefaultNamespace},
			story:      []string{fmt.Sprint("seed ", seed)},
			seen:       seen,
		}
		h.testArchive, h.production = newTestArchive(t)
		for range 16 {
			e := undoEvents[choices[h.rand.IntN(len(choices))]]
			h.tell(e.name)
			e.happen(h)
		}
		h.passNineDays()
	}

	t.Log(seen)
	for _, event := range []string{
		"a second restore before the imports", "all namespaces are opened early, and held again", "that cluster is lost", "a namespace is created again",
		"the choice falls on the restored cluster", "a warning names a drill", "a warning names an ancestor", "the policy is raised",
	} {
		if seen[event] < 5 {
			t.Errorf("the event %q occurred fewer than 5 times in the random histories: %v", event, seen)
		}
	}
}
