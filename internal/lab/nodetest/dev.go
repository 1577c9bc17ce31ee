package nodetest

import (
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/internal/localcluster"
)

// StartDevCluster starts a cluster of three nodes in memory with `onced dev`. It waits until
// they are ready, and returns their first port, see FreePortBlock.
func StartDevCluster(t testing.TB) (port int) {
	t.Helper()
	for range 5 {
		port := FreePortBlock(t)
		p := Start(t, "dev", "--nodes", "3", "--port", strconv.Itoa(port), "-o", "json")
		Eventually(t, "onced dev is ready", func() bool { return !p.Running() || strings.Contains(p.Stdout.String(), "\n") })
		if p.Running() {
			return port
		}
		if p.WaitForExit() != 78 { // 78: another process took the port first, so try again
			t.Fatalf("onced dev exited with code %d before it was ready: %s", p.WaitForExit(), p.Stderr.Tail())
		}
	}
	t.Fatal("five free blocks of ports were taken by others")
	return 0
}

// Endpoints returns the URLs of the three nodes of a block of ports.
func Endpoints(port int) []string {
	return localcluster.NewPlan("", port, 3).URLs()
}
