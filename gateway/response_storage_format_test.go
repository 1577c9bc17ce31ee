package gateway_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func allByteValues() []byte {
	b := make([]byte, 256)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}

func gzipText(text string) []byte {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = z.Write([]byte(text))
	z.Close()
	return b.Bytes()
}

// B49, B51: a replay is the first response, byte for byte, with its headers.
func TestB49_B51_ReplayIsExact(t *testing.T) {
	t.Parallel()
	type answer struct {
		status int
		header http.Header
		body   []byte
	}
	jwt := "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2ln"
	keyIn64, err := base64.StdEncoding.DecodeString("AKIAABCDEFGHIJKLMNOP") // looks like a secret only in base64
	if err != nil {
		t.Fatal(err)
	}
	answers := map[string]answer{
		"/bytes":    {200, http.Header{"Content-Type": {"application/octet-stream"}}, allByteValues()},
		"/gzip":     {200, http.Header{"Content-Type": {"text/plain"}, "Content-Encoding": {"gzip"}}, gzipText("filled")},
		"/empty":    {204, http.Header{"X-Fill": {"1"}}, nil},
		"/nothing":  {201, http.Header{"Location": {"/orders/1"}}, nil},
		"/values":   {200, http.Header{"Vary": {"Accept", "Origin"}, "Link": {"</a>; rel=x", "</b>, </c>"}, "X-Empty": {""}}, []byte("v")},
		"/json":     {201, http.Header{"Content-Type": {"application/json"}}, []byte("{\"n\":9007199254740993,\"s\":\"\\u00e9\\/\", \"t\" : 1.50}\n")},
		"/utf8":     {200, http.Header{"Content-Type": {"text/plain; charset=utf-8"}}, []byte("é\u2028\u0000\x7f\"\\ \ufffd")},
		"/untyped":  {200, http.Header{"X-Fill": {"1"}}, []byte("<html>no type")},
		"/latin1":   {200, http.Header{"X-Name": {"caf\xe9"}, "Content-Type": {"text/plain"}}, []byte("caf\xe9")},
		"/secret":   {200, http.Header{"Content-Type": {"application/json"}}, []byte(`{"password":"p","key":"AKIAABCDEFGHIJKLMNOP"}`)},
		"/key64":    {200, http.Header{"Content-Type": {"application/octet-stream"}}, keyIn64},
		"/jwt":      {200, http.Header{"X-Session": {jwt}, "Content-Type": {"text/plain"}}, []byte("token " + jwt)},
		"/see":      {303, http.Header{"Location": {"https://example.org/?token=" + jwt}}, nil},
		"/notfound": {404, http.Header{"Content-Type": {"text/html"}}, []byte("<h1>no</h1>")},
		"/big":      {200, http.Header{"Content-Type": {"text/plain"}}, bytes.Repeat([]byte("x"), 60_000)},
	}

	var runs atomic.Int32
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		runs.Add(1)
		a := answers[r.URL.Path]
		for name, v := range a.header {
			w.Header()[name] = v
		}
		if a.header["Content-Type"] == nil {
			w.Header()["Content-Type"] = nil
		}
		w.Header().Add("Set-Cookie", "session=1")
		w.Header().Set("Server", "exchange")
		w.Header().Set("Www-Authenticate", "Basic")
		w.Header().Set("Keep-Alive", "timeout=5")
		w.WriteHeader(a.status)
		_, _ = w.Write(a.body)
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{}) // the namespace redacts by default, but must not change the recording

	for path, a := range answers {
		key := "key-" + strings.ReplaceAll(path, "/", "0000")
		first := gw.assertStatusAndCode(gw.post(path, key, ""), a.status, "")
		if !bytes.Equal(first.body, a.body) || first.header.Get("Set-Cookie") == "" ||
			first.header.Get("Server") != "exchange" {
			t.Errorf("%s: first response = %v %.100q, want the service's whole body, Set-Cookie and Server",
				path, first.header, first.body)
		}

		for range 2 {
			again := gw.post(path, key, "", "Accept-Encoding", "gzip")
			gw.assertReplayed(first, again)
			for name, v := range a.header {
				if !slices.Equal(again.header[name], v) {
					t.Errorf("%s: replayed header %s = %q, want %q", path, name, again.header[name], v)
				}
			}
			for _, name := range []string{"Set-Cookie", "Server", "Www-Authenticate", "Keep-Alive", "Onced-Response-Omitted"} {
				if again.header.Get(name) != "" {
					t.Errorf("%s: the replay has the header %s, want it absent", path, name)
				}
			}
			if _, typed := a.header["Content-Type"]; !typed && again.header.Get("Content-Type") != "" {
				t.Errorf("%s: the replay has Content-Type %q, although the service sent none",
					path, again.header.Get("Content-Type"))
			}
		}

		rec := gw.getRecord(t, key)
		if len(rec.Redacted) != 0 || rec.ResponseOmitted {
			t.Errorf("%s: stored response = %s, redacted %v; want it neither redacted nor omitted",
				path, rec.Response, rec.Redacted)
		}
	}

	if int(runs.Load()) != len(answers) {
		t.Errorf("the service ran %d times, want %d: once for each key", runs.Load(), len(answers))
	}
}

