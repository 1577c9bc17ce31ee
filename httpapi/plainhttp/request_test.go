package plainhttp

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

const postRequestPrefix = "POST /v1/ns/default/reserve HTTP/1.1\r\nHost: 127.0.0.1:4747\r\n"

// nonPlainRequests are left to net/http. They include the typical request smuggling
// attacks.
var nonPlainRequests = map[string]string{
	"two lengths":         postRequestPrefix + "Content-Length: 2\r\nContent-Length: 2\r\n\r\n{}",
	"length and chunks":   postRequestPrefix + "Content-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n{}",
	"chunks":              postRequestPrefix + "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
	"length with a sign":  postRequestPrefix + "Content-Length: +2\r\n\r\n{}",
	"length with a blank": postRequestPrefix + "Content-Length: 2 2\r\n\r\n{}",
	"empty length":        postRequestPrefix + "Content-Length:\r\n\r\n",
	"large body":          postRequestPrefix + "Content-Length: 999999\r\n\r\n",
	"blank before colon":  postRequestPrefix + "Content-Length : 2\r\n\r\n{}",
	"folded header":       postRequestPrefix + "A: b\r\n c\r\n\r\n",
	"bare line feed":      postRequestPrefix + "A: b\nContent-Length: 2\r\n\r\n{}",
	"bare line feeds":     "GET / HTTP/1.1\nHost: a\n\n", // parse does not wait for more
	"null in a value":     postRequestPrefix + "A: b\x00\r\n\r\n",
	"vertical tab":        postRequestPrefix + "Content-Length:\x0b2\r\n\r\n{}",
	"other bytes":         postRequestPrefix + "A: \xff\r\n\r\n",
	"no colon":            postRequestPrefix + "A\r\n\r\n",
	"no name":             postRequestPrefix + ": b\r\n\r\n",
	"expect":              postRequestPrefix + "Expect: 100-continue\r\nContent-Length: 2\r\n\r\n",
	"upgrade":             postRequestPrefix + "Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
	"close":               postRequestPrefix + "Connection: close\r\n\r\n",
	"pragma":              postRequestPrefix + "Pragma: no-cache\r\n\r\n",
	"no host":             "POST / HTTP/1.1\r\n\r\n",
	"two hosts":           postRequestPrefix + "Host: b\r\n\r\n",
	"empty host":          "GET / HTTP/1.1\r\nHost:\r\n\r\n",
	"odd host":            "GET / HTTP/1.1\r\nHost: a/b\r\n\r\n",
	"HTTP/1.0":            "GET / HTTP/1.0\r\nHost: a\r\n\r\n",
	"absolute target":     "GET http://a/ HTTP/1.1\r\nHost: a\r\n\r\n",
	"two slashes":         "GET //a HTTP/1.1\r\nHost: a\r\n\r\n",
	"query":               "GET /v1/keys?limit=2 HTTP/1.1\r\nHost: a\r\n\r\n",
	"escaped query":       "POST /a?b=%63 HTTP/1.1\r\nHost: a\r\n\r\n",
	"empty query":         "POST /a? HTTP/1.1\r\nHost: a\r\n\r\n",
	"escape":              "GET /%61 HTTP/1.1\r\nHost: a\r\n\r\n",
	"fragment":            "GET /a#b HTTP/1.1\r\nHost: a\r\n\r\n",
	"two blanks":          "GET  / HTTP/1.1\r\nHost: a\r\n\r\n",
	"HEAD":                "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n",
	"lower case":          "get / HTTP/1.1\r\nHost: a\r\n\r\n",
	"GET with a body":     "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}",
	"HTTP/2":              "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	"TLS":                 "\x16\x03\x01\x02\x00",
	"long head":           postRequestPrefix + "A: " + strings.Repeat("b", maxHeaderBytes) + "\r\n\r\n",
	"many headers":        postRequestPrefix + strings.Repeat("A: b\r\n", maxHeaders+1) + "\r\n",
}

