// A program of 0.8.0 whose workers never set their UUID. It prints "ran" for each effect.
// Its argument begins the keys.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/onced/onced/client"
)

const zeroUUID = "00000000-0000-0000-0000-000000000000"

func runIfGranted(res *client.Reservation, err error) {
	switch {
	case errors.Is(err, client.ErrInFlight):
		fmt.Println("in flight")
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("ran as", res.Claim.AttemptID)
	}
}

func main() {
	c, err := client.New(client.WithEnvironment(), client.WithoutDiscovery())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	single := client.ReserveRequest{Key: os.Args[1] + ":single", AttemptID: zeroUUID}
	runIfGranted(c.Reserve(context.Background(), single))
	runIfGranted(c.Reserve(context.Background(), single))

	item := client.ReserveRequest{Key: os.Args[1] + ":batch", AttemptID: zeroUUID}
	results, err := c.Batch(context.Background(), item, item)
	if err != nil {
		log.Fatal(err)
	}
	for _, result := range results {
		runIfGranted(result.Reservation, result.Err)
	}
}