// A body that is larger than the namespace allows is left out. The status and the
// headers are replayed if the rule asks for that, and the first caller gets the whole body.
func TestReplay_LargeBodyIsOmitted(t *testing.T) {
	t.Parallel()
	body := bytes.Repeat([]byte("0123456789abcdef"), 1<<16) // 1 MiB
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "/orders/1")
		if r.URL.Path == "/length" {
			w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		}
		w.WriteHeader(201)
		_, _ = w.Write(body)
	}))
	defer upstream.Close()

	for name, rule := range map[string]gateway.Rule{
		"large":       {OnOmitted: gateway.ReplayOmitted},
		"status only": {StatusOnly: true},
		"capped":      {OnOmitted: gateway.ReplayOmitted, MaxBody: 100},
	} {
		gw := startProxy(t, upstream.URL, rule)
		for _, path := range []string{"/length", "/chunked"} {
			key := "order" + strings.ReplaceAll(path, "/", "-")
			first := gw.assertStatusAndCode(gw.post(path, key, ""), 201, "")
			if !bytes.Equal(first.body, body) {
				t.Errorf("%s: the first caller got %d bytes, want the service's %d unchanged",
					name, len(first.body), len(body))
			}
			again := gw.assertStatusAndCode(gw.post(path, key, ""), 201, "")
			if len(again.body) != 0 || again.header.Get("Onced-Response-Omitted") != "true" ||
				again.header.Get("Location") != "/orders/1" || again.header.Get("Idempotent-Replayed") != "true" {
				t.Errorf("%s: the retry got %v and %d bytes, want a replay with Location, Onced-Response-Omitted and no body",
					name, again.header, len(again.body))
			}
		}
	}
}

// The end of a response that is passed on waits until the outcome is recorded, so a
// caller that has all of it can rely on it.
func TestReplay_ResponseEndsOnlyAfterItIsRecorded(t *testing.T) {
	t.Parallel()
	body := bytes.Repeat([]byte("x"), 1<<20)
	for _, length := range []bool{true, false} {
		upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if length {
				w.Header().Set("Content-Length", fmt.Sprint(len(body)))
			}
			_, _ = w.Write(body)
		}))
		defer upstream.Close()
		gw := startProxy(t, upstream.URL, gateway.Rule{})

		whole := make(chan struct{})
		early := false
		gw.withLock(func() {
			gw.onSettle = func() error { // time in which the caller could get the end too early
				gw.onSettle = nil
				timer := time.NewTimer(200 * time.Millisecond)
				defer timer.Stop()
				select {
				case <-whole:
					early = true
				case <-timer.C:
				}
				return nil
			}
		})

		if resp := gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 200, ""); !bytes.Equal(resp.body, body) {
			t.Errorf("the caller got %d bytes, want the service's %d unchanged", len(resp.body), len(body))
		}
		close(whole)
		gw.assertKeyStatus(t, "order-0001", "committed")
		if gw.withLock(func() {}); early {
			t.Errorf("with Content-Length %t: the caller had the whole response before it was recorded", length)
		}
	}
}

