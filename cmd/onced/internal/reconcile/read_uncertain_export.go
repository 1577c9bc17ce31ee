package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
	"github.com/onced/onced/internal/sentkey"
	"github.com/onced/onced/internal/triage"
)

// uncertainRecord is an uncertain key.
type uncertainRecord struct {
	triage.Ref
	sentKey, requestID, operation string
	hasEffectID                   bool

	mismatch Reason // why it matches no request of the log; empty if it matches one

	// ownCustomer says that the stored key is a digest of the log's customer. Otherwise all
	// customers share the key, or nothing confirms the log.
	ownCustomer bool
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
		}
		rc.records = append(rc.records, r)
		if r.requestID != "" {
			rc.byID[r.requestID] = &loggedRequest{}
		}
		return nil
	})
}

// matchRecordsToRequests finds the request of each record, and marks its customer and key as one to
// find in the ledger.
func (rc *reconciler) matchRecordsToRequests() {
	for _, r := range rc.records {
		logged := rc.byID[r.requestID]
		if r.mismatch = r.requestMismatchReason(logged); r.mismatch != "" {
			continue
		}
		if logged.ofKey.uncertain == nil {
			logged.ofKey.uncertain = &uncertainKeyFindings{}
		}
		logged.ofKey.uncertain.records++
		logged.route.extendUncertainLineRange(logged.ofKey.firstLine, logged.lastLine)
	}
}

// requestMismatchReason returns why r does not belong to the logged request with its id, or "" if it does.
// The id alone is not enough: a wrapped call, or a guard behind the service, inherits the id of the
// request that leads to it, and may even use the same key.
func (r *uncertainRecord) requestMismatchReason(logged *loggedRequest) Reason {
	switch {
	case r.hasEffectID:
		return hasEffectID
	case logged == nil || logged.ofKey == nil:
		return notInLog
	case logged.shared:
		return sharedID
	case !operationMatchesRoute(r.operation, logged.route.name):
		return notARequest
	}
	sent := sentkey.Key{Sent: logged.name.key(), Caller: logged.name.customer()}
	switch {
	case sent.Caller != "" && r.matchesSentKey(sent):
		r.ownCustomer = true
	case r.matchesSentKey(sent.WithoutCaller()):
	case !strings.HasPrefix(r.Key, "caller:") || r.sentKey != sent.Sent && r.sentKey != sent.Unquoted().Sent:
		return otherKey
	case normalizeForMatching(sent.Caller) == "" || isErrorOrNullCell(sent.Caller) ||
		scientific.MatchString(sent.Caller): // such a cell could stand for several customers
		return lostCustomer
	}
	return ""
}

func (r *uncertainRecord) matchesSentKey(sent sentkey.Key) bool {
	return r.Key == sent.Stored() || slices.Contains(sent.NamesToSearch(), r.Key)
}
