package reconcile

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// Cluster reads the cluster of the export. It is asked only for what the log cannot show.
type Cluster interface {
	// Record returns nil if the namespace does not have the key. It is called concurrently.
	Record(namespace, storedKey string) (*idem.Record, error)

	// UncertainRecords returns the records that an export of the namespace would have now.
	UncertainRecords(namespace string) ([]idem.Record, error)
}

const (
	// MaxConcurrentLookups is the most calls of Cluster.Record at once. A cluster confirms concurrent reads together.
	MaxConcurrentLookups = 32

	// maxConfirmedSuccesses is how many successes of a route are looked up, evenly spread over the log.
	maxConfirmedSuccesses = 200

	// logClockTolerance allows for the clocks of several machines in one log, and for a log that has
	// the start of one request and the end of another.
	logClockTolerance = time.Minute
)

// clusterReader asks the cluster for each thing once, and for nothing after its first error.
type clusterReader struct {
	Cluster
	err      error
	records  map[namespaceAndKey]*storedRecord
	sentKeys map[string]map[string]string // by namespace and stored key
}

type namespaceAndKey struct{ namespace, key string }

// storedRecord is a record without its response. A nil one stands for a key that the cluster lacks.
type storedRecord struct {
	verdict, operation   string
	claimed              bool // a guard has run the work, so the times are those of its effect
	createdAt, settledAt time.Time
}

func (s *storedRecord) isCommitted() bool { return s != nil && s.verdict == "committed" }

// storedKeysOf returns the keys that the guard of r may have formed from a customer and a key of the tables, the likeliest first.
func storedKeysOf(r *uncertainRecord, n customerAndKey) []string {
	sent := sentkey.Key{Sent: n.key()}
	if r.hasCaller() {
		if sent.Caller = n.customer(); sent.Caller == "" {
			return nil
		}
	}
	return sent.NamesToSearch()
}