// The limit applies to the JSON that is stored, in every namespace.
func TestReplay_OmitsABodyOverTheNamespacesLimit(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Content-Type"] = []string{"text/plain"}
		_, _ = w.Write(bytes.Repeat([]byte("\x01"), 200)) // six characters of JSON each
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{Namespace: "small", OnOmitted: gateway.ReplayOmitted})
	for limit, omitted := range map[int]bool{1000: true, 1400: false} {
		gw.setPolicy(t, "small", fmt.Sprintf(`{"maxResponseBytes":%d}`, limit))
		if err := gw.guard.Check(t.Context()); err != nil {
			t.Fatal(err)
		}
		key := fmt.Sprintf("order-%04d", limit)
		gw.assertStatusAndCode(gw.post("/x", key, ""), 200, "")
		again := gw.assertStatusAndCode(gw.post("/x", key, ""), 200, "")
		if (again.header.Get("Onced-Response-Omitted") == "true") != omitted {
			t.Errorf("maxResponseBytes %d: replayed headers = %v, want the body omitted: %t",
				limit, again.header, omitted)
		}
	}
	// If the limit was lowered without the gateway noticing, nothing can be replayed,
	// and the response says so.
	gw.setPolicy(t, "small", `{"maxResponseBytes":10}`)
	gw.assertStatusAndCode(gw.post("/x", "order-0000", ""), 200, "")
	gw.assertStatusAndCode(gw.post("/x", "order-0000", ""), 409, "idempotency_duplicate")
}

func TestReplay_HasOnlyTheHeadersThatTheRuleLists(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["X-A"], w.Header()["X-B"] = []string{"1", "2"}, []string{"3"}
		w.Header().Set("Connection", "X-Hop")
		w.Header().Set("X-Hop", "1")
		fmt.Fprint(w, "ok")
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{Headers: []string{"x-a", "X-Hop"}})
	gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 200, "")
	resp := gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 200, "")
	if !slices.Equal(resp.header["X-A"], []string{"1", "2"}) || resp.header["X-B"] != nil || resp.header["X-Hop"] != nil {
		t.Errorf("replayed headers = %v, want both lines of X-A, and neither the unlisted X-B nor the hop-by-hop X-Hop",
			resp.header)
	}
}

// Server-sent events are passed on while they are written, and replayed completely if
// they fit.
func TestReplay_ServerSentEventsAreStreamedThenReplayed(t *testing.T) {
	t.Parallel()
	next := make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for i := range 3 {
			fmt.Fprintf(w, "data: %d\n\n", i)
			w.(http.Flusher).Flush()
			nodetest.Receive(t, next)
		}
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})

	req, _ := http.NewRequest("POST", gw.server.URL+"/x", nil)
	req.Header.Set("Idempotency-Key", "order-0001")
	res, err := gw.httpClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()

	r := bufio.NewReader(res.Body)
	for i := range 3 {
		line, err := r.ReadString('\n') // before the upstream continues
		if err != nil || line != fmt.Sprintf("data: %d\n", i) {
			t.Fatalf("line of the event stream = %q (%v), want data: %d", line, err, i)
		}
		_, _ = r.ReadString('\n')
		gw.assertKeyStatus(t, "order-0001", "pending")
		next <- struct{}{}
	}

	if rest, err := io.ReadAll(r); err != nil || len(rest) != 0 {
		t.Errorf("after the last event the stream has %q (%v), want its end", rest, err)
	}
	gw.assertKeyStatus(t, "order-0001", "committed") // the end was sent after the outcome was recorded

	again := gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 200, "")
	if string(again.body) != "data: 0\n\ndata: 1\n\ndata: 2\n\n" ||
		again.header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("replay = %v %q, want all three events as text/event-stream", again.header, again.body)
	}
}

