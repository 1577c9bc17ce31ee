package main

import (
	"fmt"
	"time"
)

// load is a kind of request whose processor time is compared.
type load struct {
	name, path string
	keys       string // loads with the same name here share their keys; "": no key
	replayed   string // the expected Idempotent-Replayed
}

var loads = []load{
	{"first request", "/orders", "a", "false"},
	{"replay", "/orders", "a", "true"},
	{"first request, chunked response", "/chunked", "b", "false"},
	{"unguarded request", "/orders", "", ""},
}

// compare prints the processor time that two gateways take for a request. They take turns
// within each round, and turns at going first, so that a changing machine hits both alike.
func (b *bench) compare(this, other *gateway, rounds int) error {
	gateways, run := [2]*gateway{this, other}, time.Now().UnixNano()
	spent := make([][2]float64, len(loads))
	for r := range rounds + 1 {
		for l, load := range loads {
			for _, g := range []int{r % 2, 1 - r%2} {
				seconds, err := b.cost(gateways[g], load, fmt.Sprintf("bench-%d-%03d-%d", run, r, g))
				if err != nil {
					return fmt.Errorf("%s: %w", load.name, err)
				}
				if r > 0 { // the first round warms up
					spent[l][g] += seconds
				}
			}
		}
	}
	fmt.Printf("%d rounds of %d requests of each kind, %d at a time; µs of the gateway's processor time for a request\n\n", rounds, b.per, b.clients)
	fmt.Printf("%-32s %8s %8s %8s\n", "", "this", "against", "ratio")
	scale := 1e6 / float64(rounds*b.per)
	for l, load := range loads {
		fmt.Printf("%-32s %8.1f %8.1f %8.3f\n", load.name, spent[l][0]*scale, spent[l][1]*scale, spent[l][0]/spent[l][1])
	}
	return nil
}

// cost sends the requests of one round, and returns the gateway's processor time for them.
func (b *bench) cost(g *gateway, l load, prefix string) (seconds float64, err error) {
	before, err := g.processorTime()
	if err != nil {
		return 0, err
	}
	_, err = b.send(func(n int) error {
		key := ""
		if l.keys != "" {
			key = fmt.Sprintf("%s-%s-%06d", prefix, l.keys, n)
		}
		return b.post(g.url+l.path, key, l.replayed)
	})
	if err != nil {
		return 0, err
	}
	after, err := g.processorTime()
	return after - before, err
}
