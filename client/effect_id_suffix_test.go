package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

func TestEffectIDWithAppendsASuffixOrFailsWithoutAnID(t *testing.T) {
	t.Parallel()
	c := oncedtest.New(t).Client()
	for _, suffix := range []string{"", "-charge"} {
		var id string
		send := func(_ context.Context, a client.Attempt) (string, error) {
			id = a.EffectID
			return a.EffectIDWith(suffix)
		}
		out, err := client.Do(t.Context(), c, client.Call{Key: "redriven" + suffix, RedriveFor: time.Hour}, send)
		if err != nil || len(id) != 32 || out.Value != id+suffix {
			t.Errorf("EffectIDWith of the id %q = %q, %v; want an id of 32 characters and the suffix %q",
				id, out.Value, err, suffix)
		}
		_, err = client.Do(t.Context(), c, client.Call{Key: "ordinary" + suffix}, send)
		if _, uncertain := errors.AsType[*client.UncertainError](err); !uncertain || !errors.Is(err, client.ErrNoEffectID) {
			t.Errorf("EffectIDWith without RedriveFor: error = %v, want an UncertainError with ErrNoEffectID", err)
		}
	}
}
