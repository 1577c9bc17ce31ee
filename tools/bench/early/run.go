// Package early measures the time that a gateway adds to a request, with and without respond-early, beside
// a proxy on etcd that responds in the same two ways.
package early

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"time"

	"github.com/onced/onced/tools/bench/delay"
	"github.com/onced/onced/tools/bench/peers"
	"github.com/onced/onced/tools/bench/setup"
)

// Part is the name of the part, and of its block in the page.
const Part = "early"

const (
	syncDelay = 2 * time.Millisecond
	perSecond = 200
	// warmupPerSecond is higher, so that the rounds need no new connections.
	warmupPerSecond = 3 * perSecond
)

// roundTrips are the scenarios.
var roundTrips = []time.Duration{2 * time.Millisecond, 10 * time.Millisecond}

// Run measures and publishes its part, if that is among the parts.
func Run(ctx context.Context, o setup.Options, parts []string) error {
	if !slices.Contains(parts, Part) || ctx.Err() != nil {
		return nil
	}
	began := time.Now()
	if err := measureAndPublish(ctx, o); err != nil {
		return fmt.Errorf("the part %s failed: %w", Part, err)
	}
	fmt.Fprintf(os.Stderr, "%s took %s\n", Part, time.Since(began).Round(time.Second))
	return nil
}

func measureAndPublish(ctx context.Context, o setup.Options) (err error) {
	if o.Against != "" || o.Systems != nil {
		return errors.New("it takes neither --against nor --systems")
	}
	o.Rounds, o.For, o.Warmup = cmp.Or(o.Rounds, 8), cmp.Or(o.For, 2*time.Second), cmp.Or(o.Warmup, time.Second)
	if o.Etcd, err = peers.FindEtcd(o.Etcd); err != nil {
		return err
	}

	var results []result
	for _, roundTrip := range roundTrips {
		res, err := measureScenario(ctx, o, roundTrip)
		if err != nil {
			return fmt.Errorf("%s: %w", res.name(), err)
		}
		results = append(results, res)
	}

	head := fmt.Sprintf("Measured %s at `%s`: %s. Systems: %s. Rounds: %d, of %v for each route.\n\n",
		time.Now().UTC().Format(time.DateOnly), o.Commit, o.Machine, results[0].versions, o.Rounds, o.For)
	res := results[0]
	if err := o.Publish(Part, head+formatTables(results), true); err != nil || o.Rounds < 2 || res.warnings != "" {
		return err
	}
	for _, pair := range [][2]int{{oncedEarly, oncedWaiting}, {oncedEarly, etcdEarly}} {
		r, other := res.routes[pair[0]], res.routes[pair[1]]
		figure := fmt.Sprintf("Time that a gateway adds with `respond-early`, nodes %s: p50 / p99 against %s", res.name(), other.name())
		if err := o.PublishHeadline(figure, r.formatRatio(other, 0.5)+" / "+r.formatRatio(other, 0.99), "responding-early"); err != nil {
			return err
		}
	}
	return nil
}

// measureScenario measures the delays, and then new clusters and proxies of both systems.
func measureScenario(ctx context.Context, o setup.Options, roundTrip time.Duration) (res result, err error) {
	res.roundTrip = roundTrip
	fmt.Fprintf(os.Stderr, "%s: %s\n", Part, res.name())
	dir, err := os.MkdirTemp("/dev/shm", "onced-bench-") // one disk would serve the syncs of three nodes one by one
	if err != nil {
		return res, err
	}
	defer os.RemoveAll(dir)

	delays := &delay.Delays{RoundTrip: roundTrip}
	defer delays.Close()
	if delays.Wrapper, err = delay.SyncWrapper(syncDelay); err != nil {
		return res, err
	}
	if res.measuredRoundTrip, err = delay.MeasureRoundTrip(ctx, roundTrip); err != nil {
		return res, err
	}
	if res.measuredSync, err = delay.MeasureSync(ctx, delays.Wrapper, dir); err != nil {
		return res, err
	}

	ours, err := peers.StartDistantOnced(ctx, o.Onced, o.OncedArgs, dir, delays)
	if err != nil {
		return res, err
	}
	defer ours.Stop()
	etcd, err := peers.StartDistantEtcd(ctx, o.Etcd, dir, delays)
	if err != nil {
		return res, err
	}
	defer etcd.Stop()
	res.versions = "onced " + ours.Version + ", etcd " + etcd.Version

	shop, callers := new(service), &http.Transport{MaxIdleConnsPerHost: maxIdleConnections}
	server := httptest.NewServer(shop)
	defer server.Close()
	defer callers.CloseIdleConnections()
	proxies := []*proxy{
		{system: "onced", cluster: ours, program: o.Onced, arguments: gatewayArguments},
		{system: "etcd", cluster: etcd, program: "/proc/self/exe", arguments: etcdProxyArguments},
	}
	for _, p := range proxies {
		if err := p.start(ctx, dir, server.URL); err != nil {
			return res, fmt.Errorf("%s: %w", p.system, err)
		}
		defer p.process.Kill()
		for _, path := range []string{waitingPath, earlyPath} {
			res.routes = append(res.routes,
				&route{system: p.system, isEarly: path == earlyPath, url: "http://" + p.address + path, service: shop, callers: callers})
		}
	}

	if err := measureAlternately(ctx, o, res.routes); err != nil {
		return res, err
	}
	for _, p := range proxies {
		changed, err := p.hasLeaderChanged(ctx)
		if err != nil {
			return res, err
		}
		if changed {
			res.warnings += fmt.Sprintf("\n**%s: the leader of %s has changed**, so its proxy may have called a follower.\n", res.name(), p.system)
		}
	}
	return res, nil
}

// measureAlternately warms the routes up, and then gives each one turn in each round, with the same arrivals.
func measureAlternately(ctx context.Context, o setup.Options, routes []*route) error {
	for _, r := range routes {
		if _, _, err := r.playTurn(ctx, 0, warmupPerSecond, o.Warmup); err != nil {
			return fmt.Errorf("%s: %w", r.name(), err)
		}
	}

	order := slices.Clone(routes)
	for round := range o.Rounds {
		for _, r := range order {
			latencies, early, err := r.playTurn(ctx, uint64(round), perSecond, o.For)
			if err != nil {
				return fmt.Errorf("%s: %w", r.name(), err)
			}
			r.turns, r.earlyResponses = append(r.turns, latencies), r.earlyResponses+early
		}
		slices.Reverse(order) // so a machine that gets steadily slower favours none
	}
	return nil
}
