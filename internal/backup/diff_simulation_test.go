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

// restoreSimulation has a shop, whose operator undoes mistakes by the runbook and follows each warning.
type restoreSimulation struct {
	*testArchive
	rand       *rand.Rand
	production *testCluster
	drills     []string
	namespaces []string
	orders     []*shopOrder
	eventLog   []string
	seen       map[string]int
}

type shopOrder struct {
	namespace, key string
	refusedUntil   fsm.Time // as the cluster that charged it has promised
}

func (s *restoreSimulation) failWithEventLog(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("%s\nafter these events:\n%s", fmt.Sprintf(format, args...), strings.Join(s.eventLog, "\n"))
}

func (s *restoreSimulation) recordEvent(event string) {
	s.eventLog = append(s.eventLog, event)
	s.seen[event]++
}

func (s *restoreSimulation) randomNamespace() string {
	return s.namespaces[s.rand.IntN(len(s.namespaces))]
}

func (s *restoreSimulation) newOrder() *shopOrder {
	o := &shopOrder{namespace: s.randomNamespace(), key: fmt.Sprint("order-", len(s.orders))}
	s.orders = append(s.orders, o)
	return o
}

// chargeOrderAndAssertOnce counts the effect, if the cluster grants the key.
func (s *restoreSimulation) chargeOrderAndAssertOnce(o *shopOrder, ttl time.Duration) {
	r := s.production.reserveAndSettle(fsmpb.Op_OP_COMMIT, o.namespace, o.key, ttl)
	if r == nil {
		return
	}
	if r.ClaimedAt < o.refusedUntil {
		s.failWithEventLog("%s of %s was charged twice", o.key, o.namespace)
	}
	o.refusedUntil = r.RetainedUntil
	if namespacePolicyOrDefault(s.production.machine, o.namespace).KeepForever {
		o.refusedUntil = forever
	}
}

func (s *restoreSimulation) retryAllOrders() {
	for _, o := range s.orders {
		s.chargeOrderAndAssertOnce(o, 0)
	}
}

func (s *restoreSimulation) isNamespaceDeleted(namespace string) bool {
	ns, found := s.production.machine.Namespace(namespace)
	return found && ns.Retired
}

func (s *restoreSimulation) setKeepForeverPolicy() {
	namespace := s.randomNamespace()
	if s.isNamespaceDeleted(namespace) {
		return
	}
	s.production.setPolicy(namespace, &fsmpb.PolicyPatch{KeepForever: new(true)})
	for _, o := range s.orders {
		if o.namespace == namespace && o.refusedUntil > s.now {
			o.refusedUntil = forever
		}
	}
}

func (s *restoreSimulation) lengthenRetention() {
	namespace := s.randomNamespace()
	if s.isNamespaceDeleted(namespace) {
		return
	}
	const longer = 30 * oneDay
	retention := min(namespacePolicyOrDefault(s.production.machine, namespace).Retention+longer, fsm.MaxTTL)
	s.production.setPolicy(namespace, &fsmpb.PolicyPatch{RetentionUs: new(fsm.Micros(retention))})
	for _, o := range s.orders {
		if r, found := s.production.machine.Record(o.namespace, o.key); found && o.namespace == namespace && o.refusedUntil > s.now {
			o.refusedUntil = max(o.refusedUntil, r.ExpiresAt.Add(retention))
		}
	}
}

// forgetKeysAndRetryOrders lets the forgotten orders run again, after which they must be refused again.
func (s *restoreSimulation) forgetKeysAndRetryOrders() {
	namespace := s.randomNamespace()
	if s.isNamespaceDeleted(namespace) || s.production.forgetAll(namespace) == 0 {
		return
	}
	s.recordEvent("keys are forgotten")
	for _, o := range s.orders {
		if _, found := s.production.machine.Record(o.namespace, o.key); !found && o.namespace == namespace {
			o.refusedUntil = 0
		}
	}
	s.retryAllOrders()
}

func (s *restoreSimulation) randomRestorePoint() int { return 1 + s.rand.IntN(len(s.production.log)) }

func (s *restoreSimulation) runRestoreDrill() {
	drill := s.production.newClusterRestoredUpTo(s.randomRestorePoint())
	drill.liftNamespaceHold(fsm.DefaultNamespace)
	drill.reserveAndSettle(fsmpb.Op_OP_COMMIT, fsm.DefaultNamespace, "test-"+drill.ID, 0)
	s.drills = append(s.drills, drill.ID)
}

func (s *restoreSimulation) restoreAndImport() {
	s.production = s.production.newClusterRestoredUpTo(s.randomRestorePoint())
	for s.rand.IntN(3) == 0 {
		s.recordEvent("a second restore before the imports")
		s.production = s.production.newClusterRestoredUpTo(s.randomRestorePoint())
	}
	if s.rand.IntN(3) == 0 {
		s.recordEvent("all namespaces are opened early, and held again")
		for _, namespace := range s.namespaces {
			s.production.liftNamespaceHold(namespace)
			s.production.holdNamespace(namespace)
		}
		if s.rand.IntN(3) == 0 {
			s.recordEvent("that cluster is lost")
			s.production = s.production.newClusterRestoredUpTo(len(s.production.log))
		}
	}
	for _, namespace := range s.namespaces { // those that were created later come last
		if !s.isNamespaceDeleted(namespace) {
			s.importLostKeysAndLiftHold(namespace)
		}
	}
	s.retryAllOrders()
}

