package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/internal/sentkey"
)

// payment is the body of a request.
type payment struct {
	Order    int `json:"order"`
	BeforeMs int `json:"beforeMs"` // work before the effect
	AfterMs  int `json:"afterMs"`
	Copies   int `json:"copies"` // of the receipt in the response
}

// order is one intent of a caller, and what became of it.
type order struct {
	payment
	Route         route
	Method        string
	Key, Customer string
	Trouble       string        `json:",omitempty"` // the first try gets a 500 "before" or "after" the effect
	Twin          bool          `json:",omitempty"` // it is sent twice at once
	HangUp        time.Duration `json:",omitempty"` // the caller leaves after this time
	Again         time.Duration `json:",omitempty"` // a duplicate comes so long after the response

	Answers []response // those that ended the retries
	Unheard int        `json:",omitempty"` // its messages that were neither handled nor put on a dead-letter topic
	Held    bool       `json:",omitempty"` // its guard had the outcome while the cluster was down
	State   keyState   // of its key, at the end
}

// newOrder depends only on its arguments.
func newOrder(seed uint64, n int, via route) *order {
	rng := rand.New(rand.NewPCG(seed, uint64(n)))
	percent := func(p int) bool { return rng.IntN(100) < p }
	o := &order{
		payment: payment{
			Order:    n,
			BeforeMs: rng.IntN(3) * rng.IntN(100),
			AfterMs:  rng.IntN(3) * rng.IntN(200),
			Copies:   1 + rng.IntN(50),
		},
		Route:    via,
		Method:   http.MethodPost,
		Key:      fmt.Sprintf("key-%07d", n/2),
		Customer: fmt.Sprintf("customer-%d", n%2+1),
		Twin:     percent(10),
	}

	if percent(25) { // nginx repeats these by itself
		o.Method = http.MethodPut
	}
	if percent(5) { // 2 to 400 kB, on both sides of what onced keeps
		o.Copies = (100 + rng.IntN(50)) << rng.IntN(8)
	}

	if via.Guard == consumerTier { // they handle one message after the other
		o.BeforeMs, o.AfterMs = o.BeforeMs/5, o.AfterMs/5
	}
	if via.callsClient() { // it would get an error for a result that was too large to keep
		o.Copies = min(o.Copies, 50)
	}

	if percent(1) { // the lease must be renewed
		o.BeforeMs += int(lease.Milliseconds())
	}
	if percent(1) {
		o.Trouble = []string{"before", "after"}[rng.IntN(2)]
	}
	if percent(3) && via.Guard != consumerTier {
		o.HangUp = randomDuration(rng, time.Millisecond, 300*time.Millisecond)
	}
	if percent(40) {
		o.Again = randomDuration(rng, time.Millisecond, 15*time.Second)
	}
	return o
}

// storedKey returns the name of the order's record.
func (o *order) storedKey() string {
	switch o.Route.Guard {
	case "orm":
		return o.Customer + ":" + o.Key
	case consumerTier:
		return consumerKey(o)
	}
	return sentkey.Key{Sent: o.Key, Caller: o.Customer}.Stored()
}

func randomDuration(rng *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(rng.Int64N(int64(most-least)))
}

// response is what one try got.
type response struct {
	Status   int    // 0: no whole response
	Problem  string `json:",omitempty"` // its code, or the error of the connection
	Receipt  string `json:",omitempty"`
	Replayed bool   `json:",omitempty"`
	Recorded bool   `json:",omitempty"` // the guard says that it has kept the response
	Early    bool   `json:",omitempty"` // the guard says that it is still recording the response
	TooLarge bool   `json:",omitempty"` // a 409 that says that the order is paid, in place of a response that was too large to store
	BadBody  string `json:",omitempty"` // describes a body that does not belong to the receipt
	Final    bool   `json:"-"`          // a retry would not help
}

func (resp response) paid() bool { return resp.Status == http.StatusCreated }

func (resp response) uncertain() bool {
	return resp.Status == http.StatusConflict && resp.Problem == "idempotency_uncertain"
}

// maxResponseBytes is the limit of the guards' namespaces, and the default of a new namespace.
const maxResponseBytes = 256 << 10

// mayExceedResponseLimit reports whether the response can be too large to store, with its headers. Only
// the ledger knows the length of the receipt.
func (o *order) mayExceedResponseLimit() bool {
	longest := ledgerEntry{Order: o.Order, Line: 9_999_999}.receipt()
	return o.Copies*len(longest) > maxResponseBytes-4<<10
}

func (o *order) parseResponse(status int, h http.Header, body []byte) response {
	resp := response{Status: status, Receipt: h.Get("X-Receipt"), Replayed: h.Get("Idempotent-Replayed") == "true"}
	if resp.paid() {
		want := strings.Repeat(resp.Receipt, o.Copies)
		resp.Final, resp.Recorded = true, resp.Replayed || h.Get("Onced-Outcome") == "committed"
		resp.Early = h.Get("Onced-Outcome") == "recording"
		if string(body) != want {
			resp.BadBody = fmt.Sprintf("%d bytes: %.60q", len(body), body)
		}
		return resp
	}

	var problem struct{ Code, Verdict string }
	_ = json.Unmarshal(body, &problem) // nginx answers in HTML
	resp.Problem = problem.Code
	resp.TooLarge = status == http.StatusConflict && problem.Code == "idempotency_duplicate" &&
		problem.Verdict == "committed" && o.mayExceedResponseLimit()
	retry := status >= 500 || status == http.StatusTooManyRequests || resp.Problem == "idempotency_in_flight" ||
		resp.uncertain() && h.Get("Retry-After") != ""
	resp.Final = !retry
	return resp
}
