package main

import (
	"fmt"
	"slices"
	"strings"
)

// route is a way to the ledger.
type route struct{ Guard, Path string }

// The paths. Only on redriven is the receiver sent an id. On tx the line is written in
// the transaction of the client's Tx.
const plainPath, redrivenPath, txPath = "plain", "redriven", "tx"

// consumerTier is the tier that gets its orders from Kafka. All others are behind nginx.
const consumerTier = "java"

var allGuards = []string{"gateway", "python", "typescript", "orm", consumerTier}

var routesOf = map[string][]route{
	"gateway":    {{"gateway", plainPath}, {"gateway", redrivenPath}},
	"python":     {{"python", plainPath}, {"python", redrivenPath}},
	"typescript": {{"typescript", plainPath}, {"typescript", redrivenPath}},
	"orm":        {{"orm", txPath}},
	consumerTier: {{consumerTier, plainPath}, {consumerTier, txPath}},
}

// callsClient reports whether the service calls a client itself, without gateway or middleware.
func (r route) callsClient() bool { return r.Guard == "orm" || r.Guard == consumerTier }

// chooseGuards returns the tiers that a list names.
func chooseGuards(list string) ([]string, error) {
	names := strings.Split(list, ",")
	chosen := slices.DeleteFunc(slices.Clone(allGuards), func(tier string) bool { return !slices.Contains(names, tier) })
	if len(chosen) != len(names) || chosen[0] != "gateway" {
		return nil, fmt.Errorf("GUARDS=%s: name gateway, and any of %s, each once", list, strings.Join(allGuards[1:], ","))
	}
	return chosen, nil
}

// burstRoutes returns the routes of the orders that are placed together. They come in pairs,
// for two customers who use the same key. Each gateway and middleware gets four orders at
// once, so that it has calls to batch.
func burstRoutes(guards []string) (routes []route) {
	for i := range max(len(guards), 3) {
		for _, via := range routesOf[guards[i%len(guards)]] {
			routes = append(routes, via, via)
			if !via.callsClient() {
				routes = append(routes, via, via)
			}
		}
	}
	return routes
}
