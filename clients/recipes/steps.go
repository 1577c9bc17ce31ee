package recipes

import (
	"context"
	"time"

	"github.com/onced/onced/client"
)

// Step is one effect of an order. Name is part of its key, so it must never change.
type Step struct {
	Name string
	Do   func(ctx context.Context, order string) error
}

// Fulfil does the steps of an order in turn, each once. If the program dies between two
// steps, a retry within 24 hours does the rest. A step that is itself uncertain stops
// the order until its key is resolved.
func (name Named) Fulfil(ctx context.Context, c *client.Client, order string, steps []Step) error {
	if err := name.check("workflow"); err != nil {
		return err
	}
	key, err := name.key("fulfil", "workflow", order)
	if err != nil {
		return err
	}
	call := client.Call{Key: key, Operation: "fulfil", Request: order, RedriveFor: 24 * time.Hour}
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
	return err
}

// Fulfil is Named.Fulfil without a name. New programs should give theirs one.
func Fulfil(ctx context.Context, c *client.Client, order string, steps []Step) error {
	return Named("").Fulfil(ctx, c, order, steps)
}

func (name Named) doStep(ctx context.Context, c *client.Client, order string, step Step) error {
	key, err := name.key("step", "workflow-step", step.Name, order)
	if err != nil {
		return err
	}
	// The TTL must outlast the order's window, or a retry could not replay the step.
	call := client.Call{Key: key, Operation: step.Name, Request: order, TTL: 72 * time.Hour}
	_, err = client.Do(ctx, c, call, func(ctx context.Context, _ client.Attempt) (bool, error) { return true, step.Do(ctx, order) })
	return err
}
