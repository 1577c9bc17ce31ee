package recipes

import (
	"context"
	"time"

	"github.com/onced/onced/client"
)

const (
	// orderWindow is for how long a retry goes on with an order.
	orderWindow = 7 * 24 * time.Hour
	// stepTTL must be longer than orderWindow, or a retry could repeat a step that the
	// cluster has forgotten.
	stepTTL = 2 * orderWindow
)

// Step is one effect of an order. Name is part of its key, so it must never change.
type Step struct {
	Name string
	Do   func(ctx context.Context, order string) error
}

// Fulfil does the steps of an order in turn, each once. If the program dies between two
// steps, a retry within 7 days does the rest. A step that is itself uncertain stops
// the order until its key is resolved.
//
// After the 7 days the order needs an operator. The verdict not_applied on the order opens
// a new window at the next retry, so it is safe only if the record of each finished step
// outlasts that window. Otherwise do the remaining steps by hand, and resolve the order as
// committed.
func (name Named) Fulfil(ctx context.Context, c *client.Client, order string, steps []Step) error {
	if err := name.check(); err != nil {
		return err
	}
	key, err := name.key("fulfil", "workflow", order)
	if err != nil {
		return err
	}
	// With the ttl of its steps, the record of an order outlasts theirs.
	call := client.Call{Key: key, Operation: "fulfil", Request: order, RedriveFor: orderWindow, TTL: stepTTL}
	// A retry runs this function again, so it must have no effect of its own.
	_, err = client.Do(ctx, c, call, func(ctx context.Context, _ client.Attempt) (bool, error) {
		for _, step := range steps {
			err := name.doStep(ctx, c, order, step)
			if failure, ok := err.(*client.FailedError); ok { // it is recorded, so every attempt would meet it
				return false, client.AllAttempts(client.Failed(failure.Code, err))
			}
			if err != nil {
				return false, err
			}
		}
		return true, nil
	})
	return byVerdict(key, err)
}

func (name Named) doStep(ctx context.Context, c *client.Client, order string, step Step) error {
	key, err := name.key("step", "workflow-step", step.Name, order)
	if err != nil {
		return err
	}
	call := client.Call{Key: key, Operation: step.Name, Request: order, TTL: stepTTL}
	_, err = client.Do(ctx, c, call, func(ctx context.Context, _ client.Attempt) (bool, error) { return true, step.Do(ctx, order) })
	return byVerdict(key, err)
}

// byVerdict takes the error of client.Do. The verdict counts, also if the response is
// missing, cannot be decoded or has expired.
func byVerdict(key string, err error) error {
	switch after(err) {
	case done:
		return nil
	case failed:
		if _, ok := err.(*client.FailedError); !ok {
			return &client.FailedError{Key: key, Code: "failed", Replayed: true}
		}
	}
	return err
}