// prefetchRecords concurrently makes the first lookup that findRecord would make for each of the rows.
func (c *clusterReader) prefetchRecords(r *uncertainRecord, rows []ledgerRow) {
	var names []namespaceAndKey
	for _, row := range rows {
		if keys := storedKeysOf(r, row.name); len(keys) > 0 && !row.isUncertain && c.err == nil {
			name := namespaceAndKey{r.Namespace, keys[0]}
			if _, asked := c.records[name]; !asked && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}

	records, errs := make([]*storedRecord, len(names)), make([]error, len(names))
	var lookups sync.WaitGroup
	for i, name := range names {
		lookups.Go(func() { records[i], errs[i] = c.fetchRecord(name) })
	}
	lookups.Wait()
	for i, name := range names {
		c.records[name], c.err = records[i], cmp.Or(c.err, errs[i])
	}
}

// findRecord returns the record that the guard of r has for a customer and a key of the tables.
func (c *clusterReader) findRecord(r *uncertainRecord, n customerAndKey) *storedRecord {
	for _, key := range storedKeysOf(r, n) {
		name := namespaceAndKey{r.Namespace, key}
		if _, asked := c.records[name]; !asked && c.err == nil {
			c.records[name], c.err = c.fetchRecord(name)
		}
		if c.records[name] != nil {
			return c.records[name]
		}
	}
	return nil
}

func (c *clusterReader) fetchRecord(name namespaceAndKey) (*storedRecord, error) {
	record, err := c.Record(name.namespace, name.key)
	if record == nil || err != nil {
		return nil, err
	}
	return &storedRecord{
		verdict: cmp.Or(record.Verdict, record.Status), operation: record.Operation,
		claimed:   record.Attempt > 0 && record.Resolution == nil,
		createdAt: parseClusterTime(record.CreatedAt), settledAt: parseClusterTime(record.SettledAt),
	}, nil
}

// hasSentKey reports whether the export's sentKey is the cluster's. Without the customer, the
// digest cannot show that a spreadsheet has changed the cell.
func (c *clusterReader) hasSentKey(r *uncertainRecord) bool {
	if c.sentKeys[r.Namespace] == nil && c.err == nil {
		var records []idem.Record
		records, c.err = c.UncertainRecords(r.Namespace)
		c.sentKeys[r.Namespace] = make(map[string]string, len(records))
		for i := range records {
			c.sentKeys[r.Namespace][records[i].Key] = records[i].SentKey
		}
	}
	return c.sentKeys[r.Namespace][r.Key] == r.sentKey
}

// confirmedSuccess is a success that the log, the ledger and the cluster all have.
type confirmedSuccess struct {
	*storedRecord
	logged time.Time
}

// confirmation is what the cluster says about the successes of one route.
type confirmation struct {
	byOperation map[string][]confirmedSuccess // by operationWithoutIDs, oldest first
	missingLine int                           // of a success in the log that the cluster lacks
}

type guardedRoute struct {
	route     *routeLedgerCoverage
	namespace string
	hasCaller bool
}

// confirmedSuccessesOf returns the successes of the operation of r that the cluster confirms. If
// there are none, or the tables do not have the keys that the guard reads, it returns a reason and a
// line of the log.
func (rc *reconciler) confirmedSuccessesOf(r *uncertainRecord) ([]confirmedSuccess, Reason, int) {
	of := guardedRoute{r.route, r.Namespace, r.hasCaller()}
	if rc.confirmations[of] == nil {
		rc.confirmations[of] = rc.confirmSuccesses(r)
	}
	c := rc.confirmations[of]
	successes := c.byOperation[operationWithoutIDs(r.operation, r.route.name)]
	switch {
	case rc.cluster.err != nil:
		return nil, clusterUnread, 0
	case c.missingLine > 0:
		return nil, notInCluster, c.missingLine
	case len(successes) == 0:
		return nil, noSuccessBefore, 0
	}
	return successes, "", 0
}

func (rc *reconciler) confirmSuccesses(r *uncertainRecord) *confirmation {
	var successes []*successfulRequest
	for i := range rc.successes {
		s := &rc.successes[i]
		if s.route == r.route && s.ofID == nil && s.ofKey.inLedger {
			successes = append(successes, s)
		}
	}
	slices.SortStableFunc(successes, func(a, b *successfulRequest) int { return a.time.Compare(b.time) })

	c := &confirmation{byOperation: map[string][]confirmedSuccess{}}
	count := min(len(successes), maxConfirmedSuccesses)
	for i := range count {
		s := successes[i*(len(successes)-1)/max(count-1, 1)]
		record := rc.cluster.findRecord(r, newCustomerAndKey(s.ofKey.ledgerCustomer, s.name.key()))
		switch {
		case record == nil:
			c.missingLine = s.line
			if len(c.byOperation) > 0 {
				return c
			}
		case record.isCommitted() && record.claimed:
			c.missingLine = 0 // those before the first one may be forgotten, or older than the guard
			operation := operationWithoutIDs(record.operation, r.route.name)
			c.byOperation[operation] = append(c.byOperation[operation], confirmedSuccess{record, s.time})
		}
	}
	return c
}

// checkSuccessesAround returns why the ledger is not known to cover the time of r, or "".
//
// The cluster's times say which successes came before and after r, so the log's clock may be wrong by
// any amount, and in any zone. The log only has to agree that they are that far apart. Otherwise a
// record is of a later use of its key than the rows of the tables.
func (rc *reconciler) checkSuccessesAround(r *uncertainRecord) (Reason, int) {
	if r.createdAt.IsZero() || r.uncertainSince.IsZero() {
		return changedExport, 0
	}
	successes, reason, line := rc.confirmedSuccessesOf(r)
	if reason != "" {
		return reason, line
	}

	first := slices.IndexFunc(successes, func(s confirmedSuccess) bool {
		return !s.logged.IsZero() && !s.settledAt.IsZero() && !s.settledAt.After(r.createdAt)
	})
	if first < 0 {
		return noSuccessBefore, 0
	}
	before := successes[first]
	if !slices.ContainsFunc(successes, func(s confirmedSuccess) bool {
		return s.createdAt.After(r.uncertainSince) && !s.logged.IsZero() &&
			s.logged.Sub(before.logged)+logClockTolerance >= r.uncertainSince.Sub(before.settledAt)
	}) {
		return noSuccessAfter, 0
	}

	if r.hasCaller() && r.unlogged && !rc.cluster.hasSentKey(r) {
		if rc.cluster.err != nil {
			return clusterUnread, 0
		}
		return changedExport, 0
	}
	return "", 0
}
