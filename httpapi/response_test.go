package httpapi

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// headerSelectingServer are header lines that decide which server responds.
var headerSelectingServer = map[string]string{"plainhttp": "", "net/http": "Te: x\r\n"}

// sendBatchWithoutReading sends a batch without reading its response.
func (ts *testServer) sendBatchWithoutReading(header, body string) net.Conn {
	ts.t.Helper()
	c, err := net.Dial("tcp", ts.addr)
	if err != nil {
		ts.t.Fatal(err)
	}
	ts.t.Cleanup(func() { _ = c.Close() })
	_, err = fmt.Fprintf(c, "POST /v1/namespaces/large/batch HTTP/1.1\r\nHost: x\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n%s\r\n%s", len(body), header, body)
	if err != nil {
		ts.t.Fatal(err)
	}
	return c
}

// prepareLargeReplayBatch returns a batch that replays a response of 200 KB 900 times, 180 MB in
// all, and then claims a new key and settles it.
func (ts *testServer) prepareLargeReplayBatch() string {
	ts.t.Helper()
	ts.putNamespace("large", `{"maxResponseBytes":262144}`)
	resp := ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0001"}`).wantStatus(201)
	ts.request("POST", "/v1/namespaces/large/commit", `{"key":"large-key-0001","token":"`+resp.stringAt("token")+`","response":"`+strings.Repeat("x", 200_000)+`"}`).wantStatus(200)
	return `{"operations":[` + strings.Repeat(`{"op":"reserve","key":"large-key-0001"},`, 900) + `{"op":"reserve","key":"large-key-%04d"}]}`
}

// 55 KB of duplicates once caused a response of 60 MB. Responses beyond 16 MiB are left out, but
// never a status or a token.
func TestBatchResponseIsBounded(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	body := ts.prepareLargeReplayBatch()
	for name, header := range headerSelectingServer {
		c := ts.sendBatchWithoutReading(header, fmt.Sprintf(body, len(name)))
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		raw, err := io.ReadAll(res.Body)
		if err != nil || len(raw) > 16<<20 || len(raw) < 11<<20 {
			t.Fatalf("%s: reading the batch's response = %d bytes, %v, want 11 to 16 MiB", name, len(raw), err)
		}

		var a struct {
			Results []struct {
				Status int
				Body   idem.Answer
			}
		}
		if err := json.Unmarshal(raw, &a); err != nil || len(a.Results) != 901 {
			t.Fatalf("%s: decoding the batch's response = %d results, %v, want 901", name, len(a.Results), err)
		}

		whole := 0
		for i, r := range a.Results[:900] {
			if r.Status != 200 || r.Body.Outcome != "replayed" || (len(r.Body.Record.Response) == 200_002) == r.Body.Record.ResponseLeftOut {
				t.Fatalf("%s: result %d = %d %s with %d bytes, want a replay that is whole or marked as left out", name, i, r.Status, r.Body.Outcome, len(r.Body.Record.Response))
			}
			if !r.Body.Record.ResponseLeftOut {
				whole++
			}
		}
		if whole != maxBatchResponseBytes/200_002 {
			t.Errorf("%s: the batch has %d whole responses, want %d", name, whole, maxBatchResponseBytes/200_002)
		}
		if last := a.Results[900]; last.Status != 201 || last.Body.Token == "" {
			t.Errorf("%s: reserve after 900 large replays = %+v, want 201 with a token", name, last)
		}
	}

	resp := ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0001"}`).wantStatus(200)
	if !strings.Contains(resp.raw, "xxxx") {
		t.Error("the large response is left out of a single replay too")
	}
}

// Callers that do not read cannot fill a node's memory: while too much is unwritten, large
// responses are refused and small ones are not, and slow readers are disconnected.
func TestCallersThatDoNotRead(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	body := ts.prepareLargeReplayBatch()
	for i := 0; ts.srv.responseBudget.availableBytes("large") > 0; i++ {
		if i == 40 {
			t.Fatal("40 callers that do not read have not used up the response budget")
		}
		before := ts.srv.responseBudget.usedBytes()
		ts.sendBatchWithoutReading("", fmt.Sprintf(body, 100+i))
		waitFor(t, "the unread response to count against the budget", func() bool { return ts.srv.responseBudget.usedBytes() != before })
	}
	if n := ts.srv.responseBudget.usedBytes(); n > maxUnsentResponseBytes+4<<20 {
		t.Errorf("unsent responses hold %d bytes, want at most %d", n, maxUnsentResponseBytes+4<<20)
	}
	ts.request("POST", "/v1/namespaces/large/batch", `{"operations":[{"op":"reserve","key":"large-key-0900"}]}`).wantProblem(503, idem.CodeOverloaded).wantDetail("slow clients")
	ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0001"}`).wantProblem(503, idem.CodeOverloaded).wantDetail("slow clients")
	ts.request("GET", "/v1/namespaces/large/records/large-key-0001", "").wantProblem(503, idem.CodeOverloaded).wantDetail("slow clients")
	ts.request("GET", "/v1/namespaces/large/records/large-key-0900", "").wantProblem(404, idem.CodeNotFound)
	ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0900"}`).wantStatus(201)
	ts.postOp("batch", `{"operations":[{"op":"reserve","key":"other-key-0001"}]}`).wantStatus(200) // in another namespace
}

