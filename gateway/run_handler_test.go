package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The first caller and a retry get what they would get without the guard.
func TestMiddleware_KeepsTheHeadersOfOuterHandlers(t *testing.T) {
	t.Parallel()
	outer := func(next http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			for _, name := range []string{"Set-Cookie", "Vary", "Cache-Control", "X-Request", "X-Removed", "Access-Control-Allow-Origin"} {
				w.Header().Set(name, r.Header.Get("Try"))
			}
			next.ServeHTTP(w, r)
		}
	}
	pay := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Add("Set-Cookie", "cart")
		h.Add("Vary", "Accept")
		h.Set("Cache-Control", "private")
		h.Set("Access-Control-Allow-Origin", "own")
		h.Del("X-Removed")
		if r.URL.Path == "/short" {
			h.Set("Content-Length", "99")
		}
		w.WriteHeader(201)
		fmt.Fprint(w, "<ht")
		fmt.Fprint(w, "ml>", h.Get("X-Request"))
	})

	gw, bare := newTestGateway(t, gateway.Rule{}), newTestGateway(t, gateway.Rule{})
	gw.startServerAndClient(outer(gw.guard.Middleware(pay)))
	bare.startServerAndClient(outer(pay))
	show := func(resp testResponse) string {
		for _, name := range []string{"Date", "Idempotent-Replayed", "Onced-Outcome", "X-Correlation-Id"} {
			resp.header.Del(name)
		}
		return fmt.Sprint(resp.status, resp.header, string(resp.body))
	}

	if got, want := show(gw.post("/", "order-0001", "", "Try", "1")), show(bare.post("/", "", "", "Try", "1")); got != want {
		t.Errorf("first response = %s, want the same as without the guard:\n%s", got, want)
	}

	want := "201 map[Access-Control-Allow-Origin:[2] Cache-Control:[private] Content-Length:[7] " +
		"Content-Type:[text/html; charset=utf-8] Set-Cookie:[2] Vary:[2 Accept] X-Removed:[2] X-Request:[2]]<html>1"
	if got := show(gw.post("/", "order-0001", "", "Try", "2")); got != want {
		t.Errorf("replay = %s, want the retry's own outer headers:\n%s", got, want)
	}

	for _, key := range []string{"order-0001", "order-0002"} {
		if resp := gw.post("/short", key, "", "Try", "3"); resp.code == "" || resp.header.Get("X-Request") != "3" {
			t.Errorf("response = %d %v, want a refusal with the outer handler's X-Request: 3", resp.status, resp.header)
		}
	}
}

func TestMiddleware_CommitsAFullResponseWhileHandlerRuns(t *testing.T) {
	t.Parallel()
	answered, after := make(chan struct{}), make(chan error, 1)
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		rc := http.NewResponseController(w)
		w.Header().Set("Content-Length", "4")
		w.Header().Set(http.TrailerPrefix+"X-Unsent", "1")
		fmt.Fprint(w, "paid")
		err := errors.Join(rc.SetWriteDeadline(time.Now().Add(time.Hour)), rc.Flush())
		w.Header().Set("X-Late", "1")
		select {
		case <-answered:
		case <-t.Context().Done():
		}
		after <- errors.Join(err, r.Context().Err())
		panic(http.ErrAbortHandler)
	}, gateway.Rule{})
	gw.httpClient.Timeout = nodetest.WaitLimit
	first := gw.assertStatusAndCode(gw.post("/", "order-0001", ""), 200, "")
	gw.assertKeyStatus(t, "order-0001", "committed")
	if recorded := string(gw.getRecord(t, "order-0001").Response); strings.Contains(recorded, "X-Unsent") {
		t.Errorf("recorded response = %s, want no trailer from a handler that may still change it", recorded)
	}
	close(answered)
	if err := nodetest.Receive(t, after); err != nil {
		t.Error(err)
	}
	nodetest.Receive(t, gw.events)
	gw.assertReplayed(first, gw.post("/", "order-0001", ""))
}

// postAndRecover calls h as a server does, and returns the value that it panics with.
func postAndRecover(h http.Handler, key string) (panicValue any) {
	defer func() { panicValue = recover() }()
	r := httptest.NewRequest("POST", "/pay", nil)
	r.Header.Set("Idempotency-Key", key)
	h.ServeHTTP(httptest.NewRecorder(), r)
	return nil
}

