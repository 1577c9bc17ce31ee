package peers

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// With --against, each system of onced has a twin of the other build, which takes the place of the peers.
const twinSuffix = "-against"

// storesInOnced reports whether a system keeps its keys in onced.
func storesInOnced(name string) bool { return strings.HasPrefix(storeOf(name), nameOnced) }

// pairWithOtherBuild returns the plan in which the systems of onced alternate with their twins, and its ratios.
func (p plan) pairWithOtherBuild() (twins plan, ratios []ratioSpec) {
	for _, s := range p {
		paired := planStep{part: s.part, clients: s.clients}
		for _, t := range s.turns {
			if !storesInOnced(t.system) {
				continue
			}
			twin := systemWork{t.system + twinSuffix, t.work}
			paired.turns = append(paired.turns, t, twin)
			compare := func(what string, of func(measurement) float64) {
				what = fmt.Sprintf("%s of %s, %s, %d callers", what, t.system, t.work, s.clients)
				ratios = append(ratios,
					ratioSpec{s.part, what, of, row{t.system, t.work, s.clients}, row{twin.system, t.work, s.clients}})
			}
			switch {
			case s.part != DocumentsPart:
				compare("rate", rateOf)
				compare("p50", latencyOf)
				compare("server CPU", serverCPU)
				compare("client CPU", clientCPU)
				compare("allocated bytes", clientBytes)
			case t.system == namePython || t.system == nameTypeScript:
				compare("CPU", clientCPU)
			default:
				compare("CPU", serverCPU)
			}
		}
		twins = append(twins, paired)
	}
	return twins, ratios
}

// SourceTreeOf returns the source tree that scripts/install/released.sh has put beside a binary, or
// else root.
func SourceTreeOf(binary, root string) string {
	tree := filepath.Join(filepath.Dir(binary), "source")
	if _, err := os.Stat(tree); err != nil {
		return root
	}
	return tree
}
