package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/onced/onced/client"
)

// takeClusterDown kills all nodes for longer than guards wait for a commit. Before that, it lets
// an order of each guard wait at a gate in the ledger, which opens when the nodes are dead.
// On a plain route only the guard that has the outcome can settle such an order. The
// consumers also get one for Tx, which must not become a dead letter.
func (f faultInjection) takeClusterDown(ctx context.Context) (string, error) {
	var paying sync.WaitGroup
	defer paying.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	db, err := pgx.Connect(ctx, f.ledgerURL)
	if err != nil {
		return "", err
	}
	defer db.Close(ctx)

	for _, guard := range slices.Backward(f.guards) { // the gateway last, because it limits the time of a request
		for _, via := range routesOf[guard] {
			if via.Path != plainPath && guard != consumerTier {
				continue
			}
			if err := f.blockOrderInLedger(ctx, db, via, &paying); err != nil {
				return "", err
			}
		}
	}

	// The gate must open within the lease, or the gateway breaks its request off. So the
	// wait for the nodes' end comes later.
	for _, node := range f.victims {
		if err := node.Signal(syscall.SIGKILL); err != nil {
			return "", err
		}
	}
	died := time.Now()
	f.callers.withLock(func() { f.callers.clusterDown = true })
	if _, err := db.Exec(ctx, "SELECT pg_advisory_unlock_all()"); err != nil {
		return "", err
	}
	for _, node := range f.victims {
		<-node.Done
	}

	sleep(ctx, f.duration)
	var held []*order
	f.callers.withLock(func() {
		f.callers.clusterDown = false
		held = slices.DeleteFunc(slices.Clone(f.callers.orders), func(o *order) bool { return !o.Held })
	})
	down := time.Since(died)

	if err := startAndAwaitReady(ctx, f.victims...); err != nil {
		return "", err
	}
	if err := f.system.(*oncedSystem).awaitCommits(ctx, held); err != nil {
		return "", err
	}
	paying.Wait()
	return fmt.Sprintf("all nodes were down for %.0f s, and then guards recorded %d outcomes", down.Seconds(), len(held)), nil
}

// blockOrderInLedger places orders until one has its key, and waits in the ledger for a lock of db.
func (f faultInjection) blockOrderInLedger(ctx context.Context, db *pgx.Conn, via route, paying *sync.WaitGroup) error {
	var o *order
	var placed time.Time
	return awaitSuccess(ctx, "an order of "+via.Guard+" at the gate", func(try context.Context) error {
		if time.Since(placed) > 5*lease { // the last one may have met a broken connection
			if o != nil {
				if _, err := db.Exec(try, "SELECT pg_advisory_unlock(1, $1)", o.Order); err != nil {
					return err
				}
			}
			o, placed = f.callers.nextOrder(via), time.Now()
			if _, err := db.Exec(try, "SELECT pg_advisory_lock(1, $1)", o.Order); err != nil {
				return err
			}
			next := o
			paying.Go(func() { f.callers.pay(ctx, next, "", waitTimeout+f.duration) })
		}
		err := db.QueryRow(try, "SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted "+
			"AND (classid, objid, objsubid) = (1, $1::int, 2)", o.Order).Scan()
		f.callers.withLock(func() { o.Held = err == nil })
		return err
	}, f.programs...)
}

// awaitCommits waits until the keys of the orders are committed.
func (o *oncedSystem) awaitCommits(ctx context.Context, orders []*order) error {
	for _, guard := range o.guards {
		c, err := o.client(guard)
		if err != nil {
			return err
		}
		defer c.Close()
		for _, each := range orders {
			if each.Route.Guard != guard {
				continue
			}
			what := fmt.Sprintf("the outcome of order %d on %s", each.Order, guard)
			if err := awaitSuccess(ctx, what, func(ctx context.Context) error {
				record, err := c.Get(ctx, client.GetRequest{Key: each.storedKey()})
				if err == nil && keyState(record.Status) != keyCommitted {
					err = fmt.Errorf("its key is %s", record.Status)
				}
				return err
			}, o.programs...); err != nil {
				return err
			}
		}
	}
	return nil
}
