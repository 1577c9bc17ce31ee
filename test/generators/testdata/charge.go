// Reserves, commits and replays with the client that oapi-codegen has generated.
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
	ctx, key := context.Background(), os.Getenv("KEY")
	endpoint, _, _ := strings.Cut(os.Getenv("ONCED_ENDPOINTS"), ",")
	client := must(generated.NewClientWithResponses(endpoint))

	var request generated.AnyJSON = map[string]int{"amount": 1250}
	answer := must(client.ReserveWithResponse(ctx, "default", nil, generated.Reserve{Key: &key, Request: &request}))
	if replay := answer.JSON200; replay != nil {
		fmt.Println(replay.Outcome, (*replay.Record.Response).(map[string]any)["state"])
		return
	}
	if answer.JSON201 == nil {
		log.Fatalf("%s", answer.Body)
	}
	fmt.Println("ran")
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
