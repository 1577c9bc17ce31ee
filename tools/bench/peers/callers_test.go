package peers

import (
	"context"
	"errors"
	"testing"
)

func TestWrongResponseFailsTheMeasurement(t *testing.T) {
	right := func(context.Context, string) error { return nil }
	wrong := func(context.Context, string) error { return errWrongResponse }
	for name, c := range map[string]systemClient{
		"under load":     {guard: wrong, replay: right},
		"when read back": {guard: right, replay: wrong},
	} {
		s := fakeSystem{client: c}
		if _, err := measureBriefly(t, s, s, twoCallers); !errors.Is(err, errWrongResponse) {
			t.Errorf("a wrong response %s: error = %v, want %q", name, err, errWrongResponse)
		}
	}
}
