package keys

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/idem"
)

// recordedHTTPResponse is an HTTP response as a gateway or a middleware records it. The console
// reads the same in response.js.
type recordedHTTPResponse struct {
	Status        int         `json:"status"`
	Headers       [][2]string `json:"headers"`
	HeadersBase64 []string    `json:"headersBase64"` // each is "Name: value"
	Body          *string     `json:"body"`
	BodyBase64    *string     `json:"bodyBase64"`
}

// maxGunzippedBytes limits a compressed body that is shown as text.
const maxGunzippedBytes = 1 << 20

// recordedHTTPResponseLines describes a response that a guard has recorded, as text. It returns nil
// for any other response.
func recordedHTTPResponseLines(response jsontext.Value) []string {
	var r recordedHTTPResponse
	err := json.Unmarshal(response, &r, json.RejectUnknownMembers(true))
	if err != nil || r.Status < 200 || r.Status > 599 || r.Headers == nil && r.HeadersBase64 == nil && r.BodyBase64 == nil {
		return nil
	}
	headers, err := r.headerLines()
	if err != nil {
		return nil
	}
	body, err := r.bodyText(headers)
	if err != nil {
		return nil
	}
	lines := []string{fmt.Sprintf("response\tHTTP %d", r.Status)}
	lines = appendMultilineTableRow(lines, "  headers", strings.Join(headers, "\n"))
	return appendMultilineTableRow(lines, "  body", body)
}

// appendMultilineTableRow adds a text in the second column, so that none of its lines looks like a
// field of the record.
func appendMultilineTableRow(lines []string, name, text string) []string {
	for line := range strings.Lines(strings.NewReplacer("\t", "    ", "\r\n", "\n").Replace(text)) {
		lines = append(lines, name+"\t"+strings.TrimSuffix(line, "\n"))
		name = ""
	}
	return lines
}

func (r *recordedHTTPResponse) headerLines() ([]string, error) {
	var lines []string
	for _, h := range r.Headers {
		lines = append(lines, h[0]+": "+h[1])
	}
	for _, coded := range r.HeadersBase64 {
		line, err := decodeSpacedBase64(coded)
		if err != nil {
			return nil, err
		}
		if !utf8.Valid(line) {
			line = []byte(idem.Latin1(string(line)))
		}
		lines = append(lines, string(line))
	}
	return lines, nil
}

// bodyText returns the body, or a note in brackets if there is no text to show.
func (r *recordedHTTPResponse) bodyText(headers []string) (string, error) {
	switch {
	case r.Body != nil:
		return *r.Body, nil
	case r.BodyBase64 == nil:
		return "(not recorded)", nil
	}
	body, err := decodeSpacedBase64(*r.BodyBase64)
	if err != nil {
		return "", err
	}
	size := len(body)
	for _, header := range headers {
		if strings.EqualFold(header, "Content-Encoding: gzip") {
			body = gunzipIfPossible(body)
		}
	}
	if !utf8.Valid(body) || bytes.IndexByte(body, 0) >= 0 {
		return fmt.Sprintf("(%d bytes that are not text; -o json has them in base64, with spaces to remove)", size), nil
	}
	return string(body), nil
}

// decodeSpacedBase64 decodes base64 that a guard has split with spaces, so that redaction leaves it alone.
func decodeSpacedBase64(text string) ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.ReplaceAll(text, " ", ""))
}

// gunzipIfPossible returns what body contains, or body itself if that is damaged or too large.
func gunzipIfPossible(body []byte) []byte {
	reader, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return body
	}
	plain, err := io.ReadAll(io.LimitReader(reader, maxGunzippedBytes+1))
	if err != nil || len(plain) > maxGunzippedBytes {
		return body
	}
	return plain
}
