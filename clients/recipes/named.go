package recipes

import (
	"fmt"
	"regexp"

	"github.com/onced/onced/client"
)

// Named has the recipes with a name in their keys, so that two jobs never pass for each other:
//
//	recipes.Named("payouts").Nightly(ctx, c, night, pay)
//
// Give every new job its own name. Never change the name of one that has run: its keys would
// change, and its work could run again. Named("") has the keys of a job that has run without a name.
type Named string

var validName = regexp.MustCompile(`^[\w.-]*$`)

// check returns an error if the name could make a key ambiguous.
func (name Named) check() error {
	if !validName.MatchString(string(name)) {
		return fmt.Errorf("the name %q may have only letters, digits and . _ -", name)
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
