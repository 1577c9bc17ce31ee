package oncedtest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

// Middleware reads the policy before it claims a key.
func TestNamespaceIsCreatedByItsFirstRead(t *testing.T) {
	t.Parallel()
	ns, err := oncedtest.New(t).Client(client.WithNamespace("shop")).GetNamespace(t.Context())
	if err != nil || ns.Name != "shop" {
		t.Errorf("GetNamespace of a new namespace = %+v, %v; want shop to be created", ns, err)
	}
}

func TestNamespacesHaveTheResponseLimitOfANewCluster(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	cluster.KeepForever("ledger")
	for _, name := range []string{"default", "shop", "ledger"} {
		ns, err := cluster.Client(client.WithNamespace(name)).GetNamespace(t.Context())
		if err != nil || *ns.Policy.MaxResponseBytes != 256<<10 {
			t.Errorf("GetNamespace of %s = %+v, %v; want maxResponseBytes of 256 KiB", name, ns, err)
		}
	}
}

func TestKeepForeverPanicNamesTheInvalidNamespace(t *testing.T) {
	t.Parallel()
	defer func() {
		if said := fmt.Sprint(recover()); !strings.Contains(said, `KeepForever("My Shop")`) {
			t.Errorf("KeepForever with an invalid name panicked with %q, want the call and the name in it", said)
		}
	}()
	oncedtest.New(t).KeepForever("My Shop")
}

func TestAdvanceForgetsMoreKeysThanOneSweepDoes(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	cluster.ForgetAfterRetention("default")
	c := cluster.Client()
	key := func(n int) string { return fmt.Sprintf("order-%06d", n) }
	for n := range 250 {
		if _, err := client.Do(t.Context(), c, client.Call{Key: key(n)}, func(context.Context, client.Attempt) (int, error) { return n, nil }); err != nil {
			t.Fatal(err)
		}
	}
	cluster.SetDown(true) // the time passes all the same
	cluster.Advance(8 * day)
	cluster.SetDown(false)
	if _, err := c.Get(t.Context(), client.GetRequest{Key: key(249)}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("Get of the last of 250 keys after their retention: error = %v, want ErrNotFound", err)
	}
}
