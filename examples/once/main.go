// Command once charges a card once for each key, however often it is run:
//
//	onced dev
//	go run ./examples/once -key card-0001
//	go run ./examples/once -key card-0001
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
	Amount int `json:"amount"`
}

type receipt struct {
	ChargeID string `json:"chargeId"`
}

// charge stands for the call that must not happen twice.
func charge(_ context.Context, o order) (receipt, error) {
	if o.Amount <= 0 {
		// Declined for good: this is recorded, and everybody who repeats the call gets
		// it.
		return receipt{}, client.Failed("amount_invalid", errors.New("the amount must be above zero"))
	}
	return receipt{ChargeID: fmt.Sprintf("ch_%d", time.Now().UnixNano())}, nil
}

func main() {
	endpoints := flag.String("endpoints", "", "nodes of the cluster, comma-separated (default $ONCED_ENDPOINTS)")
	key := flag.String("key", "order-0001", "names the order")
	amount := flag.Int("amount", 10, "what to charge")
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
	o := order{*amount}
	out, err := client.Do(context.Background(), c, client.Call{Key: *key, Operation: "payments.charge", Request: o, Wait: 10 * time.Second},
		func(ctx context.Context, a client.Attempt) (receipt, error) { return charge(ctx, o) })

	var failed *client.FailedError
	switch {
	case err == nil:
		fmt.Printf("%s replayed=%t\n", out.Value.ChargeID, out.Replayed)
	case errors.As(err, &failed):
		fmt.Printf("declined: %s replayed=%t\n", failed.Code, failed.Replayed)
	case errors.Is(err, client.ErrUncertain), errors.Is(err, client.ErrUnrecorded):
		fmt.Println("it may have been charged: look, then onced resolve", *key)
	default:
		fmt.Println("not charged by this call:", err)
	}
}
