// Command callers runs package gocallers. The benchmark builds it with the client that it measures.
package main

import (
	"log"
	"os"

	"github.com/onced/onced/internal/lab/surge/gocallers"
)

func main() {
	if err := gocallers.Main(os.Args[1:], os.Stdin, os.Stdout); err != nil {
		log.Fatal(err)
	}
}
