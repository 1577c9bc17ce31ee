package client_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

func TestIgnoredNamespaceVariable(t *testing.T) {
	for _, c := range []struct {
		variable string
		options  []client.Option
		warns    bool
	}{
		{"shop", []client.Option{client.WithEnvironment()}, true},
		{"shop", []client.Option{client.WithEnvironment(), client.WithNamespace("default")}, false},
		{"shop", nil, false},
		{"default", []client.Option{client.WithEnvironment()}, false},
	} {
		t.Setenv("ONCED_NAMESPACE", c.variable)
		var log strings.Builder
		made := oncedtest.New(t).Client(append(c.options, client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))...)
		if made.Namespace() != "default" || strings.Contains(log.String(), "ONCED_NAMESPACE") != c.warns {
			t.Errorf("ONCED_NAMESPACE=%s with %d options: namespace %s, log %q; want default, and a warning: %t",
				c.variable, len(c.options), made.Namespace(), log.String(), c.warns)
		}
	}
}
