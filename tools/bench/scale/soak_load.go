package scale

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/onced/onced/client"
)

const (
	tickInterval      = time.Second // the calls of one tick begin together, and so share log entries
	shortKeysPerTick  = 11
	keptKeysPerTick   = 5
	soakResponseSizes = 12 // responses of 64 bytes to 128 KiB

	// actionTimeout is less than the ttl, so a repeat within an action is always replayed.
	actionTimeout = soakTTL - 5*time.Second
)

// effectCounter counts how often the work of each key has run.
type effectCounter struct {
	mu   sync.Mutex
	runs map[string]int
}

func (e *effectCounter) add(key string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.runs[key]++
}

// keysRunTwice returns the keys that ran more than once.
func (e *effectCounter) keysRunTwice() (keys []string) {
	for key, runs := range e.runs {
		if runs > 1 {
			keys = append(keys, key)
		}
	}
	return keys
}

// callerAction is what a caller does with one key, or on one connection. It is given the number of its tick.
type callerAction func(ctx context.Context, number int) error

// soakLoad is the fixed load of the part life.
type soakLoad struct {
	cluster  *cluster
	short    *client.Client // of a service that stays connected
	kept     *client.Client
	operator *client.Client
	effects  effectCounter

	mu       sync.Mutex // guards all below
	keptKeys []string   // in the order of their commits
	actions  int
	failures []error
}

// run begins the actions of each tick until ctx ends, and then lets those finish that have begun.
func (l *soakLoad) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	tick := time.Tick(tickInterval)
	for number := 0; ; number++ {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		for i := range shortKeysPerTick {
			running.Go(func() { l.runAction(ctx, l.runAndReplay, number*shortKeysPerTick+i) })
		}
		for range keptKeysPerTick {
			running.Go(func() { l.runAction(ctx, l.runKeptKey, number) })
		}
		running.Go(func() { l.runAction(ctx, l.runWithWaitingDuplicate, number) })
		others := []callerAction{
			l.releaseThenRun, l.repeatOldKeptKey, l.failAndReplay, l.readEventStream, l.releaseThenRun,
			l.doubtAndResolve, l.connectAndClose,
		}
		running.Go(func() { l.runAction(ctx, others[number%len(others)], number) })
	}
}

func (l *soakLoad) runAction(ctx context.Context, action callerAction, number int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), actionTimeout)
	defer cancel()
	err := action(ctx, number)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.actions++
	if err != nil {
		l.failures = append(l.failures, fmt.Errorf("%s: %w", time.Now().UTC().Format(time.TimeOnly), err))
	}
}

// countedWork returns a function that counts its effect, and responds with text.
func (l *soakLoad) countedWork(text string) func(context.Context, client.Attempt) (string, error) {
	return func(_ context.Context, a client.Attempt) (string, error) {
		l.effects.add(a.Key)
		return text, nil
	}
}

// callAndCheck makes a call, and checks that its response is text.
func (l *soakLoad) callAndCheck(ctx context.Context, c *client.Client, call client.Call, text string) error {
	got, err := client.Do(ctx, c, call, l.countedWork(text))
	if err == nil && got.Value != text {
		return fmt.Errorf("the key %s got the response of another", call.Key)
	}
	return err
}

func newCall() client.Call { return client.Call{Key: rand.Text(), Operation: "orders.pay"} }

// randomLetters returns a text that cannot be compressed, and that has nothing to redact.
func randomLetters(n int) string {
	text := make([]byte, n)
	_, _ = rand.Read(text)
	for i, b := range text {
		text[i] = 'a' + b%26
	}
	return string(text)
}

// expectError returns an error unless err is want.
func expectError(err, want error) error {
	if errors.Is(err, want) {
		return nil
	}
	return fmt.Errorf("got %v, want %v", err, want)
}

// runAndReplay runs a new key, and repeats every fourth.
func (l *soakLoad) runAndReplay(ctx context.Context, number int) error {
	call, text := newCall(), randomLetters(smallestResponse<<(number%soakResponseSizes))
	if err := l.callAndCheck(ctx, l.short, call, text); err != nil || number%4 != 0 {
		return err
	}
	return l.callAndCheck(ctx, l.short, call, text)
}

func (l *soakLoad) runKeptKey(ctx context.Context, _ int) error {
	call := newCall()
	if err := l.callAndCheck(ctx, l.kept, call, call.Key); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keptKeys = append(l.keptKeys, call.Key)
	return nil
}

// keptSoFar returns the kept keys, oldest first.
func (l *soakLoad) keptSoFar() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.keptKeys
}

// repeatOldKeptKey repeats a kept key of half the present age.
func (l *soakLoad) repeatOldKeptKey(ctx context.Context, _ int) error {
	keys := l.keptSoFar()
	if len(keys) == 0 {
		return nil
	}
	return l.repeatKept(ctx, l.kept, keys[len(keys)/2])
}

