package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/gateway"
)

// Buffers and goroutines pass from caller to caller. Each caller gets only its own bytes:
// in a held response, a streamed one, an unguarded one and a replay.
func TestBufferReuse_EachCallerGetsOnlyItsOwnBytes(t *testing.T) {
	t.Parallel()
	gw := startProxy(t, startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("X-Of", r.Header.Get("X-Of"))
		if len(body)%2 == 0 {
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		}
		_, _ = w.Write(body)
	}), gateway.Rule{KeyOptional: true})
	var callers sync.WaitGroup
	for _, letter := range strings.Split("bcdfhijk", "") {
		callers.Go(func() {
			for round := range 2 {
				for _, size := range []int{50_000, 2, 40_001, 0, 200_000, 301} {
					key, body := fmt.Sprintf("order-%s-%d", letter, size), strings.Repeat(letter, size)
					if round == 1 && size > 64<<10 {
						key = "" // it was too large to be kept
					}
					if resp := gw.post("/x", key, body, "X-Of", letter); resp.err != nil || string(resp.body) != body || resp.header.Get("X-Of") != letter {
						t.Errorf("caller %s, round %d: got %d bytes, want its own %d and its X-Of (%v); others' bytes: %.80q",
							letter, round, len(resp.body), size, resp.err, strings.ReplaceAll(string(resp.body), letter, ""))
					}
				}
			}
		})
	}
	callers.Wait()
}

// responseWriterWithHook takes the bytes of each write only after beforeWrite has returned.
type responseWriterWithHook struct {
	*httptest.ResponseRecorder
	beforeWrite func()
}

func (w responseWriterWithHook) Write(b []byte) (int, error) {
	w.beforeWrite()
	return w.ResponseRecorder.Write(b)
}

// Another caller is served in the middle of each write, of a buffered and of a streamed response.
func TestBufferReuse_DoesNotCorruptASlowCallersResponse(t *testing.T) {
	t.Parallel()
	gw := startProxy(t, startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		_, _ = w.Write(body)
	}), gateway.Rule{KeyOptional: true})
	for _, size := range []int{100, 100, 100_000} {
		body := strings.Repeat("m", size)
		w := responseWriterWithHook{httptest.NewRecorder(), func() { gw.post("/x", "", "of another caller") }}
		r := httptest.NewRequest("POST", "/x", strings.NewReader(body))
		r.Header.Set("Idempotency-Key", fmt.Sprint("order-", size))
		if gw.server.Config.Handler.ServeHTTP(w, r); w.Body.String() != body {
			t.Errorf("the slow caller got %d bytes, want its own %d; others' bytes: %.80q",
				w.Body.Len(), size, strings.ReplaceAll(w.Body.String(), "m", ""))
		}
	}
}
