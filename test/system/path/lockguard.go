package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// keyLock is one attempt's claim on a key in Valkey or etcd. Each method may be repeated.
type keyLock interface {
	// take sets the key to the owner if it is absent, and returns its value.
	take(ctx context.Context) (string, error)
	renew(ctx context.Context) error
	// storeOutcome stores a value for good, unless somebody else has the key.
	storeOutcome(ctx context.Context, value string) (kept bool, err error)
	// release deletes the key if the owner still has it.
	release(ctx context.Context) error
}

// claimKind says what becomes of a key whose guard has gone.
type claimKind string

const (
	expiringLock   claimKind = "lock"  // the key is free after a lease
	permanentClaim claimKind = "claim" // the key stays taken, until an operator frees it
)

// A key's value is an owner, a doubt, or a storedResponse in JSON.
const ownerPrefix, inDoubt = "owner:", "doubt"

type storedResponse struct{ Receipt, Body string }

func lockName(customer, key string) string { return customer + "/" + key }

// newOwner has the time of the claim, by which others see that a permanent one is left over.
func newOwner(now time.Time) string {
	return fmt.Sprintf("%s%d %s", ownerPrefix, now.UnixMilli(), rand.Text())
}

// needsOperator says whether a caller should stop retrying a key with this value.
func (k claimKind) needsOperator(value string, now time.Time) bool {
	var claimed int64
	if _, err := fmt.Sscanf(value, ownerPrefix+"%d", &claimed); err != nil {
		return value == inDoubt
	}
	return k == permanentClaim && now.Sub(time.UnixMilli(claimed)) > 2*lease
}

func (k claimKind) stateOf(value string) keyState {
	switch {
	case value == "":
		return keyFree
	case k.needsOperator(value, time.Now()):
		return keyListedUncertain
	case strings.HasPrefix(value, ownerPrefix):
		return "locked"
	}
	return keyCommitted
}

// The times of onced's gateway.
const decideTimeout, settleTimeout, connectWait = 3 * time.Second, 30 * time.Second, 5 * time.Second

// lockGuard stands where onced's gateway does, and is as careful as a lock allows: it
// sends a request once, and frees a key only if a second run is harmless.
type lockGuard struct {
	kind     claimKind
	newLock  func(key, owner string) keyLock
	services []string
	down     [2]atomic.Bool
	turn     atomic.Uint32
}

func (r *rig) startLockGuards(ctx context.Context, mode string, kind claimKind, store []string) error {
	r.addServerPair("gateway", []string{"SERVICES=" + strings.Join(r.urls("http://", "service"), ",")},
		append([]string{r.self, mode, string(kind)}, store...)...)
	return startAndAwaitReady(ctx, r.programsIn("gateway")...)
}

func runLockGuard(stopping context.Context, kind claimKind, newLock func(key, owner string) keyLock) error {
	g := &lockGuard{kind: kind, newLock: newLock, services: strings.Split(os.Getenv("SERVICES"), ",")}
	for i, url := range g.services {
		go func() {
			for sleep(stopping, time.Second) {
				ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
				g.down[i].Store(httpReadyCheck(plainHTTP, url+"/ready")(ctx) != nil)
				cancel()
			}
		}()
	}
	return serveUntilStopped(stopping, time.Second, g.handle)
}

// retryWithin repeats a call to the store until it succeeds.
func retryWithin(within time.Duration, call func(context.Context) error) error {
	for end := time.Now().Add(within); ; time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), lease/2)
		err := call(ctx)
		cancel()
		if err == nil || time.Now().After(end) {
			return err
		}
	}
}

func writeRefusal(w http.ResponseWriter, status int, code string) {
	http.Error(w, fmt.Sprintf(`{"code":%q}`, code), status)
}

func (s storedResponse) write(w http.ResponseWriter) {
	w.Header().Set("X-Receipt", s.Receipt)
	w.WriteHeader(http.StatusCreated)
	_, _ = io.WriteString(w, s.Body)
}

func (g *lockGuard) handle(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}

	key, owner := lockName(r.Header.Get("X-Customer"), r.Header.Get("Idempotency-Key")), newOwner(time.Now())
	if r.URL.Path == "/"+redrivenPath {
		r.Header.Set("X-Effect-Id", key)
	}

	l, asked, value := g.newLock(key, owner), time.Now(), ""
	err = retryWithin(decideTimeout, func(ctx context.Context) (err error) {
		value, err = l.take(ctx)
		return err
	})

	var kept storedResponse
	mayExpireSoon := g.kind == expiringLock && time.Since(asked) > lease/2
	switch {
	case err != nil, value == owner && mayExpireSoon:
		go func() { _ = retryWithin(settleTimeout, l.release) }()
		writeRefusal(w, http.StatusServiceUnavailable, "idempotency_unavailable")
	case value == owner:
		g.run(w, r, body, l)
	case g.kind.needsOperator(value, time.Now()):
		writeRefusal(w, http.StatusConflict, "idempotency_uncertain")
	case json.Unmarshal([]byte(value), &kept) == nil:
		w.Header().Set("Idempotent-Replayed", "true")
		kept.write(w)
	default:
		writeRefusal(w, http.StatusConflict, "idempotency_in_flight")
	}
}

// run renews a lock until the outcome is stored.
func (g *lockGuard) run(w http.ResponseWriter, r *http.Request, body []byte, l keyLock) {
	held, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		for g.kind == expiringLock && sleep(held, lease/4) {
			go func() { _ = retryWithin(lease/4, l.renew) }()
		}
	}()

	keep := func(value string) (kept bool) {
		err := retryWithin(settleTimeout, func(ctx context.Context) (err error) {
			kept, err = l.storeOutcome(ctx, value)
			return err
		})
		return kept && err == nil
	}

	switch status, a := g.send(r, body); {
	case status == http.StatusCreated:
		if value, _ := json.Marshal(a); keep(string(value)) {
			w.Header().Set("Onced-Outcome", "committed")
		}
		a.write(w)
	case status == http.StatusTooManyRequests, r.Header.Get("X-Effect-Id") != "":
		_ = retryWithin(settleTimeout, l.release)
		w.WriteHeader(status)
	default:
		keep(inDoubt)
		w.WriteHeader(status)
	}
}

// send returns the service's response, 429 if nothing was sent, or 502 if it broke off.
func (g *lockGuard) send(r *http.Request, body []byte) (int, storedResponse) {
	for end, turn := time.Now().Add(connectWait), int(g.turn.Add(1)); time.Now().Before(end); turn++ {
		i := turn % len(g.services)
		if g.down[i].Load() && !g.down[1-i].Load() {
			continue
		}
		req, _ := http.NewRequest(r.Method, g.services[i]+r.URL.Path, bytes.NewReader(body))
		req.Header = r.Header
		res, err := plainHTTP.Do(req) // on a new connection, so net/http never repeats it
		if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		if err == nil {
			body, err = io.ReadAll(res.Body)
			res.Body.Close()
		}
		if err != nil {
			return http.StatusBadGateway, storedResponse{}
		}
		return res.StatusCode, storedResponse{res.Header.Get("X-Receipt"), string(body)}
	}
	return http.StatusTooManyRequests, storedResponse{}
}