// If a response breaks off after its beginning was passed on, the caller notices.
func TestReplay_TruncatedStreamMakesTheKeyUncertain(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/x-ndjson")
		fmt.Fprint(w, "part")
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})
	if resp := gw.post("/x", "order-0001", ""); resp.err == nil {
		t.Errorf("a truncated stream reached the caller as a complete response: %d %q", resp.status, resp.body)
	}
	gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 409, "idempotency_uncertain")
}

// Trailers reach the first caller.
func TestReplay_TrailersReachTheFirstCaller(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", "X-Sum")
		fmt.Fprint(w, "body")
		w.Header().Set("X-Sum", "4")
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})
	req, _ := http.NewRequest("POST", gw.server.URL+"/x", nil)
	req.Header.Set("Idempotency-Key", "order-0001")
	res, err := gw.httpClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	b, _ := io.ReadAll(res.Body)
	res.Body.Close()
	if string(b) != "body" || res.Trailer.Get("X-Sum") != "4" {
		t.Errorf("first response = %q with the trailers %v, want the body and X-Sum: 4", b, res.Trailer)
	}
	if resp := gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 200, ""); string(resp.body) != "body" {
		t.Errorf("replay of a response with trailers = %q, want its body", resp.body)
	}
}

// The response that a person gives when resolving a key is replayed as a response.
func TestReplay_ReturnsTheResponseGivenByAnOperator(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})
	for i, c := range []struct {
		verdict, response string
		status            int
		body, kind        string
	}{
		{"committed", `{"id":"ch_1"}`, 200, `{"id":"ch_1"}`, "application/json"},
		{"committed", `{"status":"paid"}`, 200, `{"status":"paid"}`, "application/json"},
		{"committed", `{"status":200,"amount":5}`, 200, `{"status":200,"amount":5}`, "application/json"},
		{"committed", `{"status":201,"body":{"id":"ch_1"},"headers":{"location":"/charges/1"}}`, 201, `{"id":"ch_1"}`, "application/json"},
		{"committed", `{"status":201,"headers":[["Content-Type","text/plain"]],"body":"done"}`, 201, `done`, "text/plain"},
		{"committed", `[1,2]`, 200, `[1,2]`, "application/json"},
		{"committed", `"done"`, 200, `done`, ""},
		{"failed", `{"message":"declined"}`, 422, `{"message":"declined"}`, "application/json"},
	} {
		key := fmt.Sprintf("order-%04d", i)
		gw.assertStatusAndCode(gw.post("/x", key, "{}"), 502, "idempotency_uncertain")

		req := client.ResolveRequest{
			Key: key, Token: gw.fencingToken(key), Verdict: c.verdict, Response: jsontext.Value(c.response), Reason: "looked", Actor: "alice",
		}
		if c.verdict == "failed" {
			req.ErrorCode = "declined"
		}
		if _, err := gw.newClient(t).Resolve(t.Context(), req); err != nil {
			t.Fatalf("resolving with the response %s: %v", c.response, err)
		}

		resp := gw.assertStatusAndCode(gw.post("/x", key, "{}"), c.status, "")
		if string(resp.body) != c.body || resp.header.Get("Content-Type") != c.kind ||
			resp.header.Get("Idempotent-Replayed") != "true" || resp.header.Get("Onced-Response-Omitted") != "" {
			t.Errorf("resolved with %s: the retry got %v %s, want a replay of %s with Content-Type %q",
				c.response, resp.header, resp.body, c.body, c.kind)
		}
		if strings.Contains(c.response, "location") && resp.header.Get("Location") != "/charges/1" {
			t.Errorf("resolved with %s: replayed headers = %v, want Location: /charges/1", c.response, resp.header)
		}
	}
}
