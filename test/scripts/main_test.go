package scripts_test

import (
	"os"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestMain(m *testing.M) {
	nodetest.SetParallelism(6)
	os.Exit(m.Run())
}
