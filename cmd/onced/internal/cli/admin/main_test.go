package admin

import (
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

var program = clitest.NewProgram(Commands)

func TestMain(m *testing.M) {
	clitest.PrepareProcess()
	m.Run()
}
