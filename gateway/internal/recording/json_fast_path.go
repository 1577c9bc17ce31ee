package recording

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"
)

// This file writes and reads the JSON of a stored response without reflection, because every request
// needs it. The results are those of the library for the tags of storedResponseJSON.

func appendJSONStringArray(b []byte, list []string) []byte {
	b = append(b, '[')
	for i, s := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendJSONString(b, s)
	}
	return append(b, ']')
}

// appendJSONString appends s, which must be valid UTF-8.
func appendJSONString[S string | []byte](b []byte, s S) []byte {
	b, _ = jsontext.AppendQuote(b, s)
	return b
}

// decodeStoredResponseFast reads what Encode has written for a response with its body. It returns
// nil for everything else, and for a body in spaced base64. The body of the result is a part of v.
func decodeStoredResponseFast(v jsontext.Value) *Response {
	r := fastJSONReader{rest: v}
	if !r.skipPrefix(`{"status":`) || len(r.rest) < 3 {
		return nil
	}
	status, _ := strconv.Atoi(string(r.rest[:3]))
	r.rest = r.rest[3:]
	resp := &Response{Status: status}
	if status < 200 || status > 599 || !r.readHeaders(resp) {
		return nil
	}

	var decode pieceDecoder
	switch {
	case r.skipPrefix(textBodyStart):
		decode = decodeTextPiece
	case r.skipPrefix(base64BodyStart):
		decode = decodeBase64Piece
	default:
		return nil
	}
	data, ok := bytes.CutSuffix(r.rest, []byte(bodyEnd))
	if !ok {
		return nil
	}
	if resp.body, ok = newEncodedBody(data, decode); !ok {
		return nil
	}
	return resp
}

// readHeaders reads the member with the headers, if one comes next.
func (r *fastJSONReader) readHeaders(resp *Response) (ok bool) {
	buf := make([]byte, 0, 256) // for each string in turn
	switch {
	case r.skipPrefix(`,"headers":[[`):
		for more := true; more; more = r.skipPrefix(`],[`) {
			name := string(r.readString(buf))
			if !r.skipPrefix(",") {
				return false
			}
			resp.Headers = append(resp.Headers, [2]string{name, string(r.readString(buf))})
		}
		return r.skipPrefix("]]")
	case r.skipPrefix(`,"headersBase64":[`):
		for more := true; more; more = r.skipPrefix(",") {
			if !resp.addBase64Header(string(r.readString(buf))) {
				return false
			}
		}
		return r.skipPrefix("]")
	}
	r.skipPrefix(`,"headers":[]`)
	return true
}

// fastJSONReader reads JSON of a known form. After a fault nothing is left to read.
type fastJSONReader struct{ rest []byte }

func (r *fastJSONReader) skipPrefix(prefix string) (found bool) {
	r.rest, found = bytes.CutPrefix(r.rest, []byte(prefix))
	return found
}

// readString reads a string and appends it to dst.
func (r *fastJSONReader) readString(dst []byte) []byte {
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
