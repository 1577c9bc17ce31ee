package recording

import (
	"bytes"
	"encoding/base64"
	"encoding/json/v2"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/onced/onced/idem"
)

// readStoredBody reads a body in both ways.
func readStoredBody(t *testing.T, body storedBody) []byte {
	t.Helper()
	var written bytes.Buffer
	n, err := body.WriteTo(&written)
	read, _ := io.ReadAll(body.newReader())
	if err != nil || n != body.length || !bytes.Equal(read, written.Bytes()) {
		t.Fatalf("a body of %d bytes wrote %d (%v), and its reader gave %d", body.length, n, err, len(read))
	}
	return read
}

// encodeStoredResponseWithLibrary defines the stored format by the JSON library and by Redact.
func encodeStoredResponseWithLibrary(status int, headers [][2]string, body []byte, limit int64) (v []byte, hasBody bool) {
	survives := func(rec storedResponseJSON) bool {
		b, err := json.Marshal(rec)
		_, found, refused := idem.Redact(b)
		return err == nil && refused == nil && len(found) == 0
	}
	spaced := func(b []byte) string {
		return string(bytes.Join(slices.Collect(slices.Chunk(base64.StdEncoding.AppendEncode(nil, b), 12)), []byte(" ")))
	}

	head := storedResponseJSON{Status: status, Headers: headers}
	if !survives(head) {
		head.Headers = nil
		for _, h := range headers {
			head.HeadersBase64 = append(head.HeadersBase64, spaced([]byte(h[0]+": "+h[1])))
		}
	}
	whole := head
	if whole.Body = new(string(body)); !survives(whole) {
		if whole.Body, whole.BodyBase64 = nil, new(base64.StdEncoding.EncodeToString(body)); !survives(whole) {
			whole.BodyBase64 = new(spaced(body))
		}
	}
	for i, rec := range []storedResponseJSON{whole, head, {Status: status, Headers: [][2]string{}}} {
		if v, _ = json.Marshal(rec); int64(len(v)) <= limit {
			return v, i == 0
		}
	}
	return v, false
}

func assertStoredAndReadBack(t *testing.T, value string, body []byte) {
	t.Helper()
	for _, headers := range [][][2]string{nil, {}, {{"A", value}}, {{"A", ""}, {"B", value}}} {
		whole, _ := encodeStoredResponseWithLibrary(201, headers, body, 1<<30)
		head, _ := encodeStoredResponseWithLibrary(201, headers, body, int64(len(whole)-1))
		for _, limit := range []int{len(whole), len(whole) - 1, len(head), len(head) - 1} {
			got, hasBody := Encode(201, headers, body, true, int64(limit))
			if want, wantsBody := encodeStoredResponseWithLibrary(201, headers, body, int64(limit)); !bytes.Equal(got, want) || hasBody != wantsBody {
				t.Fatalf("with a limit of %d: stored %.200s, want %.200s", limit, got, want)
			}
		}

		resp, err := decodeStoredResponse(whole)
		if err != nil || !bytes.Equal(readStoredBody(t, resp.body), body) || !slices.Equal(resp.Headers, headers) {
			t.Fatalf("%.200s is not read back as it was sent (%v)", whole, err)
		}
		if isSpaced := !isStoredAsText(body) && idem.RedactsString(base64.StdEncoding.AppendEncode(nil, body)); !isSpaced && resp.body.decode == nil {
			t.Errorf("the body of %.200s was copied", whole)
		}
	}
}

func FuzzStoredResponseFormat(f *testing.F) {
	secretInBase64, _ := base64.StdEncoding.DecodeString("////AKIAABCDEFGHIJKLMNOP")
	for _, s := range append([]string{"key\nAKIAABCDEFGHIJKLMNOP", string(secretInBase64)}, jsonEdgeCaseStrings...) {
		f.Add(s, []byte(s))
		f.Add("a", []byte(s+s))
	}
	f.Fuzz(assertStoredAndReadBack)
}

// Escapes, characters and groups of base64 lie across the ends of pieces.
func TestAStoredBodyIsReadBackAcrossPieces(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	letters := []rune("a\"\\\n\x01é😀")
	for size := len(copyBuffer{}) - 4; size <= len(copyBuffer{})+2; size++ {
		var text []byte
		for len(text) < size {
			text = utf8.AppendRune(text, letters[random.IntN(len(letters))])
		}
		assertStoredAndReadBack(t, "a", text)
		assertStoredAndReadBack(t, "a", append(text[:size-1], 0xff))
	}

	paddedPiece := strings.Repeat("A", len(copyBuffer{})/3*4-1) + "="
	if _, err := decodeStoredResponse([]byte(`{"status":200,"bodyBase64":"` + paddedPiece + `AAAA"}`)); err == nil {
		t.Error("base64 that goes on after its padding was accepted")
	}
}