// A handler that has begun its response has started, whatever its panic says.
func TestMiddleware_PanicAfterTheStatusIsPassedOnAndReleasesNothing(t *testing.T) {
	t.Parallel()
	gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t)
	for key, c := range map[string]struct {
		flushes    bool
		panicValue any
		want       string
	}{
		"flushed-and-returned": {true, nil, "committed"},
		"flushed-and-panicked": {true, client.NotStarted(io.EOF), "committed"},
		"begun-and-panicked":   {false, client.NotStarted(io.EOF), "uncertain"},
	} {
		h := gw.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(204)
			if c.flushes {
				w.(http.Flusher).Flush()
			}
			if c.panicValue != nil {
				panic(c.panicValue)
			}
		}))

		if got := postAndRecover(h, key); got != c.panicValue {
			t.Errorf("%s: the server recovered %v, want %v", key, got, c.panicValue)
		}
		gw.assertKeyStatus(t, key, c.want)
	}
}

func TestProxy_PanicMakesTheKeyUncertain(t *testing.T) {
	t.Parallel()
	gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t)
	proxy := gw.guard.ProxyToHandler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "half")
		panic(http.ErrAbortHandler)
	}))

	if got := postAndRecover(proxy, "order-0001"); got != http.ErrAbortHandler {
		t.Errorf("the server recovered %v, want %v", got, http.ErrAbortHandler)
	}
	gw.assertKeyStatus(t, "order-0001", "uncertain")
}

func TestMiddleware_AttemptEndsWhenItsHandlerReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var kept context.Context
		var afterResponse bool
		g := newGuardWithBlockingCluster(t, gateway.Rule{Path: "/pay", RedriveFor: time.Hour}, false, func(w http.ResponseWriter, r *http.Request) {
			kept = r.Context()
			w.Header().Set("Content-Length", "2")
			io.WriteString(w, "ok")
			http.NewResponseController(w).Flush()
			time.Sleep(time.Minute) // of the bubble's clock: the key is committed by then
			_, afterResponse = gateway.AttemptOf(kept)
		}, func(*http.Request) bool { return false })
		g.startPost("order-0001", "{}")
		g.callers.Wait()

		a, afterReturn := gateway.AttemptOf(kept)
		if _, err := a.EffectIDWith(""); !afterResponse || afterReturn || !errors.Is(err, client.ErrNoEffectID) {
			t.Errorf("AttemptOf: %t after the response, %t after the return, then %v; want true, false and no effect id",
				afterResponse, afterReturn, err)
		}
	})
}

func TestMiddleware_ContextEndsWhenTheClaimIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var attempt client.Attempt
		var cause error
		g := newGuardWithBlockingCluster(t, gateway.Rule{}, false, func(_ http.ResponseWriter, r *http.Request) {
			attempt, _ = gateway.AttemptOf(r.Context())
			select {
			case <-r.Context().Done():
			case <-time.After(time.Hour):
			}
			cause = context.Cause(r.Context())
		}, func(*http.Request) bool { return false })
		g.startPost("order-0001", "{}")

		if _, err := g.Client().Release(t.Context(), client.ReleaseRequest{Key: attempt.Key, Token: attempt.Token}); err != nil {
			t.Fatal("releasing the running attempt:", err)
		}
		g.callers.Wait()

		if !errors.Is(cause, client.ErrLeaseLost) {
			t.Errorf("cause of the handler's context = %v, want %v", cause, client.ErrLeaseLost)
		}
	})
}

func TestFlushedResponseOfAFinishedHandlerWaitsForItsCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var shop countingService
		g := newGuardWithBlockingCluster(t, gateway.Rule{}, false, shop.echoBody,
			func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/commit") })

		w := g.startPost("order-0001", "paid")
		time.Sleep(time.Second)
		synctest.Wait()
		if w.Body.Len() > 0 {
			t.Errorf("response before the commit = %q, want nothing", w.Body)
		}

		close(g.resume)
		g.callers.Wait()
		if w.Body.String() != "paid" {
			t.Errorf("response after the commit = %q, want paid", w.Body)
		}
	})
}

// An outer handler that repeats the request must find the caller's key in it, and not the effect id.
func TestHandlerGetsABufferedCopyOfTheRequest(t *testing.T) {
	t.Parallel()
	gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t, gateway.Rule{Path: "/pay", RedriveFor: time.Hour})
	show := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s, length %d, encoding %v, expect %v", body, r.ContentLength, r.TransferEncoding, r.Header["Expect"])
	}
	showAndEdit := func(w http.ResponseWriter, r *http.Request) {
		show(w, r)
		r.Header["Authorization"][0] = "redacted"
	}

	for key, h := range map[string]http.Handler{
		"to-the-middleware": gw.guard.Middleware(http.HandlerFunc(showAndEdit)),
		"to-the-proxy":      gw.guard.ProxyToHandler(http.HandlerFunc(show)),
	} {
		sent := http.Header{"Idempotency-Key": {key}, "Authorization": {"Bearer alice"}, "Expect": {"100-continue"}}
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/pay", strings.NewReader("order"))
		r.Header, r.ContentLength, r.TransferEncoding = sent.Clone(), -1, []string{"chunked"}
		h.ServeHTTP(w, r)

		if got, want := w.Body.String(), "order, length 5, encoding [], expect []"; got != want {
			t.Errorf("%s: the handler got %q, want %q", key, got, want)
		}
		if fmt.Sprint(r.Header) != fmt.Sprint(sent) {
			t.Errorf("%s: the caller's headers after the run = %v, want %v", key, r.Header, sent)
		}
	}
}

