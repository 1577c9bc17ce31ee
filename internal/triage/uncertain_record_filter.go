package triage

import "github.com/onced/onced/idem"

// Filter selects records. An empty field selects all.
type Filter struct {
	Pattern string // what the function Pattern returns for the operation
	Search  string // the whole of one of the names that a request has

	WithoutOperation, WithoutHolder bool // only records that have none
}

// Matches reports whether the filter selects r. r must have only what the caller may see,
// because a search would let them guess the rest.
func (f Filter) Matches(r *idem.Record) bool {
	if f.Pattern != "" && f.Pattern != Pattern(r.Operation) {
		return false
	}
	if f.WithoutOperation && r.Operation != "" || f.WithoutHolder && r.Holder != "" {
		return false
	}
	switch f.Search {
	case "", r.Key, r.SentKey, r.CorrelationID, r.EffectID:
		return true
	}
	return false
}
