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

// record is an uncertain key.
type record struct {
	triage.Ref
	sentKey, requestID, operation string
	hasEffectID                   bool

	untied Reason // why it has no request; empty if it has one

	// ownCustomer says that the stored key is a digest of the log's customer. Otherwise all
	// customers share the key, or nothing confirms the log.
	ownCustomer bool
}

func (j *join) readExport() error {
	seen := map[triage.Ref]bool{}
	return outcomefile.ReadExport(j.Export, func(row outcomefile.Uncertain) error {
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
		r := &record{
			Ref: ref, hasEffectID: row.EffectID != "",
			sentKey: triage.Unmarked(row.SentKey), requestID: triage.Unmarked(row.CorrelationID), operation: triage.Unmarked(row.Operation),
		}
		j.records = append(j.records, r)
		if r.requestID != "" {
			j.byID[r.requestID] = &requestID{}
		}
		return nil
	})
}

// tieRecords finds the request of each record, and so the intents to look for in the ledger.
func (j *join) tieRecords() {
	for _, r := range j.records {
		id := j.byID[r.requestID]
		if r.untied = r.tie(id); r.untied != "" {
			continue
		}
		if id.intent.open == nil {
			id.intent.open = &finding{}
		}
		id.intent.open.records++
		id.route.include(id.intent.firstLine, id.lastLine)
	}
}

// tie returns why r is not the record of the request with its id, or nothing if it is. A
// wrapped call, or a guard behind the service, inherits the id of the request that leads to
// it, and may even use the same key.
func (r *record) tie(id *requestID) Reason {
	switch {
	case r.hasEffectID:
		return hasEffectID
	case id == nil || id.intent == nil:
		return notInLog
	case id.shared:
		return sharedID
	case !isOperationOf(r.operation, id.route.name):
		return notARequest
	}
	sent := sentkey.Key{Sent: id.name.key(), Caller: id.name.customer()}
	switch {
	case sent.Caller != "" && r.isStoredFor(sent):
		r.ownCustomer = true
	case r.isStoredFor(sent.Shared()):
	case !strings.HasPrefix(r.Key, "caller:") || r.sentKey != sent.Sent && r.sentKey != sent.Unquoted().Sent:
		return otherKey
	case fold(sent.Caller) == "" || isLost(sent.Caller) || scientific.MatchString(sent.Caller): // it would stand for several
		return lostCustomer
	}
	return ""
}

func (r *record) isStoredFor(sent sentkey.Key) bool {
	return r.Key == sent.Stored() || slices.Contains(sent.Sought(), r.Key)
}
