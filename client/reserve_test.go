package client_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
)

// The record says who has claimed the key, even if the caller sets no holder.
func TestHolder(t *testing.T) {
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

// Only callers with the credentials of the first call get the outcome. Credentials
// never decide who may execute.
func TestOtherCredentials(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	alice, bob := payCall, payCall
	alice.CredentialHash, bob.CredentialHash = "aaaa", "bbbb"
	if _, err := client.Do(t.Context(), c, alice, func(context.Context, client.Attempt) (int, error) { return 1, nil }); err != nil {
		t.Fatal(err)
	}
	_, err := client.Do(t.Context(), c, bob, mustNotRun(t))
	assertErrorIs(t, err, client.ErrOtherCredentials)
	if p := mustAPIError(t, err); p.Record != nil {
		t.Errorf("a caller with other credentials got the record %+v, want none", p.Record)
	}
}

// When the caller rule has changed, a key that was formed by the old rule is refused,
// and work that was done under the former name is not repeated.
func TestCallerRuleChanges(t *testing.T) {
	t.Parallel()
	mc, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	nw.setPolicy(t, "default", `{"caller":"header:X-Old"}`)
	epoch := func() uint32 {
		ns, err := c.GetNamespace(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return ns.CallerEpoch
	}
	old := client.Call{Key: "formed-by-the-old-rule", CallerEpoch: epoch(), KeyBorn: time.Now().Add(clockOffset)}
	if _, err := client.Do(t.Context(), c, old, func(context.Context, client.Attempt) (int, error) { return 7, nil }); err != nil {
		t.Fatal(err)
	}
	if born := mc.storedRecord(t, old.Key).KeyBorn.Std(); !born.Equal(old.KeyBorn.Truncate(time.Millisecond)) {
		t.Errorf("the record's KeyBorn is %s, want %s", born, old.KeyBorn)
	}
	nw.setPolicy(t, "default", `{"caller":"header:X-New"}`)
	_, err := client.Do(t.Context(), c, old, mustNotRun(t))
	assertErrorIs(t, err, client.ErrCallerChanged)
	today := client.Call{Key: "formed-by-the-new-rule", CallerEpoch: epoch(), FormerKeys: []string{old.Key}}
	out, err := client.Do(t.Context(), c, today, func(context.Context, client.Attempt) (int, error) { return 0, errConnReset })
	if err != nil || out.Value != 7 || !out.Replayed || out.Record.Key != old.Key {
		t.Errorf("Do with a former key = %+v, %v; want 7, replayed from the former key's record", out, err)
	}
}
