package replication

import (
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestMain(m *testing.M) {
	nodetest.LengthenTimeouts()
	m.Run()
}