func (s *restoreSimulation) importLostKeysAndLiftHold(namespace string) {
	c := s.production
	if _, found := c.machine.Namespace(namespace); !found {
		s.recordEvent("a namespace is created again")
		c.setPolicy(namespace, nil)
	}
	named := []string{c.Ancestors[0], ""}[s.rand.IntN(2)]
	first := s.diffAndImportFromCluster(named, namespace)
	if first.ClusterID == c.ID {
		s.recordEvent("the choice falls on the restored cluster")
	}
	for _, id := range slices.Concat(first.Ancestors, first.Relatives) {
		if slices.Contains(s.drills, id) {
			s.recordEvent("a warning names a drill")
		} else {
			s.recordEvent("a warning names an ancestor")
			s.diffAndImportFromCluster(id, namespace)
		}
	}
	c.liftNamespaceHold(namespace)
}

func (s *restoreSimulation) diffAndImportFromCluster(clusterID, namespace string) diffResult {
	got := s.production.diffWithArchive(clusterID, namespace)
	if got.short.Keys > 0 {
		s.recordEvent("the policy is raised")
		s.production.lengthenKeyLifetimes(namespace, got.short)
		got = s.production.diffWithArchive(clusterID, namespace)
	}
	if got.short.Keys > 0 || got.Since == 0 {
		s.failWithEventLog("the diff of %s still warns after its advice was followed: %+v, short lifetimes = %+v",
			namespace, got, got.short)
	}
	s.production.importRows(namespace, got.rows)
	return got
}

var simulationEvents = []struct {
	name   string
	weight int
	happen func(*restoreSimulation)
}{
	{"an order runs", 6, func(h *restoreSimulation) { h.chargeOrderAndAssertOnce(h.newOrder(), 0) }},
	{"an order runs with its own ttl", 1, func(h *restoreSimulation) { h.chargeOrderAndAssertOnce(h.newOrder(), 40*oneDay) }},
	{"an order is released, and runs with its own ttl", 1, func(h *restoreSimulation) {
		o := h.newOrder()
		h.production.reserveAndSettle(fsmpb.Op_OP_RELEASE, o.namespace, o.key, 0)
		h.chargeOrderAndAssertOnce(o, 40*oneDay)
	}},
	{"a namespace is created", 2, func(h *restoreSimulation) {
		h.namespaces = append(h.namespaces, fmt.Sprint("shop-", len(h.namespaces)))
		retention := time.Duration(7+20*h.rand.IntN(2)) * oneDay
		h.production.setPolicy(h.namespaces[len(h.namespaces)-1], &fsmpb.PolicyPatch{RetentionUs: new(fsm.Micros(retention))})
	}},
	{"a namespace keeps its keys for ever", 1, (*restoreSimulation).setKeepForeverPolicy},
	{"a retention is raised", 1, (*restoreSimulation).lengthenRetention},
	{"a forget", 2, (*restoreSimulation).forgetKeysAndRetryOrders},
	{"a namespace is deleted", 1, func(h *restoreSimulation) { h.production.deleteNamespace(h.randomNamespace()) }},
	{"nine days pass", 1, (*restoreSimulation).passNineDaysAndRetryOrders},
	{"a drill", 1, (*restoreSimulation).runRestoreDrill},
	{"a restore", 2, (*restoreSimulation).restoreAndImport},
}

func (s *restoreSimulation) passNineDaysAndRetryOrders() {
	s.now = s.now.Add(9 * oneDay)
	s.production.sweep()
	s.retryAllOrders()
}

func TestRandomRestoresWithImportsChargeNothingTwice(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	var choices []int
	for i, e := range simulationEvents {
		choices = append(choices, slices.Repeat([]int{i}, e.weight)...)
	}

	seen := map[string]int{}
	for seed := range uint64(100) {
		s := &restoreSimulation{
			rand:       rand.New(rand.NewPCG(seed, 0)),
			namespaces: []string{fsm.DefaultNamespace},
			eventLog:   []string{fmt.Sprint("seed ", seed)},
			seen:       seen,
		}
		s.testArchive, s.production = newTestArchiveWithOneCluster(t)
		for range 16 {
			e := simulationEvents[choices[s.rand.IntN(len(choices))]]
			s.recordEvent(e.name)
			e.happen(s)
		}
		s.passNineDaysAndRetryOrders()
	}

	t.Log(seen)
	for _, event := range []string{
		"a second restore before the imports", "all namespaces are opened early, and held again", "that cluster is lost", "a namespace is created again",
		"the choice falls on the restored cluster", "a warning names a drill", "a warning names an ancestor", "the policy is raised",
		"keys are forgotten",
	} {
		if seen[event] < 5 {
			t.Errorf("the event %q occurred fewer than 5 times in the random histories: %v", event, seen)
		}
	}
}
