package recipes

import (
	"fmt"
	"log/slog"
	"regexp"
	"sync"

	"github.com/onced/onced/client"
)

// Named has the recipes with a name in their keys, so that two jobs never pass for each other:
//
//	recipes.Named("payouts").Nightly(ctx, c, night, pay)
//
// Give every new job a name. Never add or change the name of one that has run: its keys would
// change, and its work could run again.
type Named string

var (
	validName    = regexp.MustCompile(`^[\w.-]*$`)
	warnedNoName sync.Map // by kind of work
)

// check returns an error if the name could make a key ambiguous, and warns once if there is none.
func (name Named) check(kind string) error {
	if !validName.MatchString(string(name)) {
		return fmt.Errorf("the name %q may have only letters, digits and . _ -", name)
	}
	if name != "" {
		return nil
	}
	if _, warned := warnedNoName.LoadOrStore(kind, true); !warned {
		slog.Warn("this " + kind + " has no name: it skips what another without a name has done. Give each new one a name, but none that has run")
	}
	return nil
}

// key returns the key of some work. It begins with unnamed, or with kind and the name.
func (name Named) key(unnamed, kind string, parts ...string) (string, error) {
	if name == "" {
		return client.KeyOf(append([]string{unnamed}, parts...)...)
	}
	return client.KeyOf(append([]string{kind, string(name)}, parts...)...)
}