// A caller that does not read a large response is disconnected, and its bytes no longer count.
func TestCallersThatDoNotReadAreCutOff(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	body := ts.prepareLargeReplayBatch() // has a large response too, which must not be cut off
	ts.srv.partTimeout = 10 * time.Millisecond
	for name, header := range headerSelectingServer {
		c := ts.sendBatchWithoutReading(header, fmt.Sprintf(body, 2))
		// On a busy machine the time can be over before the first byte is written.
		if _, err := c.Read(make([]byte, 1)); err != nil && !errors.Is(err, io.EOF) {
			t.Fatalf("%s: reading the first byte: error = %v, want nil or EOF", name, err)
		}
		waitFor(t, "the unread response to release its memory", func() bool { return ts.srv.responseBudget.usedBytes() == 0 })
		if n, err := io.Copy(io.Discard, c); err == nil && n > 12<<20 {
			t.Errorf("%s: a caller that stopped reading still got %d bytes, want it disconnected", name, n)
		}
	}
}

// A page of records contains only what there is memory for, and its bytes are counted before it is
// encoded. Before that, 1,500 listings at once increased a node's memory from 0.1 to 1.6 GB.
func TestPagesReserveTheirMemoryFirst(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, key := range []string{"page-key-0001", "page-key-0002", "page-key-0003"} {
		ts.request("POST", "/v1/namespaces/default/reserve", `{"key":"`+key+`"}`).wantStatus(201)
	}
	const all = maxUnsentResponseBytes - approxRecordBytes
	for taken, want := range map[int]int{all: 1, all - approxRecordBytes: 2, all - 2*approxRecordBytes: 3, 0: 3} {
		got := ts.srv.responseBudget.acquireUpTo("default", taken)
		page := ts.request("GET", "/v1/namespaces/default/records", "").wantStatus(200)
		if n := strings.Count(page.raw, `"key":`); n != want || strings.Contains(page.raw, "nextCursor") != (want < 3) {
			t.Errorf("with %d bytes of the budget taken, the page has %d records, want %d, and a cursor if under 3: %s", taken, n, want, page.raw)
		}
		ts.srv.responseBudget.release("default", got)
		waitFor(t, "the page to release its memory", func() bool { return ts.srv.responseBudget.usedBytes() == 0 })
	}
}

// storedResponseJSON returns the stored response in an HTTP response as it was sent.
func storedResponseJSON(t *testing.T, resp *testResponse) string {
	t.Helper()
	_, rest, ok := strings.Cut(resp.raw, `"response":`)
	if !ok {
		t.Fatalf("%s = %s, want a stored response in it", resp.request, resp.raw)
	}
	end := strings.LastIndex(rest, `,"attempt"`)
	if i := strings.LastIndex(rest[:end], `,"attemptId"`); i >= 0 {
		end = i
	}
	return rest[:end]
}

