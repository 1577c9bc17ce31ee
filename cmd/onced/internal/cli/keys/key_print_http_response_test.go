package keys

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// recordedMiddlewareResponse returns a response as the middleware of Python and TypeScript records it.
func recordedMiddlewareResponse(status int, header, body string) string {
	grouped := func(text string) string {
		return regexp.MustCompile(`.{12}`).ReplaceAllString(base64.StdEncoding.EncodeToString([]byte(text)), "$0 ")
	}
	return fmt.Sprintf(`{"status":%d,"headersBase64":[%q],"bodyBase64":%q}`, status, grouped(header), grouped(body))
}

func gzipText(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write([]byte(text))
	w.Close()
	return b.String()
}

func TestRecordedResponsesAreShownAsText(t *testing.T) {
	t.Parallel()
	huge := gzipText(strings.Repeat("a", maxGunzippedBytes+1))
	for response, want := range map[string]string{
		recordedMiddlewareResponse(201, "Content-Type: application/json", `{"charge":"ch_81","to":"Zoë"}`): `response	HTTP 201|  headers	Content-Type: application/json|  body	{"charge":"ch_81","to":"Zoë"}`,
		recordedMiddlewareResponse(402, "Name: Zo\xeb", "declined\r\nstatus\tcommitted\n"):                 "response\tHTTP 402|  headers\tName: Zoë|  body\tdeclined|\tstatus    committed",
		recordedMiddlewareResponse(200, "content-encoding: gzip", gzipText("receipt")):                     "response\tHTTP 200|  headers\tcontent-encoding: gzip|  body\treceipt",
		recordedMiddlewareResponse(204, "A: b", ""):                                                        "response\tHTTP 204|  headers\tA: b",
		`{"status":201,"headers":[["Location","/orders/7"]],"body":"paid"}`:                                "response\tHTTP 201|  headers\tLocation: /orders/7|  body\tpaid",
		`{"status":201,"headers":[]}`:                                                                      "response\tHTTP 201|  body\t(not recorded)",
	} {
		if got := strings.Join(recordedHTTPResponseLines([]byte(response)), "|"); got != want {
			t.Errorf("%s is shown as\n%q, want\n%q", response, got, want)
		}
	}

	for _, body := range []string{"\x89PNG", "a\x00b", huge, gzipText("receipt")[:12]} {
		got := recordedHTTPResponseLines([]byte(recordedMiddlewareResponse(200, "Content-Encoding: gzip", body)))
		if want := fmt.Sprintf("(%d bytes that are not text", len(body)); len(got) != 3 || !strings.Contains(got[2], want) {
			t.Errorf("a binary body is shown as %.200q, want %s", got, want)
		}
	}

	for _, own := range []string{
		``, `null`, `"text"`, `{"status":200}`, `{"status":200,"body":"a program's result"}`, `{"status":7,"headers":[]}`,
		`{"status":200,"headers":[],"order":7}`, `{"status":200,"headers":{"A":"b"}}`,
		`{"status":200,"bodyBase64":"?"}`, `{"status":200,"headersBase64":["?"]}`,
	} {
		if got := recordedHTTPResponseLines([]byte(own)); got != nil {
			t.Errorf("%s is taken for a guard's response: %q", own, got)
		}
	}
}

// No response can add a line that looks like a field of the record.
func FuzzRecordedResponse(f *testing.F) {
	f.Add(recordedMiddlewareResponse(201, "A: b\nstatus\tfailed", "x\n\ny\t"))
	f.Add(`{"status":201,"headers":[["a","b"]],"body":"\n"}`)
	f.Fuzz(func(t *testing.T, response string) {
		for i, line := range recordedHTTPResponseLines([]byte(response)) {
			if strings.Count(line, "\t") != 1 || strings.Contains(line, "\n") || i > 0 && line[0] != ' ' && line[0] != '\t' {
				t.Errorf("line of a recorded response = %q, want one tab, no line break, and later lines indented",
					line)
			}
		}
	})
}
