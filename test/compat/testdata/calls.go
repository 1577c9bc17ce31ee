// A program of 0.2.0. It prints "ran" for each effect, and what each call gave.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/onced/onced/client"
)

type order struct {
	ID     string  `json:"id"`
	Amount float64 `json:"amount"`
	Note   *string `json:"note"`
}

func charge(name string) (map[string]any, error) {
	if name == "released" {
		return nil, client.NotStarted(errors.New("refused"))
	}
	fmt.Println("ran")
	switch name {
	case "failed":
		return nil, client.FailedWith("declined", errors.New("declined"), map[string]string{"reason": "limit"})
	case "uncertain":
		return nil, errors.New("timed out")
	case "empty":
		return nil, nil
	}
	return map[string]any{"amount": 10.5, "items": []any{1, "é", nil}}, nil
}

func show(c *client.Client, name string, request any) {
	call := client.Call{Key: os.Getenv("RUN") + ":" + name, Operation: "charge", Request: request}
	out, err := client.Do(context.Background(), c, call, func(context.Context, client.Attempt) (map[string]any, error) { return charge(name) })
	failed, isFailed := errors.AsType[*client.FailedError](err)
	_, becameUncertain := errors.AsType[*client.UncertainError](err)
	switch {
	case err == nil:
		fmt.Println(name, out.Value)
	case isFailed:
		fmt.Println(name, failed.Code, string(failed.Response))
	case becameUncertain || errors.Is(err, client.ErrUncertain):
		fmt.Println(name, "uncertain")
	case errors.Is(err, client.ErrConflict):
		fmt.Println(name, "conflict")
	case errors.Is(err, client.ErrNotStarted):
		fmt.Println(name, "not started")
	default:
		log.Fatal(name, ": ", err)
	}
}

func main() {
	c, err := client.New(client.WithEnvironment())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	show(c, "committed", order{ID: "7001", Amount: 10})
	show(c, "committed", order{ID: "7001", Amount: 11})
	show(c, "map", map[string]any{"b": nil, "a": true})
	for _, name := range []string{"failed", "uncertain", "empty", "released"} {
		show(c, name, nil)
	}
}