var plainRequests = []string{
	"POST /batch?joined=replays-first HTTP/1.1\r\nHost: a\r\n\r\n",
	"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n",
	postRequestPrefix + "Content-Length: 0\r\n\r\n",
	postRequestPrefix + "\r\n",
	postRequestPrefix + "content-length: 2\r\nCONTENT-TYPE:application/json\r\nidempotency-key: \t a b \t\r\n\r\n{}",
	postRequestPrefix + "Connection: Keep-Alive\r\nContent-Length: 3\r\nX-A: 1\r\nX-A: 2\r\nX-B:\r\nx-a: 3\r\n\r\n{ }GET /next HTTP/1.1\r\n",
}

func newEmptyPlainRequest() *plainRequest {
	return &plainRequest{Request: http.Request{Header: http.Header{}}}
}

func TestParseLeavesUnusualRequestsToNetHTTP(t *testing.T) {
	t.Parallel()
	for name, b := range nonPlainRequests {
		if status, _ := newEmptyPlainRequest().parse([]byte(b)); status != parseNotPlain {
			t.Errorf("%s: parse = %v, want parseNotPlain, which leaves the request to net/http", name, status)
		}
	}
	for _, b := range plainRequests {
		r := newEmptyPlainRequest()
		status, n := r.parse([]byte(b))
		if status != parsePlain {
			t.Errorf("parse(%q) = %v, want parsePlain", b, status)
		}
		assertParsedLikeNetHTTP(t, r, n, []byte(b))
		for i := range n { // every prefix of the request needs more data
			if status, _ := newEmptyPlainRequest().parse([]byte(b[:i])); status != parseIncomplete {
				t.Errorf("parse(%q cut off at %d) = %v, want parseIncomplete", b, i, status)
			}
		}
	}
}

// assertParsedLikeNetHTTP compares a request that was parsed from the first n bytes of b with
// what net/http reads from b.
func assertParsedLikeNetHTTP(t *testing.T, r *plainRequest, n int, b []byte) {
	t.Helper()
	in := bufio.NewReaderSize(bytes.NewReader(b), 1<<20)
	want, err := http.ReadRequest(in)
	if err != nil {
		t.Fatalf("%q is plain, and net/http says: %v", b, err)
	}
	body, err := io.ReadAll(want.Body)
	if err != nil {
		t.Fatalf("%q is plain, and net/http says: %v", b, err)
	}
	if rest, _ := io.ReadAll(in); len(b)-len(rest) != n {
		t.Fatalf("parse(%q) consumed %d bytes, want %d as net/http does", b, n, len(b)-len(rest))
	}
	mine, _ := io.ReadAll(r.Body)
	if r.Method != want.Method || r.RequestURI != want.RequestURI || r.Host != want.Host ||
		r.ContentLength != want.ContentLength ||
		!reflect.DeepEqual(r.URL, want.URL) || !reflect.DeepEqual(r.Header, want.Header) || !bytes.Equal(mine, body) ||
		want.Close || want.TransferEncoding != nil || want.Trailer != nil || want.Proto != "HTTP/1.1" {
		t.Fatalf("parse(%q) =\n%+v %q\nwant what net/http reads:\n%+v %q", b, r.Request, mine, want, body)
	}
}

// FuzzParse: net/http reads every plain request in the same way, to the byte. Nothing
// else reaches the handler.
func FuzzParse(f *testing.F) {
	for _, b := range plainRequests {
		f.Add([]byte(b))
	}
	for _, b := range nonPlainRequests {
		f.Add([]byte(b))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r := newEmptyPlainRequest()
		if _, n := r.parse([]byte(plainRequests[3])); n == 0 { // an earlier request leaves nothing behind
			t.Fatal("parse did not accept a plain request")
		}
		if status, n := r.parse(b); status == parsePlain {
			assertParsedLikeNetHTTP(t, r, n, b)
		}
	})
}
