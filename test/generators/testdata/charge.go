// Releases the first attempt, commits the second and then replays, with the client that oapi-codegen has generated.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"shop/generated"
)

func main() {
	ctx, key, lease := context.Background(), os.Getenv("KEY"), "90s"
	endpoint, _, _ := strings.Cut(os.Getenv("ONCED_ENDPOINTS"), ",")
	client := must(generated.NewClientWithResponses(endpoint))

	var request generated.AnyJSON = map[string]int{"amount": 1250}
	answer := must(client.ReserveWithResponse(ctx, "default", nil, generated.Reserve{Key: &key, Lease: &lease, Request: &request}))
	if replay := answer.JSON200; replay != nil {
		fmt.Println(replay.Outcome, (*replay.Record.Response).(map[string]any)["state"])
		return
	}
	if answer.JSON201 == nil {
		log.Fatalf("%s", answer.Body)
	}
	fmt.Println("reserved for", *answer.JSON201.LeaseRemaining)

	if *answer.JSON201.Attempt == 1 {
		released := must(client.ReleaseWithResponse(ctx, "default", nil, generated.Release{Key: &key, Token: *answer.JSON201.Token}))
		if released.JSON200 == nil {
			log.Fatalf("%s", released.Body)
		}
		fmt.Println(released.JSON200.Outcome)
		return
	}

	var response generated.AnyJSON = map[string]string{"state": "charged"}
	settled := must(client.CommitWithResponse(ctx, "default", nil, generated.Commit{Key: &key, Token: *answer.JSON201.Token, Response: &response}))
	if settled.JSON200 == nil {
		log.Fatalf("%s", settled.Body)
	}
	fmt.Println(settled.JSON200.Outcome)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
