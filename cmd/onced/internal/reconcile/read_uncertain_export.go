package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
	"github.com/onced/onced/internal/sentkey"
	"github.com/onced/onced/internal/triage"
)

// uncertainRecord is an uncertain key.
type uncertainRecord struct {
	triage.Ref
	sentKey, requestID, operation string
	hasEffectID                   bool
	createdAt, uncertainSince     time.Time // by the cluster's clock; zero if the export has lost them

	mismatch Reason // why it matches no request of the log; if it is set, the fields below are not

	name     customerAndKey // to find in the ledger; the customer is empty until the ledger has shown it
	route    *routeLedgerCoverage
	found    *uncertainKeyFindings
	requests []*loggedRequestsOfKey // those of the log that are, or may be, of the same customer and key
	search   *nearMatchSearch

	// ownCustomer says that the stored key is a digest of the log's customer. Otherwise all
	// customers share the key, or nothing confirms the log.
	ownCustomer bool

	unlogged bool     // the log lacks its request
	sameKey  *sameKey // set if the log does not name its customer
}

func (rc *reconciler) readUncertainExport() error {
	seen := map[triage.Ref]bool{}
	return outcomefile.ReadExport(rc.Export, func(row outcomefile.Uncertain) error {
		ref, err := triage.ParseRef(row.Ref)
		switch {
		case errors.Is(err, triage.ErrNoRef) && row.Operation == "" && row.CorrelationID == "": // a note or a sum below the table
			return nil
		case err != nil:
			return fmt.Errorf("%.80q %w", row.Ref, err)
		case seen[ref]:
			return nil
		}
		seen[ref] = true
		r := &uncertainRecord{
			Ref: ref, hasEffectID: row.EffectID != "",
			sentKey:   triage.UnescapeCell(row.SentKey),
			requestID: triage.UnescapeCell(row.CorrelationID),
			operation: triage.UnescapeCell(row.Operation),
			createdAt: parseClusterTime(row.CreatedAt), uncertainSince: parseClusterTime(row.UncertainSince),
		}
		rc.records = append(rc.records, r)
		if r.requestID != "" {
			rc.byID[r.requestID] = &loggedRequest{}
		}
		return nil
	})
}

// parseClusterTime returns zero unless text is a time as the cluster has written it.
func parseClusterTime(text string) time.Time {
	at, _ := time.Parse(time.RFC3339, text)
	return at
}

// hasCaller reports whether the stored key is a digest of a customer and a key.
func (r *uncertainRecord) hasCaller() bool { return strings.HasPrefix(r.Key, "caller:") }

func (r *uncertainRecord) matchesSentKey(sent sentkey.Key) bool {
	return r.Key == sent.Stored() || slices.Contains(sent.NamesToSearch(), r.Key)
}
