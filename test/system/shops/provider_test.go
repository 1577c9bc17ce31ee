package shops

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The provider charges every other card as it does goodCard.
const (
	goodCard       = "tok_visa"
	declinedCard   = "tok_declined"
	failingCard    = "tok_failing" // is charged, but the response is 500
	challengedCard = "tok_3ds"     // gets 428 until its customer has authenticated
)

// dropPoint is where the provider drops a connection.
type dropPoint int

const (
	beforeCharge dropPoint = iota + 1
	afterCharge
)

type chargeRequest struct {
	Reference string `json:"reference"` // the order, or its customer
	Card      string `json:"card"`
	Amount    int    `json:"amount"`
}

// paymentProvider is a mock payment provider. It does not deduplicate.
type paymentProvider struct {
	url string

	mu            sync.Mutex
	amounts       map[string][]int         // of the charges, by reference
	held          map[string]chan struct{} // closed when the responses for a reference may go
	drops         map[string]dropPoint
	authenticated map[string]bool
}

func startProvider(t *testing.T) *paymentProvider {
	p := &paymentProvider{amounts: map[string][]int{}, held: map[string]chan struct{}{}, drops: map[string]dropPoint{}, authenticated: map[string]bool{}}
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

func (p *paymentProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var c chargeRequest
	if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	p.mu.Lock()
	drop, authenticated := p.drops[c.Reference], p.authenticated[c.Reference]
	delete(p.drops, c.Reference)
	p.mu.Unlock()
	switch {
	case drop == beforeCharge:
		panic(http.ErrAbortHandler)
	case c.Card == declinedCard:
		w.WriteHeader(http.StatusPaymentRequired)
		return
	case c.Card == challengedCard && !authenticated:
		w.WriteHeader(http.StatusPreconditionRequired)
		return
	}

	p.mu.Lock()
	p.amounts[c.Reference] = append(p.amounts[c.Reference], c.Amount)
	held := p.held[c.Reference]
	p.mu.Unlock()
	if held != nil {
		<-held
	}

	if drop == afterCharge {
		panic(http.ErrAbortHandler)
	}
	if c.Card == failingCard {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

func (p *paymentProvider) dropNextConnection(reference string, at dropPoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drops[reference] = at
}

// pass3DSecure stands for a customer who passes 3-D Secure.
func (p *paymentProvider) pass3DSecure(reference string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.authenticated[reference] = true
}

// holdResponses makes the provider charge a reference, but not respond until release is called.
func (p *paymentProvider) holdResponses(t *testing.T, reference string) (release func()) {
	held := make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held[reference] = held
	release = sync.OnceFunc(func() { close(held) })
	t.Cleanup(release)
	return release
}

func (p *paymentProvider) chargedAmounts(reference string) []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.amounts[reference])
}

func (p *paymentProvider) awaitCharge(t *testing.T, reference string) {
	t.Helper()
	nodetest.Eventually(t, "the provider has charged "+reference, func() bool { return len(p.chargedAmounts(reference)) > 0 })
}

func (p *paymentProvider) wantCharges(t *testing.T, reference string, amounts ...int) {
	t.Helper()
	if got := p.chargedAmounts(reference); !slices.Equal(got, amounts) {
		t.Fatalf("the provider has charged %v for %s, want %v", got, reference, amounts)
	}
}
