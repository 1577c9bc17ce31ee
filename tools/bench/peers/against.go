package peers

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// With --against, each system of onced has a twin of the other build, which takes the place of the peers.
const twinSuffix = "-against"

// isOurs reports whether a system keeps its keys in onced.
func isOurs(name string) bool { return strings.HasPrefix(storeOf(name), nameOnced) }

// against returns the plan in which the systems of onced alternate with their twins, and its ratios.
func (p plan) against() (twins plan, ratios []ratio) {
	for _, s := range p {
		paired := step{part: s.part, clients: s.clients}
		for _, t := range s.turns {
			if !isOurs(t.system) {
				continue
			}
			twin := turn{t.system + twinSuffix, t.work}
			paired.turns = append(paired.turns, t, twin)
			compare := func(what string, of func(figure) float64) {
				what = fmt.Sprintf("%s of %s, %s, %d callers", what, t.system, t.work, s.clients)
				ratios = append(ratios, ratio{s.part, what, of, row{t.system, t.work, s.clients}, row{twin.system, t.work, s.clients}})
			}
			compare("rate", rate)
			compare("p50", latency)
			compare("server CPU", serverCPU)
			compare("client CPU", clientCPU)
			compare("allocated bytes", clientBytes)
		}
		twins = append(twins, paired)
	}
	return twins, ratios
}

// ClientsBeside returns the source tree that scripts/released.sh has put beside a binary, or
// else root.
func ClientsBeside(binary, root string) string {
	tree := filepath.Join(filepath.Dir(binary), "source")
	if _, err := os.Stat(tree); err != nil {
		return root
	}
	return tree
}
