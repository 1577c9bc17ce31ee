package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// runResult is what a run has seen.
type runResult struct {
	orders []*order
	ledger []ledgerEntry
	faults int
	took   time.Duration
	outage time.Duration // the longest while a single node had a fault
	idle   []string      // programs that have a way to the ledger, and wrote no line
}

// runUnderFaults makes one run in dir. After an error the result has what could still be read.
func runUnderFaults(ctx context.Context, o options, dir string, newSystem func(*rig) system) (res runResult, err error) {
	r := &rig{options: o, dir: dir}
	r.system = newSystem(r)
	defer r.close()
	if err := r.start(ctx); err != nil {
		return res, err
	}
	tries, err := os.Create(filepath.Join(dir, "tries.jsonl"))
	if err != nil {
		return res, err
	}
	defer tries.Close()
	r.callers = newCallers(o.seed, burstRoutes(o.guards), r.guardURLs, tries)
	r.callers.no500s = o.comparing // they would count against the system whose run takes longest
	if r.queue != nil {
		r.queue.listen(r.callers)
	}

	calling, stopCalling := context.WithCancel(ctx)
	defer stopCalling()
	placing, stopPlacing := context.WithCancel(calling)
	var load sync.WaitGroup
	load.Go(func() { r.callers.run(calling, placing, o.rate) })
	err = r.injectAll(ctx, &res)
	if ours, ok := r.system.(*oncedSystem); ok && err == nil {
		err = ours.awaitBatches(ctx)
	}
	if err != nil {
		stopCalling()
	}
	stopPlacing()
	load.Wait()
	if err == nil {
		err = r.callers.awaitRedrives(ctx)
	}
	if err == nil {
		err = r.callers.repeatOrders(ctx)
	}
	return res, errors.Join(err, r.collectResults(ctx, &res))
}

// injectAll injects faults until both the rounds and the time are over.
func (r *rig) injectAll(ctx context.Context, res *runResult) error {
	log, err := os.Create(filepath.Join(r.dir, "faults.log"))
	if err != nil {
		return err
	}
	defer log.Close()

	if err := r.callers.awaitProgress(ctx, r.programs...); err != nil {
		return err
	}
	r.callers.takeLongestOutage()

	rng, began := rand.New(rand.NewPCG(r.seed, 1<<63)), time.Now()
	for n := 0; ; n++ {
		faults := scheduleRound(rng, r.faults, r.programsToUpgrade())
		if n == 0 && r.outage > 0 { // after the upgrade, because guards of 0.1.0 give up their outcomes
			faults = append(faults, fault{kind: "outage", target: "cluster", duration: r.outage})
		}
		for _, f := range faults {
			if res.took = time.Since(began); n >= r.rounds && res.took >= r.length {
				return r.awaitConsumers(ctx)
			}

			at := time.Now().Format(timeLayout)
			proof, err := r.injectFault(ctx, f)
			if err != nil {
				return fmt.Errorf("%s at %s: %w", f, at, err)
			}

			res.faults++
			outage := r.callers.takeLongestOutage()
			if f.target == "leader" || f.target == "follower" {
				res.outage = max(res.outage, outage)
			}
			fmt.Fprintf(io.MultiWriter(os.Stdout, log), "%s %-18s %s; outage %.1f s\n", at, f, proof, outage.Seconds())
		}
	}
}

// collectResults reads the keys and then the ledger, and saves both as evidence.
func (r *rig) collectResults(ctx context.Context, res *runResult) (err error) {
	if r.queue != nil {
		r.queue.close()
	}
	orders := r.callers.orders
	// A guard may still be settling a key. One that stays unsettled is left to the judge.
	for began := time.Now(); ; sleep(ctx, lease) {
		if err := r.system.readKeyStates(ctx, orders); err != nil {
			return err
		}
		if time.Since(began) > waitTimeout/3 || !slices.ContainsFunc(orders, func(o *order) bool { return !o.State.isFinal() }) {
			break
		}
	}
	if res.ledger, err = r.readLedger(ctx); err != nil {
		return err
	}
	res.orders, res.idle = orders, idleWriters(r.programsIn("service", "python", "typescript", "orm", consumerTier), res.ledger)
	return errors.Join(r.writeFile("orders.jsonl", jsonLines(orders)), r.writeFile("ledger.jsonl", jsonLines(res.ledger)))
}

func jsonLines[T any](all []T) string {
	var text bytes.Buffer
	for _, each := range all {
		_ = json.NewEncoder(&text).Encode(each)
	}
	return text.String()
}
