package fsm_test

import (
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestMain(m *testing.M) {
	nodetest.CollectGarbageLessOften()
	m.Run()
}
