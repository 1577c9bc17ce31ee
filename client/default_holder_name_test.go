package client_test

import (
	"context"
	"strings"
	"testing"

	"github.com/onced/onced/client"
)

// The record says who has claimed the key, even if the caller sets no holder.
func TestHolderNameComesFromCallClientOrProcess(t *testing.T) {
	t.Parallel()
	mc, nw := newClusterAndNetwork()
	for name, test := range map[string]struct {
		opts []client.Option
		call string
		want string
	}{
		"computed":      {nil, "", " pid "},
		"of the client": {[]client.Option{client.WithHolder("till 4, shop/v2")}, "", "till 4, shop/v2"},
		"of the call":   {[]client.Option{client.WithHolder("till 4, shop/v2")}, "night run", "night run"},
	} {
		mine := client.Call{Key: "holder-" + strings.ReplaceAll(name, " ", "-"), Holder: test.call}
		if _, err := client.Do(t.Context(), newClient(t, nw, test.opts...), mine,
			func(context.Context, client.Attempt) (int, error) { return 1, nil }); err != nil {
			t.Fatal(err)
		}
		if got := mc.storedRecord(t, mine.Key).Holder; !strings.Contains(got, test.want) {
			t.Errorf("%s: the record's holder is %q, want it to contain %q", name, got, test.want)
		}
	}
	if _, err := client.New(client.WithHolder("two\nlines")); err == nil {
		t.Error("New accepted a holder of two lines")
	}
}
