// Command gocallers has the benchmark's callers in Go as a program of their own, so that they
// can be built with the client of a release. ../languages.go describes the argument and the
// output.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"log"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/onced/onced/client"
)

func main() {
	var job struct {
		Callers int
		Padding string
	}
	must(json.Unmarshal([]byte(os.Args[1]), &job))

	options := []client.Option{client.WithEndpoints(strings.Split(os.Getenv("ONCED_ENDPOINTS"), ",")...), client.WithNamespace(client.DefaultNamespace)}
	if token := os.Getenv("ONCED_TOKEN"); token != "" {
		options = append(options, client.WithToken(token), client.WithCAFile(os.Getenv("ONCED_CA_FILE")))
	}
	c, err := client.New(options...)
	must(err)
	defer c.Close()

	latencies := make([][]float64, job.Callers)
	for turns := bufio.NewScanner(os.Stdin); turns.Scan(); {
		seconds, err := strconv.ParseFloat(turns.Text(), 64)
		must(err)

		allocated := allocatedBytes()
		began, cpu := time.Now(), cpuSeconds()
		var callers sync.WaitGroup
		for i := range job.Callers {
			callers.Go(func() {
				latencies[i] = latencies[i][:0]
				for at := time.Now(); at.Sub(began).Seconds() < seconds; at = time.Now() {
					runGuardedOperation(c, "order:"+rand.Text()+"01234567", job.Padding)
					latencies[i] = append(latencies[i], time.Since(at).Seconds()*1000)
				}
			})
		}
		callers.Wait()

		must(json.NewEncoder(os.Stdout).Encode(map[string]any{
			"seconds": time.Since(began).Seconds(), "cpuSeconds": cpuSeconds() - cpu,
			"allocatedBytes": allocatedBytes() - allocated, "latenciesMs": slices.Concat(latencies...),
		}))
	}
}

func runGuardedOperation(c *client.Client, key, padding string) {
	runs := 0
	got, err := client.Do(context.Background(), c, client.Call{Key: key}, func(context.Context, client.Attempt) (string, error) {
		runs++
		return key + padding, nil
	})
	must(err)
	if runs != 1 || got.Value != key+padding {
		log.Fatalf("%s: the work ran %d times, and the result is %q", key, runs, got.Value)
	}
}

func allocatedBytes() uint64 {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return memory.TotalAlloc
}

func cpuSeconds() float64 {
	var used syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
