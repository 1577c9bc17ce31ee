package fsm

import (
	"bytes"
	"encoding/binary"
)

// Search looks for a text in the keys, operations and correlation ids of records. The case
// of ASCII letters does not count. One Search fills one page, from any number of namespaces.
type Search struct {
	Text   string
	Status string // a status as callers see it; "": any
	Prefix string // only keys that begin with it

	// SentKeyText is looked for in the keys as sent, of those records for which MayReadSentKey returns true.
	SentKeyText    string
	MayReadSentKey func(*Record) bool // nil: of none

	Limit       int   // the page ends when it has so many records
	MostScanned int   // or when it has looked at so many
	MostBytes   int64 // a larger response is not read

	// Pause is called after about a millisecond's work. The page ends if it returns false.
	// It may be nil.
	Pause func() bool

	Found   []*Record
	Scanned int

	buf []byte
}

// pauseAfter is how many records a search looks at between two calls of Pause.
const pauseAfter = 4000

// In continues the search in a namespace, with the keys after the one named. If the page ends
// before the namespace does, more is true, and next is the after of the following page.
func (s *Search) In(v *View, namespace, after string, now Moment) (next string, more bool) {
	if ns, ok := v.Namespace(namespace); !ok || ns.Retired {
		return "", false
	}

	span := prefixSpan(appendRecordID([]byte{kindRecord}, namespace, s.Prefix))
	if after >= s.Prefix {
		span.From = append(appendRecordID([]byte{kindRecord}, namespace, after), 0)
	}

	keyAt := len(appendRecordID([]byte{kindRecord}, namespace, ""))
	text, last := lowerASCII([]byte(s.Text)), []byte(after)
	sentText := lowerASCII([]byte(s.SentKeyText))
	goOn := true
	v.state.Scan(span, func(id, value []byte) bool {
		if more = !goOn || len(s.Found) >= s.Limit || s.Scanned >= s.MostScanned; more {
			return false
		}
		last = append(last[:0], id[keyAt:]...)
		s.buf = appendSearchableFields(append(s.buf[:0], last...), value)
		if bytes.Contains(lowerASCII(s.buf), text) || s.matchesSentKey(value, sentText) {
			s.addIfStatusMatches(v, unpackRecord(value, namespace, string(last)), now)
		}
		s.Scanned++
		goOn = s.Pause == nil || s.Scanned%pauseAfter != 0 || s.Pause()
		return true
	})

	if !more {
		return "", false
	}
	return string(last), true
}

// matchesSentKey reports whether text is in the sent key of a record. Only pending records have one, and they
// are few, so they are unpacked.
func (s *Search) matchesSentKey(b packedRecord, text []byte) bool {
	if s.MayReadSentKey == nil || binary.LittleEndian.Uint16(b)&flagStatus != uint16(Pending) {
		return false
	}
	r := unpackRecord(b, "", "")
	return bytes.Contains(lowerASCII([]byte(r.SentKey)), text) && s.MayReadSentKey(r)
}

// addIfStatusMatches puts r on the page if it has the status.
func (s *Search) addIfStatusMatches(v *View, r *Record, now Moment) {
	if status, _, _ := v.ViewStatus(r, now); s.Status != "" && s.Status != status {
		return
	}
	if r.HasResponse && r.ResponseSize <= s.MostBytes {
		r.Response, _ = readStoredResponse(v.state, r)
	}
	s.Found = append(s.Found, r)
}

// appendSearchableFields appends the operation and the correlation id of a record, each after a line
// break. It follows unpackRecordInto, but skips the other fields, and allocates nothing.
func appendSearchableFields(out []byte, b packedRecord) []byte {
	const numbers = 10 // from the version to the token
	flags := binary.LittleEndian.Uint16(b)
	d := recordUnpacker{b[2:]}
	if b.isKeptForever() {
		d.nextBytes(1) // its status
	}
	d.duration()
	d.duration()
	d.skipNumbers(numbers)
	out = d.appendText(append(out, '\n'))
	if flags&flagRare == 0 {
		return out
	}

	d.skipText() // the request's digest
	d.skipText() // the attempt id
	d.skipText() // the outcome's digest
	if flags&flagHasResponse != 0 {
		d.skipNumbers(1)
		d.nextBytes(8)
	}
	if flags&flagCounted != 0 {
		d.skipNumbers(2)
	}
	d.skipText() // the error code
	return d.appendText(append(out, '\n'))
}

// skipNumbers skips n varints. Each ends with its first byte below 0x80.
func (u *recordUnpacker) skipNumbers(n int) {
	i := 0
	for ; n > 0; i++ {
		n -= int(^u.b[i] >> 7)
	}
	u.nextBytes(i)
}

func (u *recordUnpacker) skipText() {
	switch v := u.uint(); v & 3 {
	case textSHA256:
		u.nextBytes(32)
	case textUUID:
		u.nextBytes(16)
	default:
		u.nextBytes(int(v >> 2))
	}
}

// lowerASCII changes b to lower case, and returns it.
func lowerASCII(b []byte) []byte {
	for i, c := range b {
		if c-'A' <= 'Z'-'A' {
			b[i] = c + 'a' - 'A'
		}
	}
	return b
}

// RecordCountIn returns the number of records in the live namespaces that wanted selects.
func (m *Machine) RecordCountIn(wanted func(namespace string) bool) (n int64) {
	for name, nsc := range m.namespaces {
		if !nsc.ns.Retired && wanted(name) {
			n += nsc.records
		}
	}
	return n
}
