// A program of 0.3.0, before and after a deploy that renames an operation and adds a field.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/onced/onced/client"
)

type formerOrder struct {
	Amount int `json:"amount"`
}

type order struct {
	Amount int    `json:"amount"`
	Coupon string `json:"coupon"`
}

func show(c *client.Client, call client.Call) {
	call.Key = os.Getenv("RUN") + ":7001"
	out, err := client.Do(context.Background(), c, call, func(context.Context, client.Attempt) (int, error) {
		fmt.Println("ran")
		return 10, nil
	})
	switch {
	case err == nil:
		fmt.Println(out.Value)
	case errors.Is(err, client.ErrConflict):
		fmt.Println("conflict")
	default:
		log.Fatal(err)
	}
}

func main() {
	c, err := client.New(client.WithEnvironment())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if os.Getenv("DEPLOY") == "before" {
		show(c, client.Call{Operation: "charge", Request: formerOrder{10}})
		return
	}
	for _, coupon := range []string{"", "spring"} {
		show(c, client.Call{Operation: "pay", FormerOperations: []string{"charge"}, Request: order{10, coupon}})
	}
}
