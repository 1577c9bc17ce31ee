// A program of 0.9.0 whose results have these sizes as JSON. It prints "ran" for each effect, and what each call gave.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/onced/onced/client"
)

func main() {
	c, err := client.New(client.WithEnvironment())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	for _, size := range []int{900_000, 1 << 20, 1<<20 + 2} {
		report := strings.Repeat("x ", size/2-1)
		call := client.Call{Key: fmt.Sprint(os.Getenv("RUN"), ":", size), Operation: "report"}
		out, err := client.Do(context.Background(), c, call, func(context.Context, client.Attempt) (string, error) {
			fmt.Println("ran")
			return report, nil
		})
		switch {
		case errors.Is(err, client.ErrReplay):
			fmt.Println(size, "not replayable")
		case err != nil:
			log.Fatal(err)
		case out.Value == report:
			fmt.Println(size, "whole")
		default:
			fmt.Println(size, "altered")
		}
	}
}
