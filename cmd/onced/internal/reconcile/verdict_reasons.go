package reconcile

// Reason says why a key has its verdict, or has none.
type Reason string

// The reasons for a verdict.
const (
	inLedger    Reason = "the ledger has it"
	notInLedger Reason = "the ledger lacks it"
)

// A record cannot be matched to a request of the log.
const (
	hasEffectID          Reason = "it has an effect id: look that up at the receiver"
	notInLog             Reason = "the log lacks its request id, and has no column time with times such as 2026-05-03T04:10:00Z"
	routeNotInLog        Reason = "the log lacks its request id, and not exactly one route of the log fits its operation"
	noSentKey            Reason = "it is a digest without a sentKey, so the log must have its request id and its customer"
	changedExport        Reason = "the export's sentKey or times are not the cluster's: export again, and do not edit the file"
	sharedID             Reason = "its request id belongs to several keys, customers or routes"
	notARequest          Reason = "its operation is not the log's route: it may be a wrapped call, or a guard behind your service"
	otherKey             Reason = "its key is not the key that the log has for its request id"
	sharedCustomerAndKey Reason = "another uncertain key has the same customer and key"
)

// The ledger has something that may or may not be the effect.
const (
	nearMatch       Reason = "the ledger has a similar key or customer"
	nearRequest     Reason = "the ledger's row may belong to a request with a similar key or customer"
	otherCustomer   Reason = "the ledger has the key under another customer"
	matchesNoRecord Reason = "the ledger has the key under a customer that matches no record: customers may be spelt otherwise"
	customersDiffer Reason = "the ledger has a success of this route under another customer: give both tables the same customers"
	keyless         Reason = "the ledger has a row without a key that may be this one"
	severalRows     Reason = "the ledger has several different rows for it"
	usedAgain       Reason = "another request has succeeded with this key"
	usedElsewhere   Reason = "another route has used this key, so the ledger's row may be that route's"
	borrowedKeys    Reason = "this route uses the keys of another route: keep only one of them in both tables"
)

// notDone says that the ledger has the key, and does not say that its work is done.
const notDone Reason = "the ledger's row has no state that --done names"

// The ledger lacks the key, and that proves nothing.
const (
	leaseRuns       Reason = "its lease still ran at the export: export again"
	staleLog        Reason = "the log is older than the export, or is a pipe: save it again"
	staleLedger     Reason = "the ledger is older than the export, or is a pipe: save it again"
	missesSuccesses Reason = "the ledger lacks requests of this route that succeeded"
	noSuccessBefore Reason = "no new request of this route succeeded before the first uncertain one: " +
		"begin both tables earlier, or write * for the ids in its path"
	noSuccessAfter Reason = "no new request of this route succeeded after the last uncertain one: " +
		"wait for one, and save both tables again"
	sharedKeys   Reason = "several customers use one key on this route: give the log their customers, or a column time"
	notInCluster Reason = "the cluster lacks a success of this route under the tables' customer and key: " +
		"the tables may not have what the guard reads"
	clusterUnread    Reason = "the cluster could not be read, and must confirm the tables"
	notAuthoritative Reason = "the ledger lacks it, and --ledger-is-authoritative was not given"
)
