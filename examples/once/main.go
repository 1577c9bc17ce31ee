// Command once charges an order once, and lets another card pay it after a decline:
//
//	onced dev
//	go run ./examples/once -key order-0001 -submission form-1 -card empty
//	go run ./examples/once -key order-0001 -submission form-2
//	go run ./examples/once -key order-0001 -submission form-2
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/onced/onced/client"
)

type order struct {
	Amount     int    `json:"amount"`
	Card       string `json:"card,omitempty"`
	Submission string `json:"submission,omitempty"`
}

type receipt struct {
	ChargeID string `json:"chargeId"`
}

// charge stands for the call that must not happen twice.
func charge(_ context.Context, o order) (receipt, error) {
	if o.Card == "empty" {
		// A decline is no outcome of the order: the key is free for any other request.
		return receipt{}, client.Unbound(errors.New("the card is declined"))
	}
	if o.Amount <= 0 {
		// No card can pay this order. That is recorded, and every repeat gets it.
		return receipt{}, client.Failed("amount_invalid", errors.New("the amount must be above zero"))
	}
	return receipt{ChargeID: fmt.Sprintf("ch_%d", time.Now().UnixNano())}, nil
}

func main() {
	endpoints := flag.String("endpoints", "", "nodes of the cluster, comma-separated (default $ONCED_ENDPOINTS)")
	key := flag.String("key", "order-0001", "names the order")
	amount := flag.Int("amount", 10, "what to charge")
	card := flag.String("card", "", "the card; the card \"empty\" is declined")
	submission := flag.String("submission", "", "the id of the payment form that the customer sent")
	flag.Parse()

	options := []client.Option{client.WithEnvironment()}
	if *endpoints != "" {
		options = append(options, client.WithEndpoints(strings.Split(*endpoints, ",")...))
	}
	c, err := client.New(options...)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	o := order{Amount: *amount, Card: *card, Submission: *submission}
	out, err := client.Do(context.Background(), c, client.Call{Key: *key, Operation: "payments.charge", Request: o, Wait: 10 * time.Second},
		func(ctx context.Context, a client.Attempt) (receipt, error) { return charge(ctx, o) })

	var failed *client.FailedError
	switch {
	case err == nil:
		fmt.Printf("%s replayed=%t\n", out.Value.ChargeID, out.Replayed)
	case errors.Is(err, client.ErrNotStarted):
		fmt.Println("not charged, try again:", err)
	case errors.As(err, &failed):
		fmt.Printf("failed: %s replayed=%t\n", failed.Code, failed.Replayed)
	case errors.Is(err, client.ErrReplay):
		fmt.Println("charged earlier, and the receipt cannot be replayed:", err)
	case errors.Is(err, client.ErrUncertain), errors.Is(err, client.ErrUnrecorded):
		fmt.Println("it may have been charged: look, then onced resolve", *key)
	default:
		fmt.Println("not charged by this call:", err)
	}
}
