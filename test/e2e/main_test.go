package e2e

import (
	"os"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestMain(m *testing.M) {
	nodetest.SetParallelism(4)
	os.Exit(m.Run())
}
