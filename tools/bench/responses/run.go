// Package responses measures large responses: how many cross a long link, and how they delay small
// operations between near nodes.
package responses

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/tools/bench/setup"
)

// Part is the name of the part, and of its block in the page.
const Part = "responses"

// sizes are the default limit of a response, and the largest.
var sizes = []int{fsm.DefaultMaxResponseBytes, fsm.MaxResponseBytes}

// Run measures and publishes its part, if that is among the parts.
func Run(ctx context.Context, o setup.Options, parts []string) error {
	if !slices.Contains(parts, Part) || ctx.Err() != nil {
		return nil
	}
	o.Rounds, o.For = cmp.Or(o.Rounds, 5), cmp.Or(o.For, 2*time.Second)

	far, err := measureLongLinks(ctx, o)
	if err != nil {
		return fmt.Errorf("%s, over long links: %w", Part, err)
	}
	near, err := measureSmallOperations(ctx, o)
	if err != nil {
		return fmt.Errorf("%s, beside small operations: %w", Part, err)
	}
	return o.Publish(Part, fmt.Sprintf("Measured %s at `%s`: %s. Rounds: %d, of %v each.\n\n%s\n%s",
		time.Now().UTC().Format(time.DateOnly), o.Commit, o.Machine, o.Rounds, o.For, far, near), true)
}

func formatSize(bytes int) string { return fmt.Sprintf("%d KiB", bytes>>10) }
