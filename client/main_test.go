package client_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestMain(m *testing.M) {
	nodetest.CollectGarbageLessOften()
	nodetest.LengthenTimeouts()
	nodetest.SetParallelism(4)
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(nodetest.HTTPLinger))
}