// repeatKept repeats a kept key, which must be replayed or refused.
func (l *soakLoad) repeatKept(ctx context.Context, c *client.Client, key string) error {
	call := newCall()
	call.Key = key
	got, err := client.Do(ctx, c, call, l.countedWork("again"))
	if err != nil {
		return expectError(err, client.ErrExpired)
	}
	if got.Value != key {
		return errors.New("it has run again")
	}
	return nil
}

// releaseThenRun releases a key before its effect, and then runs it.
func (l *soakLoad) releaseThenRun(ctx context.Context, _ int) error {
	call := newCall()
	_, err := client.Do(ctx, l.short, call, func(context.Context, client.Attempt) (string, error) {
		return "", client.NotStarted(errors.New("connection refused"))
	})
	call.Wait = actionTimeout // a slow release goes on in the background
	return errors.Join(expectError(err, client.ErrNotStarted), l.callAndCheck(ctx, l.short, call, call.Key))
}

// runToError has an effect that ends with cause. The call and its repeat must both get want.
func (l *soakLoad) runToError(ctx context.Context, call client.Call, cause, want error) error {
	_, first := client.Do(ctx, l.short, call, func(context.Context, client.Attempt) (string, error) {
		l.effects.add(call.Key)
		return "", cause
	})
	call.Wait = actionTimeout // a slow report of doubt goes on in the background
	return errors.Join(expectError(first, want), expectError(l.callAndCheck(ctx, l.short, call, ""), want))
}

func (l *soakLoad) failAndReplay(ctx context.Context, _ int) error {
	return l.runToError(ctx, newCall(), client.Failed("declined", errors.New("the card was declined")),
		client.ErrFailed)
}

// doubtAndResolve leaves a key uncertain, until an operator gives the verdict.
func (l *soakLoad) doubtAndResolve(ctx context.Context, _ int) error {
	call := newCall()
	if err := l.runToError(ctx, call, errors.New("timeout"), client.ErrUncertain); err != nil {
		return err
	}
	record, err := l.operator.Get(ctx, client.GetRequest{Key: call.Key})
	if err != nil {
		return err
	}
	_, err = l.operator.Resolve(ctx, client.ResolveRequest{
		Key: call.Key, Token: record.Token, Verdict: "committed", Response: call.Key,
		Reason: "it is in the ledger", Actor: "bench",
	})
	return errors.Join(err, l.callAndCheck(ctx, l.short, call, call.Key))
}

// runWithWaitingDuplicate holds a key while a duplicate waits for it, on a connection that it opens for that.
// Every other duplicate leaves before the outcome.
func (l *soakLoad) runWithWaitingDuplicate(ctx context.Context, number int) error {
	visitor, err := l.newNodeClient(l.node(number), shortNamespace)
	if err != nil {
		return err
	}
	defer visitor.Close()

	call := newCall()
	call.Wait = actionTimeout
	waiting, leave := context.WithCancel(ctx)
	defer leave()

	var duplicate sync.WaitGroup
	var waited error
	_, err = client.Do(ctx, l.short, call, func(ctx context.Context, _ client.Attempt) (string, error) {
		l.effects.add(call.Key)
		duplicate.Go(func() { waited = l.callAndCheck(waiting, visitor, call, call.Key) })
		err := pause(ctx, tickInterval/2)
		if number%2 == 0 {
			leave()
		}
		return call.Key, err
	})

	duplicate.Wait()
	if errors.Is(waited, context.Canceled) {
		return err
	}
	return errors.Join(err, waited)
}

// readEventStream opens the stream of events, as the console does, and leaves it.
func (l *soakLoad) readEventStream(ctx context.Context, number int) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, l.node(number).URL+"/v1/events", nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+l.cluster.Token)
	res, err := l.cluster.Client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("the stream of events: %s", res.Status)
	}
	_, err = io.CopyN(io.Discard, res.Body, 1000)
	return err
}

// connectAndClose connects and says nothing, as the check of a load balancer does.
func (l *soakLoad) connectAndClose(ctx context.Context, number int) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", l.node(number).HTTP)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (l *soakLoad) node(number int) *node { return l.cluster.Members[number%len(l.cluster.Members)] }

// newNodeClient returns a new client of one node, with a holder of its own. It has no log: a client
// that is closed right after it has left a call says each time that it could not make sure of its claim.
func (l *soakLoad) newNodeClient(n *node, namespace string) (*client.Client, error) {
	return client.New(client.WithEndpoints(n.URL), client.WithoutDiscovery(), client.WithNamespace(namespace),
		client.WithCAFile(l.cluster.CAFile), client.WithToken(l.cluster.token), client.WithHolder(rand.Text()),
		client.WithLogger(slog.New(slog.DiscardHandler)))
}
