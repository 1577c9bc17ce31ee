package client_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

func TestDo_DoubtReasonHasTheErrorsTypeButNotItsText(t *testing.T) {
	t.Parallel()
	secret := &fs.PathError{Op: "open", Path: "card-4242", Err: fs.ErrPermission}
	for want, cause := range map[string]error{
		"*errors.errorString": errors.New("card-4242"),
		"*fs.PathError":       fmt.Errorf("charge: %w", errors.Join(secret, errors.New("and more"))),
		"timeout":             fmt.Errorf("card-4242: %w", context.DeadlineExceeded),
		"context.Canceled":    context.Canceled,
	} {
		c := oncedtest.New(t).Client()
		client.Do(t.Context(), c, client.Call{Key: "order-0001"}, func(context.Context, client.Attempt) (int, error) { return 0, cause })
		if err := c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		rec, err := c.Get(t.Context(), client.GetRequest{Key: "order-0001"})
		if err != nil || !strings.Contains(rec.DoubtReason, want) || strings.Contains(rec.DoubtReason, "4242") {
			t.Errorf("want a doubt's reason with %s and without the error's text, got %+v, %v", want, rec, err)
		}
	}
}
