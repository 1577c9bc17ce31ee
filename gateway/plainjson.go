package gateway

import (
	"bytes"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"
)

// This file writes and reads the JSON that every request needs, without reflection. The
// results are those of the library for the tags of the types.

// json returns q as JSON, with its members in canonical order.
func (q *request) json() jsontext.Value {
	b := append(make([]byte, 0, 192), '{')
	list := func(name string, values []string) {
		if len(values) > 0 {
			b = append(appendStrings(append(b, name...), values), ',')
		}
	}
	sum := func(name, value string) {
		if value != "" {
			b = append(appendString(append(b, name...), value), ',')
		}
	}
	list(`"account":`, q.Account)
	list(`"contentEncoding":`, q.Encoding)
	b = append(appendStrings(append(b, `"contentType":`...), q.Type), ',')
	sum(`"json":`, q.JSON)
	list(`"method":`, q.Method)
	sum(`"parts":`, q.Parts)
	b = append(appendString(append(b, `"query":`...), q.Query), ',')
	sum(`"raw":`, q.Raw)
	b[len(b)-1] = '}'
	return b
}

// encodePlain writes a recorded answer whose headers and body are text.
func encodePlain(status int, headers [][2]string, body []byte) jsontext.Value {
	b := make([]byte, 0, 48+48*len(headers)+len(body)+len(body)/4)
	b = strconv.AppendInt(append(b, `{"status":`...), int64(status), 10)
	if headers != nil {
		b = append(b, `,"headers":[`...)
		for i := range headers {
			if i > 0 {
				b = append(b, ',')
			}
			b = appendStrings(b, headers[i][:])
		}
		b = append(b, ']')
	}
	return append(appendString(append(b, `,"body":`...), body), '}')
}

func appendStrings(b []byte, list []string) []byte {
	b = append(b, '[')
	for i, s := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, s)
	}
	return append(b, ']')
}

// appendString appends s, which must be valid UTF-8.
func appendString[S string | []byte](b []byte, s S) []byte {
	b, _ = jsontext.AppendQuote(b, s)
	return b
}

// decodePlain reads what encodePlain has written for an answer with headers. It returns
// nil for everything else.
func decodePlain(v jsontext.Value) *answer {
	r := plainReader{rest: v}
	if !r.skip(`{"status":`) || len(r.rest) < 3 {
		return nil
	}
	status, _ := strconv.Atoi(string(r.rest[:3]))
	r.rest = r.rest[3:]
	a := &answer{status: status}
	room := make([]byte, 0, len(v)) // for each string in turn; the body stays in it
	for before := `,"headers":[[`; r.skip(before); before = `],[` {
		name := string(r.text(room))
		if !r.skip(",") {
			return nil
		}
		a.headers = append(a.headers, [2]string{name, string(r.text(room))})
	}
	if a.headers == nil || !r.skip(`]],"body":`) {
		return nil
	}
	if a.body = r.text(room); string(r.rest) != "}" || status < 200 || status > 599 {
		return nil
	}
	return a
}

// plainReader reads JSON of a known form. After a fault nothing is left to read.
type plainReader struct{ rest []byte }

func (r *plainReader) skip(prefix string) (found bool) {
	r.rest, found = bytes.CutPrefix(r.rest, []byte(prefix))
	return found
}

// text reads a string and appends it to dst.
func (r *plainReader) text(dst []byte) []byte {
	end := 1
	for ; end < len(r.rest) && r.rest[end] != '"'; end++ {
		if r.rest[end] == '\\' {
			end++
		}
	}
	end = min(end+1, len(r.rest))
	dst, err := jsontext.AppendUnquote(dst, r.rest[:end])
	if r.rest = r.rest[end:]; err != nil {
		r.rest = nil
	}
	return dst
}
