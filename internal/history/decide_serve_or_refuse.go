// Package history decides whether the data of a node is the current history of its cluster. It
// takes plain facts, and does no I/O. The node collects the facts, and stores what must be remembered.
package history

import (
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// Evidence is all that a node knows about its data.
type Evidence struct {
	NodeID string
	Index  uint64 // where its log ends
	// Running means that it takes part already. Then it no longer waits for anything.
	Running bool
	// OthersAreMajority means that the other voters could decide without it.
	OthersAreMajority bool

	Remembered Loss // what a source has shown earlier
	Witnesses  []Witness
	Archive    Archive
	Family     Family
	// Vouched means that a leader has committed an entry without this node, and accepts its data.
	Vouched bool

	Disposable   bool   // --witness-disposable
	TrustedIndex uint64 // --trust-data; 0: none
}

// Loss says that the node had confirmed entry Had, while its data ended at Has. It is zero if
// nothing was lost.
type Loss struct{ Had, Has uint64 }

// DetectLoss returns the loss of data that ended at has, if the node had confirmed had.
func DetectLoss(had, has uint64) Loss {
	if had <= has {
		return Loss{}
	}
	return Loss{had, has}
}

// Action is what a node does with its data.
type Action int

// The actions.
const (
	Serve Action = iota
	Wait
	Refuse // a running node halts
)

// RemedyKind is something that an operator can do to end a wait or a refusal.
type RemedyKind int

// The ways out.
const (
	RepairWitness RemedyKind = iota // bring back the file that the node has written last
	StartOthers                     // let a majority run without this node
	DeclareDisposable
	TrustData
	IgnoreSuccessor
	ReplaceData // join again, restore or recover; the command line says which loses least
)

// Decision is the result of Decide.
type Decision struct {
	Action Action
	// Reason says why the node waits or refuses, or why it serves although a witness is away. It is
	// empty for a loss, and if nothing is amiss.
	Reason string
	Remedy string       // Ways, in words
	Ways   []RemedyKind // each of them ends this wait or refusal
	// The cause of a refusal is one of these.
	Loss       Loss
	Successors []ClusterCreation
	// Remember means that the node must store the cause, because the next start may not find it. Otherwise
	// the operator can still put back the files that are lacking.
	Remember bool
	// Unverified means that the node serves without having read its archive. It must warn, ask
	// again, and write nothing there.
	Unverified bool
}

// Decide returns what the node must do. A loss or a successor outweighs everything. Otherwise only
// a witness can make the node wait, so that an outage of the archive never keeps a cluster down.
func Decide(e Evidence) Decision {
	if loss := e.firstLogLoss(); loss != (Loss{}) {
		plain := slices.ContainsFunc(e.Witnesses, func(w Witness) bool { return w.State != Missing && w.Loss.Had > e.Index })
		return Decision{
			Action:   Refuse,
			Loss:     loss,
			Remember: e.Running || loss.Has < e.Index || !plain,
			Ways:     []RemedyKind{ReplaceData},
		}
	}
	if successors := e.Family.Successors(); len(successors) > 0 {
		return e.newClusterReplacedRefusal(successors)
	}

	d := Decision{Action: Serve, Unverified: e.Archive.Unread || e.Family.Unread}
	lacking := e.unavailableRequiredWitnesses()
	switch {
	case e.Running || len(lacking) == 0:
	case e.Vouched:
		d.Reason = "starting without the witness: a majority runs without this node, and its leader accepts the data"
	case e.TrustedIndex != 0 && e.TrustedIndex == e.Index:
		d.Reason = "starting without the witness, because of trust-data: if this data is an old copy, keys run twice"
	default:
		return e.newWaitForWitnessDecision(lacking)
	}
	return d
}

func (e Evidence) firstLogLoss() Loss {
	losses := []Loss{e.Remembered, e.Archive.Loss}
	for _, w := range e.Witnesses {
		losses = append(losses, w.Loss)
	}
	for _, loss := range losses {
		if loss != (Loss{}) {
			return loss
		}
	}
	return Loss{}
}

// unavailableRequiredWitnesses returns the witnesses that the node cannot do without.
func (e Evidence) unavailableRequiredWitnesses() (lacking []Witness) {
	outweighed := slices.ContainsFunc(e.Witnesses, func(w Witness) bool { return w.Regular && w.State == Compared })
	for _, w := range e.Witnesses {
		if w.State == Failing || w.State == Missing && !outweighed && !e.Disposable {
			lacking = append(lacking, w)
		}
	}
	return lacking
}

// HowToRejoin explains how a node of a replaced cluster gets into the new one. Its data may be the only
// record of what it has run since the fork, so the import comes first.
func HowToRejoin(nodeID string) string {
	return "This data may have keys that the new cluster lacks, so first import those: save a backup of the new cluster, " +
		"and list them with onced backup diff BACKUP DATA-DIR --for-import NAMESPACE. " +
		"To have " + nodeID + " in the new cluster, then empty its data directory, and add it there with onced node add"
}

func (e Evidence) newClusterReplacedRefusal(successors []ClusterCreation) Decision {
	d := Decision{Action: Refuse, Successors: successors, Remember: true, Ways: []RemedyKind{ReplaceData, IgnoreSuccessor}}
	ids := slices.Clone(e.Family.Ignored) // the flag replaces the one that is set
	var names []string
	for _, b := range successors {
		ids = append(ids, b.ID)
		names = append(names, fmt.Sprintf("%s (started at %s)", b.ID, idem.Timestamp(b.Date.Std())))
	}
	verb := " was"
	if len(names) > 1 {
		verb = " were"
	}
	d.Reason = "the archive has a successor of this cluster: " + strings.Join(names, " and ") + verb +
		" restored or recovered while this node was down, and both would run the same keys"
	d.Remedy = HowToRejoin(e.NodeID) + ". "
	if e.OthersAreMajority {
		d.Remedy += "If the other nodes were running at that time, start them, and then this one again. "
	}
	d.Remedy += "If you are sure that the new cluster has never had real callers, as in a drill, " +
		"start this node with --ignore-successor " + strings.Join(ids, ",")
	return d
}

func (e Evidence) newWaitForWitnessDecision(lacking []Witness) Decision {
	d := Decision{Action: Wait, Ways: []RemedyKind{RepairWitness}}
	d.Reason = fmt.Sprintf("the witness cannot be read, so this node's data may be an old copy (%s)", lacking[0].Problem)
	d.Remedy = "waiting for the witness"
	if e.OthersAreMajority {
		d.Ways = append(d.Ways, StartOthers)
		d.Remedy += ", or for a majority that runs without this node"
	}
	d.Remedy += ". Mount or repair its file system. "
	if !slices.ContainsFunc(lacking, func(w Witness) bool { return w.State == Failing }) {
		d.Ways = append(d.Ways, DeclareDisposable)
		d.Remedy += "If that is emptied at every start, set --witness-disposable. "
	}
	d.Ways = append(d.Ways, TrustData)
	d.Remedy += fmt.Sprintf("If you are sure that the data was not put back from a snapshot, "+
		"start the node with --trust-data %s:%d", e.NodeID, e.Index)
	return d
}
