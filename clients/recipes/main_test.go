package recipes_test

import (
	"errors"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestMain(m *testing.M) {
	nodetest.LengthenTimeouts()
	m.Run()
}

var errWorkFailed = errors.New("broke")
