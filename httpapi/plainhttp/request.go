package plainhttp

import (
	"bytes"
	"io"
	"net/http"
	"net/textproto"
	"net/url"
	"strings"
)

// The limits of a plain request. They can be low, because net/http serves everything
// else.
const (
	maxHeaderBytes = 8 << 10
	maxBodyBytes   = 128 << 10
	maxHeaders     = 64 // number of headers
)

// requestParseStatus is the result of parsing the data of a connection.
type requestParseStatus int

const (
	parseIncomplete requestParseStatus = iota // more data is needed
	parsePlain
	parseNotPlain // for net/http
)

// plainRequest is a request that this package parses itself. It is reused for the next one on the
// connection.
type plainRequest struct {
	http.Request
	url    url.URL
	body   bodyReader
	values [maxHeaders]string
	used   int
}

type bodyReader struct{ bytes.Reader }

func (*bodyReader) Close() error { return nil }

// parse parses the request at the beginning of b and returns its length. It accepts
// only one spelling of everything. net/http reads each request that it accepts in the
// same way (FuzzParse), and decides about all others.
func (r *plainRequest) parse(b []byte) (requestParseStatus, int) {
	end := bytes.Index(b, []byte("\r\n\r\n"))
	switch {
	case end < 0 && (len(b) >= maxHeaderBytes || !couldBePlainRequestPrefix(b)):
		return parseNotPlain, 0
	case end < 0:
		return parseIncomplete, 0
	case end > maxHeaderBytes:
		return parseNotPlain, 0
	}

	head := string(b[:end+2]) // one allocation for all strings of the request
	line, rest, _ := strings.Cut(head, "\r\n")
	method, line, _ := strings.Cut(line, " ")
	target, proto, _ := strings.Cut(line, " ")
	path, query, hasQuery := strings.Cut(target, "?")
	if hasQuery && (method != http.MethodPost || !isSingleUnescapedParam(query)) {
		return parseNotPlain, 0
	}
	if method != http.MethodPost && method != http.MethodGet || proto != "HTTP/1.1" || !isPathWithoutEscapes(path) {
		return parseNotPlain, 0
	}

	clear(r.Header)
	r.used = 0
	host, length := "", -1
	for rest != "" {
		var field string
		field, rest, _ = strings.Cut(rest, "\r\n")
		name, value, ok := strings.Cut(field, ":")
		value = strings.Trim(value, " \t")
		if !ok || !hasOnlyHeaderNameChars(name) || !isValidHeaderValue(value) || r.used == maxHeaders {
			return parseNotPlain, 0
		}

		name = textproto.CanonicalMIMEHeaderKey(name)
		switch name {
		case "Host":
			if host != "" || !hasOnlyHostChars(value) {
				return parseNotPlain, 0
			}
			host = value
			continue
		case "Content-Length":
			if length = parseContentLength(value, length); length < 0 {
				return parseNotPlain, 0
			}
		case "Connection":
			if !strings.EqualFold(value, "keep-alive") {
				return parseNotPlain, 0
			}
		case "Transfer-Encoding", "Te", "Trailer", "Upgrade", "Expect", "Pragma":
			return parseNotPlain, 0
		}
		r.addHeader(name, value)
	}

	if host == "" || length > 0 && method == http.MethodGet {
		return parseNotPlain, 0
	}
	n := end + 4
	if length > 0 && len(b)-n < length {
		return parseIncomplete, 0
	}

	r.Method, r.Host, r.RequestURI = method, host, target
	r.url = url.URL{Path: path, RawQuery: query}
	r.URL, r.ContentLength, r.Body = &r.url, 0, http.NoBody
	// A handler may have set them for the previous request.
	r.Form, r.PostForm, r.MultipartForm, r.Trailer, r.Pattern = nil, nil, nil, nil, ""
	if length > 0 {
		r.body.Reset(b[n : n+length])
		r.ContentLength, r.Body = int64(length), &r.body
		n += length
	}
	return parsePlain, n
}

var _ io.ReadCloser = (*bodyReader)(nil)

// addHeader adds a header. The slices of all headers share one array.
func (r *plainRequest) addHeader(name, value string) {
	r.values[r.used] = value
	if list, ok := r.Header[name]; ok {
		r.Header[name] = append(list, value) // copies, because the slice has no spare capacity
	} else {
		r.Header[name] = r.values[r.used : r.used+1 : r.used+1]
	}
	r.used++
}

// couldBePlainRequestPrefix reports whether b can be the beginning of a plain request. If not, net/http
// gets it at once.
func couldBePlainRequestPrefix(b []byte) bool {
	if end := bytes.IndexByte(b, '\n'); end == 0 || end > 0 && b[end-1] != '\r' {
		return false
	}
	for _, begin := range [...]string{"POST /", "GET /"} {
		if n := min(len(b), len(begin)); string(b[:n]) == begin[:n] {
			return true
		}
	}
	return false
}

// parseContentLength parses a Content-Length. before is the value of an earlier one, or -1. It
// returns -1 if the value is not plain or too large.
func parseContentLength(s string, before int) int {
	if before >= 0 || s == "" || len(s) > 6 {
		return -1
	}
	n := 0
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			return -1
		}
		n = n*10 + int(c-'0')
	}
	if n > maxBodyBytes {
		return -1
	}
	return n
}

// charClass is the set of the parts of a request in which a character is allowed.
type charClass byte

const (
	inPath charClass = 1 << iota
	inHost
	inName
)

var charClasses = func() (t [256]charClass) {
	for c := range 256 {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-':
			t[c] = inPath | inHost | inName
		case c == '.' || c == ':':
			t[c] = inPath | inHost
		case c == '_':
			t[c] = inPath | inName
		case c == '/' || c == '~':
			t[c] = inPath
		}
	}
	return t
}()

func hasOnlyCharsOfClass(s string, in charClass) bool {
	for i := range len(s) {
		if charClasses[s[i]]&in == 0 {
			return false
		}
	}
	return s != ""
}

// isPathWithoutEscapes reports whether a path is the same before and after decoding.
func isPathWithoutEscapes(s string) bool {
	return hasOnlyCharsOfClass(s, inPath) && s[0] == '/' && !strings.HasPrefix(s, "//")
}

// isSingleUnescapedParam reports whether a query is one parameter that needs no decoding.
func isSingleUnescapedParam(s string) bool {
	name, value, _ := strings.Cut(s, "=")
	return hasOnlyHeaderNameChars(name) && hasOnlyHeaderNameChars(value)
}

func hasOnlyHostChars(s string) bool { return hasOnlyCharsOfClass(s, inHost) }

func hasOnlyHeaderNameChars(s string) bool { return hasOnlyCharsOfClass(s, inName) }

// isValidHeaderValue reports whether a header value has only visible ASCII, spaces and tabs.
func isValidHeaderValue(s string) bool {
	for i := range len(s) {
		if (s[i] < ' ' || s[i] > '~') && s[i] != '\t' {
			return false
		}
	}
	return true
}
