package main

import (
	"math"
	"slices"
)

// ratio compares two figures of the same round.
type ratio struct {
	What, Unit string
	// value returns the figure of onced in a round; NaN: not measured.
	value func(r results) float64
}

// results has the figures of one round.
type results struct {
	figures []figure
	limits  []limit
}

// get returns a figure, or one that has only NaN.
func (r results) get(system string, w work, clients int) figure {
	for _, f := range r.figures {
		if f.System == system && f.Work == w && f.Clients == clients {
			return f
		}
	}
	nan := math.NaN()
	return figure{OpsPerSecond: nan, P50: nan, ServerCPU: nan, Flushes: -1}
}

// f returns the time of the smallest durable write on the machine, in milliseconds.
func (r results) f() float64 {
	for _, l := range r.limits {
		if l.Name == limitF {
			return l.P50
		}
	}
	return math.NaN()
}

// faster returns a function for the ratio of onced's operations per second to those of
// a peer.
func faster(w work, clients int, peer string, peers work) func(results) float64 {
	return func(r results) float64 {
		return r.get(nameOnced, w, clients).OpsPerSecond / r.get(peer, peers, clients).OpsPerSecond
	}
}

// slower returns a function for the ratio of onced's median latency to that of a peer.
func slower(w work, clients int, peer string, peers work) func(results) float64 {
	return func(r results) float64 {
		return r.get(nameOnced, w, clients).P50 / r.get(peer, peers, clients).P50
	}
}

func spread(clients int) func(results) float64 {
	return func(r results) float64 {
		return r.get(nameOnced, guardAny, clients).OpsPerSecond / r.get(nameOnced, guard, clients).OpsPerSecond
	}
}

var ratios = []ratio{
	{"guarded operations a second at 64 clients, against etcd", "x", faster(guard, 64, nameEtcd, guard)},
	{"guarded operations a second at 256 clients, against etcd", "x", faster(guard, 256, nameEtcd, guard)},
	{"guarded operations a second at 64 clients, against Redis", "x", faster(guard, 64, nameRedis, guard)},
	{"guarded operations a second at 256 clients, against Redis", "x", faster(guard, 256, nameRedis, guard)},
	{"one reserve at one client, p50, in F", "F", func(r results) float64 { return r.get(nameOnced, reserve, 1).P50 / r.f() }},
	{"guarded operation p50 at one client, against etcd", "x", slower(guard, 1, nameEtcd, guard)},
	{"duplicates a second at 64 clients, any node, against Redis GET", "x", faster(duplicateAny, 64, nameRedis, duplicate)},
	{"duplicates a second at 64 clients, any node, against an etcd transaction", "x", faster(duplicateAny, 64, nameEtcd, duplicateTxn)},
	{"the same against etcd's linearizable get", "x", faster(duplicateAny, 64, nameEtcd, duplicate)},
	{"duplicate p50 at one client, against Redis GET", "x", slower(duplicateAny, 1, nameRedis, duplicate)},
	{"guarded operations a second in batches of 50, against a Redis pipeline of 50", "x", faster(guardBatch, 16, nameRedis, guardBatch)},
	{"duplicates a second in batches of 50, against a Redis pipeline of 50", "x", faster(dupBatch, 16, nameRedis, dupBatch)},
	{"server CPU for a guarded operation at 256 clients, against etcd", "x", func(r results) float64 {
		return r.get(nameOnced, guard, 256).ServerCPU / r.get(nameEtcd, guard, 256).ServerCPU
	}},
	{"guarded operations a second through any node against the leader only, 64 clients", "x", spread(64)},
	{"the same at 256 clients", "x", spread(256)},
}

// values returns the ratio of each round that has measured it, in rising order.
func (t ratio) values(rounds []results) (values []float64) {
	for _, r := range rounds {
		if v := t.value(r); !math.IsNaN(v) && !math.IsInf(v, 0) {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	return values
}

// median returns the median of one or more values. For an even number of values it is
// the mean of the middle two.
func median(values []float64) float64 {
	s := slices.Sorted(slices.Values(values))
	n := len(s)
	return (s[(n-1)/2] + s[n/2]) / 2
}