// A replay has the response as it was sent, except for white space between tokens:
// digits, member order and escapes are unchanged (B49).
func TestB49_ResponseIsKeptAsSent(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i, c := range []struct{ sent, kept string }{
		{`{"b":1.50,"a":1e2,"big":9007199254740993,"tiny":-0.0}`, ""},
		{`{"s":"\u0041\/\u00e9é<>&\ud83d\ude00\u2028","t":" spaced  text "}`, ""},
		{" {\n \"a\" : [ 1 , 2 ,{ } ] }\t", `{"a":[1,2,{}]}`},
		{`null`, ""},
		{`false`, ""},
		{`0`, ""},
		{`""`, ""},
		{`{}`, ""},
		{`[]`, ""},
		{`1e400`, ""},
		{`9007199254740993.0`, ""},
		{`12345678901234567890123456789012345678901234567890`, ""},
	} {
		if c.kept == "" {
			c.kept = c.sent
		}

		key := "kept-key-000" + string(rune('a'+i))
		token := ts.reserveKey(key, attemptA)
		commit := `{"key":"` + key + `","token":"` + token + `","response":` + c.sent + `}`
		if got := storedResponseJSON(t, ts.postOp("commit", commit).wantStatus(200)); got != c.kept {
			t.Errorf("commit of the response %s returns %s, want %s", c.sent, got, c.kept)
		}
		ts.postOp("commit", commit).wantStatus(200)
		if got := storedResponseJSON(t, ts.postOp("reserve", `{"key":"`+key+`"}`).wantStatus(200)); got != c.kept {
			t.Errorf("the response %s is replayed as %s, want %s", c.sent, got, c.kept)
		}
		if got := storedResponseJSON(t, ts.request("GET", "/v1/namespaces/default/records/"+key, "").wantStatus(200)); got != c.kept {
			t.Errorf("the response %s is read as %s, want %s", c.sent, got, c.kept)
		}
	}

	// No response, null and {} are three different outcomes.
	token := ts.reserveKey("kept-key-0100", attemptA)
	head := `{"key":"kept-key-0100","token":"` + token + `"`
	resp := ts.postOp("commit", head+`}`).wantStatus(200)
	if strings.Contains(resp.raw, `"response"`) {
		t.Errorf("commit without a response = %s, want no member \"response\"", resp.raw)
	}
	ts.postOp("commit", head+`}`).wantStatus(200)
	ts.postOp("commit", head+`,"response":null}`).wantProblem(409, idem.CodeAlreadySettled)
	ts.postOp("commit", head+`,"response":{}}`).wantProblem(409, idem.CodeAlreadySettled)
}

// The same outcome written differently is the same; any other is not.
func TestSameOutcome(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("same-key-0001", attemptA)
	head := `{"key":"same-key-0001","token":"` + token + `"`
	ts.postOp("fail", head+`,"errorCode":"x","response":{"a":1,"b":2}}`).wantStatus(200)
	ts.postOp("fail", head+`,"errorCode":"x","response":{ "b":2.0, "a":1e0 }}`).wantStatus(200)
	ts.postOp("fail", head+`,"errorCode":"y","response":{"a":1,"b":2}}`).wantProblem(409, idem.CodeAlreadySettled)
	ts.postOp("fail", head+`,"errorCode":"x","response":{"a":1,"b":3}}`).wantProblem(409, idem.CodeAlreadySettled)
	ts.postOp("commit", head+`,"response":{"a":1,"b":2}}`).wantProblem(409, idem.CodeAlreadySettled)
	// The digests must stay the same in all versions, and with them these kinds.
	want, _ := idem.OutcomeDigest("failed", "x", jsontext.Value(`{"a":1,"b":2}`), true)
	wantCommitted, _ := idem.OutcomeDigest("committed", "", jsontext.Value(`{"a":1,"b":2}`), true)
	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	if d := ts.node.decided; d[1].OutcomeDigest != want || d[len(d)-1].OutcomeDigest != wantCommitted {
		t.Error("the outcome digests of fail and commit do not use the kinds \"failed\" and \"committed\"")
	}
}

// Secrets are removed from the response before the command is created, so neither the
// node nor the log sees them.
func TestRedaction(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("open", `{"redact":false}`)
	const response = `{"id":"r-1","Api-Key":{"deep":["s3cr3t-a"]},"note":"token AKIAIOSFODNN7EXAMPLE here","n":1.50}`
	for _, ns := range []string{"default", "open"} {
		path := "/v1/namespaces/" + ns + "/"
		for _, op := range []string{"commit", "fail", "resolve"} {
			key := op + "-key-0001"
			token := ts.request("POST", path+"reserve", `{"key":"`+key+`","attemptId":"`+attemptA+`","lease":"1ms"}`).wantStatus(201).stringAt("token")
			more := map[string]string{"commit": "", "fail": `,"errorCode":"x"`, "resolve": `,"verdict":"failed","errorCode":"x","reason":"r","actor":"a"`}[op]
			ts.node.advanceClock(2e6)
			body := `{"key":"` + key + `","token":"` + token + `","response":` + response + more + `}`

			first := ts.request("POST", path+op, body).wantStatus(200)
			again := ts.request("POST", path+op, body).wantStatus(200)
			replay := ts.request("POST", path+"reserve", `{"key":"`+key+`"}`).wantStatus(200)
			for _, resp := range []*testResponse{first, again, replay} {
				secret := strings.Contains(resp.raw, "s3cr3t") || strings.Contains(resp.raw, "AKIA")
				if secret != (ns == "open") {
					t.Errorf("namespace %s, %s: secret shown = %v, want it shown only where redact is off: %s", ns, op, secret, resp.raw)
				}
				pointers, _ := resp.valueAt("record", "redacted").([]any)
				if ns == "default" && (len(pointers) != 2 || pointers[0] != "/Api-Key" || pointers[1] != "/note" || !strings.Contains(resp.raw, `"n":1.50`)) {
					t.Errorf("%s: redacted = %v in %s, want /Api-Key and /note, and the rest as sent", op, pointers, resp.raw)
				}
			}

			if resp := ts.request("POST", path+"batch", `{"operations":[{"op":"`+op+`",`+body[1:]+`]}`).wantStatus(200); ns == "default" && strings.Contains(resp.raw, "s3cr3t") {
				t.Errorf("a batch shows the secret: %s", resp.raw)
			}
		}
	}

	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	for _, c := range ts.node.decided {
		if c.Namespace == "default" && strings.Contains(c.String(), "s3cr3t") {
			t.Errorf("a command carries the secret: %v", c)
		}
	}
}

