// Command deploys is the service of deploys.py in Go. VERSION says how many optional fields it has.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/onced/onced/client"
)

type order struct {
	ID     string `json:"id"`
	Amount int    `json:"amount"`
}

type withCoupon struct {
	Coupon *string `json:"coupon"`
	order
}

type withNotes struct {
	withCoupon
	Notes []string `json:"notes"`
}

type withGift struct {
	Gift bool `json:"gift"`
	withNotes
}

func main() {
	c, err := client.New(client.WithEndpoints(os.Getenv("ONCED_ENDPOINTS")),
		client.WithNamespace(os.Getenv("NAMESPACE")))
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("POST /pay", func(w http.ResponseWriter, r *http.Request) {
		var o withGift
		if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		versions := map[string]any{"0": o.order, "1": o.withCoupon, "2": o.withNotes, "3": o}
		call := client.Call{
			Key:        "order:" + o.ID,
			Operation:  "charge",
			Request:    versions[os.Getenv("VERSION")],
			Lease:      2 * time.Second,
			RedriveFor: time.Hour,
		}
		out, err := client.Do(r.Context(), c, call,
			func(_ context.Context, a client.Attempt) (string, error) { return charge(o.ID, a.EffectID) })
		fmt.Fprint(w, receiptOrCode(out.Value, err))
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}

func charge(id, effectID string) (string, error) {
	response, err := http.Post(os.Getenv("BANK"), "application/json",
		strings.NewReader(fmt.Sprintf(`{"id":%q,"effectId":%q}`, id, effectID)))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusServiceUnavailable {
		return "", client.NotStarted(errors.New("the bank is closed"))
	}
	var paid struct{ Receipt string }
	err = json.NewDecoder(response.Body).Decode(&paid)
	return paid.Receipt, err
}

func receiptOrCode(receipt string, err error) string {
	if _, ok := errors.AsType[*client.NotStartedError](err); ok {
		return "not_started"
	}
	if errors.Is(err, client.ErrConflict) {
		return "idempotency_key_conflict"
	}
	if err != nil {
		return err.Error()
	}
	return receipt
}
