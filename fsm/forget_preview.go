package fsm

// ForgetPreview says what a forget would do to some records that follow each other.
type ForgetPreview struct {
	Read     int    // records
	Keys     int    // of those that it would remove
	Newest   Time   // when the last of these was settled
	Retained int    // settled early enough, but within their retention
	Next     string // the key of the next record; "": there is none
}

// ForgetPage selects the records of a ForgetPreview. It ends at whichever limit comes first.
type ForgetPage struct {
	From              string
	MaxReads, MaxKeys int
	Rest              func() // as in ListOptions
}

// PreviewForget counts what a forget of the keys that were settled before a time would remove at now.
func (v *View) PreviewForget(ns *Namespace, before, now Time, page ForgetPage) (p ForgetPreview) {
	var r Record
	v.state.Scan(spanOfRecordsFrom(ns.Name, page.From), func(id, value []byte) bool {
		_, key := splitRecordID(id[1:])
		if p.Read == page.MaxReads || p.Keys == page.MaxKeys {
			p.Next = string(key)
			return false
		}
		if p.Read++; page.Rest != nil && p.Read%restAfter == 0 {
			page.Rest()
		}

		unpackRecordInto(&r, value, ns.Name, string(key))
		switch {
		case ns.CanForget(&r, before, now):
			p.Keys, p.Newest = p.Keys+1, max(p.Newest, r.SettledAt)
		case canBeKeptForever(r.Status) && r.SettledAt < before:
			p.Retained++
		}
		return true
	})
	return p
}
