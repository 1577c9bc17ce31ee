// Package scenes measures onced under the load of package surge, which does not wait: a killed
// leader, more orders than fit, a crowd of new callers, and fleets of separate connections.
package scenes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/tools/bench/peers"
	"github.com/onced/onced/tools/bench/setup"
)

const goodputPart = "goodput"

// SurgeParts returns the rows of the table surge.
func SurgeParts() (parts []string) {
	for _, s := range surgeScenarios {
		parts = append(parts, s.part)
	}
	return parts
}

// Parts returns the names of all parts.
func Parts() []string { return slices.Concat(SurgeParts(), FleetParts(), []string{goodputPart}) }

// The names of the systems, as in --systems.
const (
	nameOnced   = "onced"
	nameAgainst = "onced-against"
	nameEtcd    = "etcd"
)

// runner measures parts.
type runner struct {
	setup.Options
	root   string // of the repository
	builds []*oncedBuild
	seed   uint64 // of the last load
}

// Run measures those of the parts that are its own. Each is published when it ends. One that
// fails does not stop the others.
func Run(ctx context.Context, o setup.Options, parts []string) error {
	if !slices.ContainsFunc(Parts(), func(part string) bool { return slices.Contains(parts, part) }) {
		return nil
	}

	root, err := os.Getwd()
	if err != nil {
		return err
	}
	r, err := newRunner(o, root)
	if err != nil {
		return err
	}

	var failed []error
	measure := func(part string, do func() error) {
		if !slices.Contains(parts, part) || ctx.Err() != nil {
			return
		}
		began := time.Now()
		if err := do(); err != nil {
			failed = append(failed, fmt.Errorf("the part %s failed: %w", part, err))
			logf("%v", failed[len(failed)-1])
		}
		logf("%s took %s", part, time.Since(began).Round(time.Second))
	}

	var rows []string
	for _, s := range surgeScenarios {
		measure(s.part, func() error {
			more, err := r.measureSurgeScenario(ctx, s)
			rows = append(rows, more...)
			return err
		})
	}
	if len(rows) > 0 {
		fmt.Println(surgeHead + strings.Join(rows, ""))
		failed = append(failed, r.Publish("surge-machine", r.describeRun()+"\n", true))
	}

	for _, sc := range fleetScenarios {
		measure(sc.part, func() error { return r.measureScenario(ctx, sc) })
	}
	measure(goodputPart, func() error { return r.measureGoodput(ctx) })
	return errors.Join(append(failed, ctx.Err())...)
}

func newRunner(o setup.Options, root string) (*runner, error) {
	r := &runner{Options: o, root: root}
	if r.wants(nameOnced) {
		r.builds = append(r.builds, &oncedBuild{name: nameOnced, onced: o.Onced, tree: root})
	}
	if o.Against != "" && r.wants(nameAgainst) {
		other := &oncedBuild{name: nameAgainst, onced: o.Against, tree: peers.SourceTreeOf(o.Against, root)}
		if other.tree == root {
			logf("there is no folder source beside %s: it gets the clients of this tree", o.Against)
		}
		r.builds = append(r.builds, other)
	}
	if len(r.builds) == 0 {
		return nil, fmt.Errorf("--systems must name %s, or with --against %s", nameOnced, nameAgainst)
	}
	return r, nil
}

func (r *runner) wants(system string) bool {
	return r.Systems == nil || slices.Contains(r.Systems, system)
}

func (r *runner) rounds() int { return cmp.Or(r.Rounds, 5) }

// usualOrQuick returns the usual value, or with --quick the tiny one.
func usualOrQuick[T any](r *runner, usual, tiny T) T {
	if r.Quick {
		return tiny
	}
	return usual
}

// describeRun says when and where the figures were measured.
func (r *runner) describeRun() string {
	return fmt.Sprintf("Measured %s at `%s`: %s.", time.Now().UTC().Format(time.DateOnly), r.Commit, r.Machine)
}

// logf prints the progress.
func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
