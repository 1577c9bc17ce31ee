package gateway

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func FuzzBodyKey(f *testing.F) {
	for i, body := range []string{`[{"a":{"key":"order-0001"}}]`, "a[key]=order-0001&payload=[{}]", "--b\r\n\r\nx\r\n--b--", "\x1f\x8b\x08"} {
		f.Add([]byte(body), uint8(i))
	}
	rule, _ := Rule{Keys: []KeySource{{FromBody, "/a/key"}, {FromFingerprint, "trade"}}, MaxRequestBody: 1 << 16}.validateAndSetDefaults()
	f.Fuzz(func(t *testing.T, body []byte, kind uint8) {
		q := httptest.NewRequest("POST", "/", nil)
		q.Header.Set("Content-Type", []string{"text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=b"}[kind%3])
		q.Header.Set("Content-Encoding", []string{"", "", "", "gzip", "deflate"}[kind%5])
		id, e := rule.extractKey(&bufferedRequest{r: q, body: body})
		if named := id.key != "" || id.fingerprint != nil; e == nil && !named || id.absent && id.key != "" {
			t.Errorf("extractKey = %+v, %v; want a key, a fingerprint or an error, and no key that is marked absent",
				id, e)
		}
	})
}

func FuzzSegmentMatches(f *testing.F) {
	for _, seed := range [][2]string{{"/:capture", "7:capture"}, {"a/a", "aa"}, {"/./", "a.b.c"}, {"//", "a"}, {"v/-/.x", "V1-.x"}} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, want, got string) {
		if strings.ContainsFunc(want+got, func(r rune) bool { return r > '~' }) || len(want) > 100 {
			return
		}
		pattern := regexp.MustCompile("(?is)^" + strings.ReplaceAll(regexp.QuoteMeta(want), wildcard, ".+") + "$")
		if fits := segmentMatches(want, got); fits != pattern.MatchString(got) {
			t.Errorf("segmentMatches(%q, %q) = %v, but the equivalent regexp disagrees", want, got, fits)
		}
	})
}

func encodeRPCFrame(flags byte, text string) string {
	return string([]byte{flags, 0, 0, 0, byte(len(text))}) + text
}

func factsFromRPCResponse(p rpcProtocol, body string) attemptFacts {
	response := &capturedResponse{status: 200, sent: http.Header{}, maxBody: 1000}
	response.appendBody([]byte(body))
	return p.gatherResponseFacts(response, nil)
}

func FuzzRPCFrames(f *testing.F) {
	f.Add(encodeRPCFrame(0, "a")+encodeRPCFrame(0x80, "grpc-status: 3"), uint8(0))
	f.Add(encodeRPCFrame(2, `{"error":{"code":"aborted"}}`), uint8(2))
	f.Fuzz(func(t *testing.T, body string, kind uint8) {
		p := grpcWeb + rpcProtocol(kind%3)
		if p == grpcWebText {
			factsFromRPCResponse(p, body)
		} else if got := factsFromRPCResponse(p, encodeRPCFrame(0, "message")+body); !got.inconclusive && got.status != 200 {
			t.Errorf("an RPC error after a message gives the facts %+v, want them inconclusive", got)
		}
	})
}

func TestRPC_StatusInTheBody(t *testing.T) {
	message := encodeRPCFrame(0, "receipt")
	for _, c := range []struct {
		protocol rpcProtocol
		body     string
		want     Action
	}{
		{grpcWeb, message + encodeRPCFrame(0x80, "a: b\r\nGrpc-Status: 0\r\n"), Commit},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status:16\r\n"), Release},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 3"), Fail},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 8"), Uncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 17"), Uncertain},
		{grpcWeb, message + encodeRPCFrame(0x80, "grpc-status: 16"), Uncertain},
		{grpcWeb, message, Uncertain},
		{grpcWeb, "", Uncertain},
		{grpcWebText, "AAAAAAIIBw==gAAAAA9ncnBjLXN0YXR1czowDQo=", Commit},
		{connectStream, message + encodeRPCFrame(2, "{}"), Commit},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"unauthenticated"}}`), Release},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"ok"}}`), Uncertain},
	} {
		if got := new(Rule).decideSettlement(factsFromRPCResponse(c.protocol, c.body)).action; got != c.want {
			t.Errorf("action for the RPC response %q = %v, want %v", c.body, got, c.want)
		}
	}
}

func TestSignatureKeyIDs(t *testing.T) {
	for line, want := range map[string][]string{
		`sig1=("@method");created=1;keyid="north"`:                   {"north"},
		`b=();keyid="z", a=();keyid="y;\"x";alg="a", c=();keyid="z"`: {`y;\"x`, "z"},
		`sig1=();nonce=";keyid=\"south\"";keyid=north`:               {"north"},
		`keyId="draft",algorithm="rsa",signature="AA=="`:             {"draft"},
		`sig1=("keyid");xkeyid="a";keyid=""`:                         nil,
	} {
		if got := signatureKeyIDs(http.Header{"Signature-Input": {line}}); !slices.Equal(got, want) {
			t.Errorf("signatureKeyIDs(%s) = %q, want %q", line, got, want)
		}
	}
}

// readDeadlineWriter gives readRequestBody the deadlines of a connection.
type readDeadlineWriter struct {
	http.ResponseWriter
	conn net.Conn
}

func (w readDeadlineWriter) SetReadDeadline(t time.Time) error { return w.conn.SetReadDeadline(t) }

func TestUpload_Pace(t *testing.T) {
	for _, c := range []struct {
		parts, size int
		pause       time.Duration
		cutAfter    time.Duration // 0: it arrives
	}{
		{600, 1000, time.Second, 0},
		{10, 50_000, 29 * time.Second, 0},
		{10, 50_000, 31 * time.Second, 30 * time.Second},
		{600, 500, time.Second, 60 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			server, caller := net.Pipe()
			go func() {
				defer caller.Close()
				for range c.parts {
					if _, err := io.WriteString(caller, strings.Repeat("x", c.size)); err != nil {
						return
					}
					time.Sleep(c.pause)
				}
			}()

			began := time.Now()
			in, e := readRequestBody(readDeadlineWriter{conn: server}, httptest.NewRequest("POST", "/", server), 1<<20)
			if took := time.Since(began); c.cutAfter == 0 && (e != nil || len(in.body) != c.parts*c.size) ||
				c.cutAfter > 0 && (e == nil || e.Code != CodeRequestTimeout || !isRetryable(e) || (took-c.cutAfter).Abs() > time.Second) {
				t.Errorf("upload %+v: error %v after %s, want a retryable timeout at cutAfter, or the whole body if that is 0",
					c, e, took)
			}

			server.Close()
			time.Sleep(c.pause) // the caller notices
		})
	}
}
