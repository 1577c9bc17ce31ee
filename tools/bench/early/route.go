package early

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/distance"
)

// Each proxy has both paths.
const waitingPath, earlyPath = "/waits", "/early"

const (
	maxIdleConnections = 256
	// checkedReplays is how many of a turn's last requests are repeated after it.
	checkedReplays = 3
)

// service runs in this process, so that a caller knows how long the work of its request took.
type service struct {
	work sync.Map // a key to the function of its request, until that has run
}

// ServeHTTP returns the request's body. It refuses a key that has run before.
func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	work, isFirst := s.work.LoadAndDelete(r.Header.Get("Idempotency-Key"))
	if !isFirst {
		http.Error(w, "the request has run twice", http.StatusInternalServerError)
		return
	}
	body, _ := io.ReadAll(r.Body)
	work.(func())()
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body)
}

// route is one path of a proxy, with its callers and their figures.
type route struct {
	system  string
	isEarly bool
	url     string
	service *service
	callers http.RoundTripper

	turns          [][]time.Duration // the latencies of each round
	earlyResponses int64
}

// playTurn sends the load, and checks that the last requests are replayed. It returns the latencies and
// the number of early responses.
func (r *route) playTurn(ctx context.Context, seed uint64, perSecond float64, length time.Duration) ([]time.Duration, int64, error) {
	var sent, early atomic.Int64
	prefix := rand.Text()
	keyOf := func(n int64) string { return fmt.Sprintf("%s-%013d", prefix, n) }

	latencies, err := distance.PlayLoad(ctx, func(ctx context.Context, work func()) error {
		key := keyOf(sent.Add(1))
		r.service.work.Store(key, work)
		header, err := r.post(ctx, key, false)
		if header.Get("Onced-Outcome") == "recording" {
			early.Add(1)
		}
		return err
	}, seed, perSecond, length)

	for n := sent.Load(); err == nil && n > max(0, sent.Load()-checkedReplays); n-- {
		err = localcluster.Await[*localcluster.Process](ctx, 5*time.Second, func() error {
			_, err := r.post(ctx, keyOf(n), true)
			return err
		})
	}
	return latencies, early.Load(), err
}

// post sends the request with a key. A wrong response is an error.
func (r *route) post(ctx context.Context, key string, wantsReplay bool) (http.Header, error) {
	body := strconv.Quote("receipt of " + key)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.GetBody = nil // or net/http may send a request with this header again
	req.Header = http.Header{"Idempotency-Key": {key}, "Content-Type": {"application/json"}}
	res, err := r.callers.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()

	got, err := io.ReadAll(res.Body)
	if isReplay := res.Header.Get("Idempotent-Replayed") == "true"; err == nil && (string(got) != body || isReplay != wantsReplay) {
		err = fmt.Errorf("wrong response: %s %q, replayed: %t", res.Status, got, isReplay)
	}
	return res.Header, err
}
