package nodetest

import (
	"testing"

	"github.com/onced/onced/internal/localcluster"
)

// FreePortBlock returns the first port of a block for three nodes. Their HTTP ports are
// the port itself, and 10 and 20 above it. The port after each is for the traffic
// between nodes.
func FreePortBlock(t testing.TB) int { return FreePorts(t, 30) }

// FreePorts is localcluster.FreePorts for a test.
func FreePorts(t testing.TB, n int) int {
	t.Helper()
	port, err := localcluster.FreePorts(n)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// Address returns the address of a port on the loopback interface.
func Address(port int) string { return localcluster.Address(port) }