func TestMiddleware_InvalidActionLeavesTheKeyUncertain(t *testing.T) {
	t.Parallel()
	for _, action := range []gateway.Action{0, gateway.Uncertain + 1} {
		gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
			gateway.SetAction(r.Context(), action)
			writeOwnStatus(w, 429)
		}, gateway.Rule{})

		resp := gw.assertStatusAndCode(gw.post("/pay", "order-0001", ""), 429, "")
		if got := resp.header.Get("Onced-Outcome"); got != "uncertain" {
			t.Errorf("%v: Onced-Outcome = %q, want uncertain", action, got)
		}
		gw.assertKeyStatus(t, "order-0001", "uncertain")
	}
}

func TestMiddleware_SetActionOrPanicValueDecidesTheOutcome(t *testing.T) {
	t.Parallel()
	nested := startCluster(t).newClient(t)
	for name, c := range map[string]struct {
		status string
		do     func(context.Context)
	}{
		"release":     {"released", func(ctx context.Context) { gateway.SetAction(ctx, gateway.Release) }},
		"fail":        {"failed", func(ctx context.Context) { gateway.SetAction(ctx, gateway.Fail) }},
		"then-panic":  {"uncertain", func(ctx context.Context) { gateway.SetAction(ctx, gateway.Release); panic("broke") }},
		"not-started": {"released", func(context.Context) { panic(client.NotStarted(io.EOF)) }},
		"failed":      {"failed", func(context.Context) { panic(client.Failed("declined", io.EOF)) }},
		"nested": {"uncertain", func(ctx context.Context) {
			_, err := client.Do(ctx, nested, client.Call{Key: "nested-1"},
				func(context.Context, client.Attempt) (int, error) { return 0, client.NotStarted(io.EOF) })
			panic(err)
		}},
	} {
		gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t)
		h := gw.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if a, ok := gateway.AttemptOf(r.Context()); !ok || a.Key != "order-"+name || a.Token == "" {
				t.Errorf("AttemptOf = %+v, want the request's key and a fencing token", a)
			}
			c.do(r.Context())
			w.WriteHeader(500)
		}))
		gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer func() {
				if recover() != nil {
					w.WriteHeader(500)
				}
			}()
			h.ServeHTTP(w, r)
		}))

		gw.assertStatusAndCode(gw.post("/", "order-"+name, ""), 500, "")
		gw.assertKeyStatus(t, "order-"+name, c.status)
		if ev := nodetest.Receive(t, gw.events); ev.Outcome != c.status {
			t.Errorf("%s: event = %+v, want the outcome %s", name, ev, c.status)
		}
	}
}

func TestMiddleware_RefusesAConsumedBodyExceptAParsedForm(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := startCluster(t).upgradeAndNewGatewayWithLog(t)
	h := gw.guard.Middleware(http.HandlerFunc(shop.serveReceipt))
	gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = r.ParseForm()
		n, _ := strconv.ParseInt(r.URL.RawQuery, 10, 64)
		_, _ = io.CopyN(io.Discard, r.Body, n)
		h.ServeHTTP(w, r)
	}))
	for _, path := range []string{"/?3", "/?99"} {
		gw.assertStatusAndCode(gw.post(path, "order-0001", `{"amount":7}`), 503, "idempotency_unavailable")
	}
	gw.assertKeyStatus(t, "order-0001", "")
	log.assertTimesLogged(t, 1, "put the guard before")
	form := func(key, body string) testResponse {
		return gw.post("/", key, body, "Content-Type", "application/x-www-form-urlencoded")
	}
	gw.assertReplayed(form("order-0001", "amount=7"), form("order-0001", "amount=7"))
	gw.assertStatusAndCode(form("order-0001", "amount=9"), 422, "idempotency_key_conflict")
	gw.assertReplayed(form("order-0002", ""), form("order-0002", "amount=7")) // the digest of earlier versions
	shop.assertRuns(t, 2)
}
