package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"testing"

	"github.com/gorilla/mux"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The middleware has the type of gorilla/mux's, and the route variables are available.
func TestMiddleware_WorksWithGorillaMux(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{})
	runs := 0
	router := mux.NewRouter()
	router.Use(gw.guard.Middleware)
	router.HandleFunc("/orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		runs++
		b, err := io.ReadAll(r.Body)
		if err != nil || string(b) != `{"a":1}` || r.ContentLength != 7 {
			t.Errorf("the handler read the body %q with Content-Length %d (%v), want the 7 bytes that were sent",
				b, r.ContentLength, err)
		}
		fmt.Fprintf(w, "<p>order %s, run %d", mux.Vars(r)["id"], runs)
	})
	gw.startServerAndClient(router)
	first := gw.assertStatusAndCode(gw.post("/orders/7", "order-0001", `{"a":1}`), 200, "")
	again := gw.assertStatusAndCode(gw.post("/orders/7", "order-0001", `{"a":1}`), 200, "")
	gw.assertReplayed(first, again)
	if first.header.Get("Content-Type") != "text/html; charset=utf-8" || again.header.Get("Content-Type") != first.header.Get("Content-Type") {
		t.Errorf("headers of the first response %v and of the replay %v, want the detected type text/html in both",
			first.header, again.header)
	}
}

// After a panic the key is uncertain, and the panic reaches the server. The same holds
// for a handler that calls runtime.Goexit.
func TestMiddleware_PanicMakesTheKeyUncertain(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "half")
		switch r.URL.Path {
		case "/abort":
			panic(http.ErrAbortHandler)
		case "/goexit":
			runtime.Goexit()
		}
		panic("boom")
	}, gateway.Rule{})
	gw.server.Config.ErrorLog = nil
	for i, path := range []string{"/abort", "/goexit", "/abort"} {
		key := fmt.Sprintf("order-%04d", i)
		if resp := gw.post(path, key, ""); resp.err == nil {
			t.Errorf("%s: the caller got %d %q, want a broken connection", path, resp.status, resp.body)
		}
		gw.assertStatusAndCode(gw.post(path, key, ""), 409, "idempotency_uncertain")
	}
}

// Handlers that write nothing, write the status twice, or write less than their
// Content-Length.
func TestMiddleware_HandlesEmptyRepeatedAndShortWrites(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/silent":
		case "/twice":
			w.WriteHeader(201)
			w.WriteHeader(500)
		case "/short":
			w.Header().Set("Content-Length", "10")
			fmt.Fprint(w, "123")
		case "/hints":
			w.Header().Set("Link", "</a>")
			w.WriteHeader(103)
			w.WriteHeader(202)
		}
	}, gateway.Rule{})
	gw.assertStatusAndCode(gw.post("/silent", "order-0001", ""), 200, "")
	gw.assertStatusAndCode(gw.post("/silent", "order-0001", ""), 200, "")
	gw.assertStatusAndCode(gw.post("/twice", "order-0002", ""), 201, "")
	gw.assertStatusAndCode(gw.post("/twice", "order-0002", ""), 201, "")
	gw.assertStatusAndCode(gw.post("/short", "order-0003", ""), 502, "idempotency_uncertain")
	gw.assertKeyStatus(t, "order-0003", "uncertain")
	gw.assertStatusAndCode(gw.post("/hints", "order-0004", ""), 202, "")
	gw.assertKeyStatus(t, "order-0004", "committed")
}

// Nothing is executed for a caller that disconnected while it was waiting.
func TestMiddleware_RunsNothingForADisconnectedWaiter(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}, 2), make(chan struct{})
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		nodetest.Receive(t, release)
		writeOwnStatus(w, 429) // releases the key, so that a waiting request could run
	}, gateway.Rule{OnDuplicate: gateway.Wait})
	first := make(chan testResponse)
	go func() { first <- gw.post("/", "order-0001", "") }()
	nodetest.Receive(t, arrived)
	ctx, cancel := context.WithCancel(t.Context())
	req, _ := http.NewRequestWithContext(ctx, "POST", gw.server.URL+"/", nil)
	req.Header.Set("Idempotency-Key", "order-0001")
	second := make(chan testResponse)
	go func() { second <- gw.doRequest(req) }()
	// The second index shows that the duplicate has reached the cluster and waits.
	waitUntil(t, "the duplicate waits", func() bool { return gw.appliedIndex() >= 2 })
	cancel()
	nodetest.Receive(t, second)
	nodetest.Receive(t, gw.events) // the guard has noticed
	close(release)
	gw.assertStatusAndCode(nodetest.Receive(t, first), 429, "")
	// If the disconnected caller's claim was granted after all, it is released.
	waitUntil(t, "the key is free", func() bool { return gw.post("/", "order-0001", "").status == 429 })
	if n := len(arrived); n > 1 {
		t.Errorf("%d further runs, want at most 1: the handler ran for a caller that had disconnected", n)
	}
}

// The context of a run has the values of the request's context, but does not end with
// it.
func TestMiddleware_ContextKeepsValuesButNotTheDeadline(t *testing.T) {
	t.Parallel()
	type name struct{}
	gw := newTestGateway(t, gateway.Rule{})
	h := gw.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, has := r.Context().Deadline(); has || r.Context().Value(name{}) != "v" || r.Context().Err() != nil {
			t.Errorf("the handler's context has deadline %v, value %v and error %v; want false, v and nil",
				has, r.Context().Value(name{}), r.Context().Err())
		}
		w.WriteHeader(201)
	}))
	gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), name{}, "v"), nodetest.WaitLimit)
		defer cancel()
		h.ServeHTTP(w, r.WithContext(ctx))
	}))
	gw.assertStatusAndCode(gw.post("/", "order-0001", ""), 201, "")
}
