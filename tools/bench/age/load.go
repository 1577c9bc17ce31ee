package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/client"
)

// The responses have each power of two from smallest to largest equally often.
const (
	sizes    = 13
	smallest = 64
	largest  = smallest << (sizes - 1)
)

// load starts guarded operations at a steady rate, however long they take.
type load struct {
	client *client.Client
	end    context.CancelFunc
	calls  sync.WaitGroup

	mu           sync.Mutex
	took         []time.Duration // since the last p99
	done, failed int
	first        error
}

func startLoad(ctx context.Context, urls []string, rate int) (*load, error) {
	c, err := client.New(client.WithEndpoints(urls...))
	if err != nil {
		return nil, err
	}
	starting, end := context.WithCancel(ctx)
	l := &load{client: c, end: end}
	l.calls.Go(func() {
		for i, began := 0, time.Now(); starting.Err() == nil; i++ {
			due := began.Add(time.Duration(i) * time.Second / time.Duration(rate))
			time.Sleep(time.Until(due))
			l.calls.Go(func() { l.note(due, l.operate(ctx, i)) })
		}
	})
	return l, nil
}

// operate runs a new key, and repeats every tenth.
func (l *load) operate(ctx context.Context, i int) error {
	noise := make([]byte, smallest<<(i%sizes)*3/4)
	_, _ = rand.Read(noise)
	response := base64.StdEncoding.EncodeToString(noise)[len(`""`):]
	ask := client.ReserveRequest{Key: "age-" + rand.Text()}
	got, err := l.client.Reserve(ctx, ask)
	if err != nil {
		return err
	}
	if _, err = l.client.Commit(ctx, client.CommitRequest{Key: ask.Key, Token: got.Claim.Token, Response: response}); err != nil || i%10 != 0 {
		return err
	}
	if got, err = l.client.Reserve(ctx, ask); err == nil && (got.Claim != nil || string(got.Record.Response) != `"`+response+`"`) {
		return errors.New("the outcome of " + ask.Key + " was not replayed")
	}
	return err
}

func (l *load) note(due time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.took = append(l.took, time.Since(due))
	if err == nil {
		l.done++
	} else if l.failed++; l.first == nil {
		l.first = err
	}
}

// p99 returns, in milliseconds, that of the operations that have ended since its last call.
func (l *load) p99() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := l.took
	if l.took = nil; len(took) == 0 {
		return 0
	}
	slices.Sort(took)
	return took[(len(took)-1)*99/100].Seconds() * 1000
}

// stop waits for the operations, and returns an error if any has failed.
func (l *load) stop() error {
	l.end()
	l.calls.Wait()
	_ = l.client.Close()
	if l.failed > 0 {
		return fmt.Errorf("%d of %d operations failed, the first: %w", l.failed, l.done+l.failed, l.first)
	}
	return nil
}