// A response that is too large does not block the settlement. Its digest still
// distinguishes it from other outcomes.
func TestLargeResponses(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for name, size := range map[string]int{"over-max-0001": 64<<10 + 1, "over-any-0001": 256<<10 + 1} {
		token := ts.reserveKey(name, attemptA)
		body := func(c string) string {
			return `{"key":"` + name + `","token":"` + token + `","response":"` + strings.Repeat(c, size-2) + `"}`
		}
		for range 2 {
			resp := ts.postOp("commit", body("x")).wantStatus(200)
			if resp.valueAt("record", "responseOmitted") != true || resp.valueAt("record", "response") != nil {
				t.Errorf("commit of %s with too large a response = %.300s, want responseOmitted and no response", name, resp.raw)
			}
		}
		ts.postOp("commit", body("y")).wantProblem(409, idem.CodeAlreadySettled)
		resp := ts.postOp("reserve", `{"key":"`+name+`"}`).wantStatus(200)
		if resp.valueAt("record", "responseOmitted") != true {
			t.Errorf("replay of too large a response = %s, want responseOmitted", resp.raw)
		}
	}

	ts.node.mu.Lock()
	for _, c := range ts.node.decided {
		if len(c.Response) > 256<<10 {
			t.Errorf("a command carries %d bytes of response, want at most 256 KiB", len(c.Response))
		}
	}
	ts.node.mu.Unlock()

	// A holder whose response is too large to send says so. That is not the same as
	// having no response.
	token := ts.reserveKey("not-sent-0001", attemptA)
	omitted := `{"key":"not-sent-0001","token":"` + token + `","responseOmitted":true`
	ts.postOp("commit", omitted+`,"response":1}`).wantProblem(400, idem.CodeInvalidRequest)
	for range 2 {
		if resp := ts.postOp("commit", omitted+`}`).wantStatus(200); resp.valueAt("record", "responseOmitted") != true {
			t.Errorf("commit with responseOmitted = %s, want responseOmitted in the record", resp.raw)
		}
	}
	ts.postOp("commit", `{"key":"not-sent-0001","token":"`+token+`"}`).wantProblem(409, idem.CodeAlreadySettled)

	// Exactly the limit fits, counted without white space between tokens.
	token = ts.reserveKey("just-fits-0001", attemptA)
	resp := ts.postOp("commit", `{"key":"just-fits-0001","token":"`+token+`","response": [  "`+strings.Repeat("x", 64<<10-4)+`"  ] }`).wantStatus(200)
	if resp.valueAt("record", "responseOmitted") != nil {
		t.Error("a response of exactly maxResponseBytes was left out")
	}
}

// B51: all 256 byte values are returned as they were sent, both in base64, as gateways
// send bodies, and as characters of a string, escaped or not.
func TestB51_AnyBytesComeBack(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	all := make([]byte, 256)
	var escaped, plain strings.Builder
	for i := range all {
		all[i] = byte(i)
		fmt.Fprintf(&escaped, `\u%04x`, i)
		if i >= ' ' && i != '"' && i != '\\' {
			plain.WriteRune(rune(i))
		}
	}

	for i, response := range []string{
		`{"body":"` + base64.StdEncoding.EncodeToString(all) + `"}`, `"` + escaped.String() + `"`, `"` + plain.String() + `"`,
		`""`, `"\u0000"`,
	} {
		key := fmt.Sprintf("binary-%04d", i)
		token := ts.reserveKey(key, attemptA)
		want := `"response":` + response
		for _, resp := range []*testResponse{
			ts.postOp("commit", `{"key":"`+key+`","token":"`+token+`","response":`+response+`}`).wantStatus(200),
			ts.postOp("reserve", `{"key":"`+key+`"}`).wantStatus(200),
			ts.request("GET", "/v1/namespaces/default/records/"+key, "").wantStatus(200),
		} {
			if !strings.Contains(resp.raw, want) {
				t.Errorf("%s = %s, want it to contain %s", resp.request, resp.raw, want)
			}
		}
	}
}
