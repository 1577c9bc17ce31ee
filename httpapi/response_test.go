package httpapi

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

// cutStoredResponseFromBody returns the stored response in an HTTP response as it was sent.
func cutStoredResponseFromBody(t *testing.T, resp *testResponse) string {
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
		if got := cutStoredResponseFromBody(t, ts.postOp("commit", commit).wantStatus(200)); got != c.kept {
			t.Errorf("commit of the response %s returns %s, want %s", c.sent, got, c.kept)
		}
		ts.postOp("commit", commit).wantStatus(200)
		if got := cutStoredResponseFromBody(t, ts.postOp("reserve", `{"key":"`+key+`"}`).wantStatus(200)); got != c.kept {
			t.Errorf("the response %s is replayed as %s, want %s", c.sent, got, c.kept)
		}
		if got := cutStoredResponseFromBody(t,
			ts.request("GET", "/v1/namespaces/default/records/"+key, "").wantStatus(200)); got != c.kept {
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

// B51: all 256 byte values are returned as they were sent, both in base64, as gateways
// send bodies, and as characters of a string, escaped or not.
func TestB51_AllByteValuesAreReplayedUnchanged(t *testing.T) {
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
