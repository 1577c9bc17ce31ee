package recipes_test

import (
	"context"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/oncedtest"
)

func TestRecipesWithDifferentNamesUseSeparateKeys(t *testing.T) {
	t.Parallel()
	c, ctx := oncedtest.New(t).Client(), t.Context()
	var ran []recipes.Named
	for _, name := range []recipes.Named{"", "a", "b", "a"} {
		run := func() error { ran = append(ran, name); return nil }
		name.Nightly(ctx, c, time.Date(2026, 12, 26, 0, 0, 0, 0, time.UTC), func(context.Context) (string, error) { return "", run() })
		name.Fulfil(ctx, c, "7001", []recipes.Step{{Name: "pay", Do: func(context.Context, string) error { return run() }}})
		name.Import(ctx, c, "june.csv", []recipes.Row{{ID: "7"}}, func(context.Context, recipes.Row) error { return run() })
		event := httptest.NewRequest("POST", "/", nil)
		event.Header.Set("Webhook-Id", "7001")
		name.Webhook(c, func([]byte) error { return run() }).ServeHTTP(httptest.NewRecorder(), event)
	}
	if want := []recipes.Named{"", "", "", "", "a", "a", "a", "a", "b", "b", "b", "b"}; !slices.Equal(ran, want) {
		t.Errorf("the recipes ran under the names %q, want %q", ran, want)
	}
	// The recipes in the other languages have the same keys.
	for _, key := range []string{
		"nightly:2026-12-26", "job:a:2026-12-26", "event:7001", "webhook:a:7001", "june.csv:7", "import:a:june.csv:7",
		"fulfil:7001", "step:pay:7001", "workflow:a:7001", "workflow-step:a:pay:7001",
	} {
		if _, err := c.Get(ctx, client.GetRequest{Key: key}); err != nil {
			t.Errorf("no recipe has used the key %s: %v", key, err)
		}
	}
	if err := recipes.Named("a:b").Fulfil(ctx, c, "7002", nil); err == nil {
		t.Error("a name with a colon is accepted")
	}
}
