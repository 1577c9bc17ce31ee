package keys

import (
	"encoding/json/jsontext"
	"fmt"
	"io"
	"strconv"
)

// recordListJSONWriter prints pages of records as one idem.RecordList. A page may be empty.
type recordListJSONWriter struct{ begun, hasRecords bool }

func (l *recordListJSONWriter) writeRecords(w io.Writer, records []jsontext.Value) error {
	var b []byte
	if !l.begun {
		b = append(b, `{"records":[`...)
	}
	l.begun = true
	for _, raw := range records {
		if l.hasRecords {
			b = append(b, ',')
		}
		l.hasRecords = true
		b = append(b, raw...)
	}
	_, err := w.Write(b)
	return err
}

// finish completes the list. cursor is empty if it has all records.
func (l *recordListJSONWriter) finish(w io.Writer, cursor string) error {
	if cursor != "" {
		cursor = `,"nextCursor":` + strconv.Quote(cursor) // it is printable ASCII
	}
	_, err := fmt.Fprintf(w, "]%s}\n", cursor)
	return err
}
