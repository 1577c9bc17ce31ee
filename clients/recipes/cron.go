package recipes

import (
	"context"
	"time"

	"github.com/onced/onced/client"
)

// Nightly runs a job once a night, although cron starts it on every machine. The others
// wait for it and get its result.
func (name Named) Nightly(ctx context.Context, c *client.Client, night time.Time, job func(context.Context) (string, error)) (report string, err error) {
	if err := name.check(); err != nil {
		return "", err
	}
	key, err := name.key("nightly", "job", night.Format(time.DateOnly))
	if err != nil {
		return "", err
	}
	call := client.Call{
		Key:       key,
		Operation: "nightly",
		Request:   map[string]string{"date": night.Format(time.DateOnly)},
		Lease:     5 * time.Minute, // if the machine dies, the others notice it after this time
		Wait:      time.Hour,       // longer than the job takes
	}
	out, err := client.Do(ctx, c, call, func(ctx context.Context, _ client.Attempt) (string, error) { return job(ctx) })
	if after(err) == done {
		return out.Value, nil // the report is empty if it was not kept
	}
	return out.Value, err
}
