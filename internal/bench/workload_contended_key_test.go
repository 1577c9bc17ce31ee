package bench

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

// The storm must find a node that grants a key twice.
func TestStormFindsDoubleGrants(t *testing.T) {
	t.Parallel()
	// A second client asks for the key while the first one commits it.
	var second atomic.Pointer[Op]
	grantAlways := func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/reserve") {
				_, _ = io.Copy(io.Discard, r.Body)
				w.WriteHeader(http.StatusCreated)
				fmt.Fprint(w, `{"outcome":"reserved","token":"1234567","attempt":1}`)
				return
			}
			if op := second.Swap(nil); op != nil {
				if _, err := (*op)(t.Context()); err != responseCodeError(codeGrantedAgain) {
					t.Errorf("the second grant counts as %v, want %s", err, codeGrantedAgain)
				}
			}
			h.ServeHTTP(w, r)
		})
	}
	o := &Onced{Endpoints: []string{startInMemoryNode(t, grantAlways)}}
	start, err := o.Start("storm")
	if err != nil {
		t.Fatal(err)
	}
	var clients [2]Op
	for i := range clients {
		if clients[i], err = start(i); err != nil {
			t.Fatal(err)
		}
	}

	second.Store(&clients[1])
	_, _ = clients[0](t.Context()) // the node behind grantAlways refuses its commit
	if o.DoubleGrants() != 1 || o.Storm().DoubleGrants != 1 {
		t.Errorf("%d double grants, and the storm has %+v, want 1", o.DoubleGrants(), o.Storm())
	}

	honest := &Onced{Endpoints: []string{startInMemoryNode(t, nil)}}
	if runWorkloadBriefly(t, honest, "storm", 8); honest.DoubleGrants() != 0 {
		t.Errorf("%d double grants of a node that gave none", honest.DoubleGrants())
	}
}
