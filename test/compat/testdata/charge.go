package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/onced/onced/client"
)

func main() {
	c, err := client.New(client.WithEndpoints(strings.Split(os.Getenv("ONCED_ENDPOINTS"), ",")...))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	out, err := client.Do(context.Background(), c, client.Call{Key: os.Getenv("KEY")}, func(context.Context, client.Attempt) (string, error) {
		fmt.Println("ran")
		return "charged", nil
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(out.Value)
}
